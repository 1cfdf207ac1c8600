"""ZeroMQ sockets on the asyncio event loop, authentication of their peers, and their wire protocol."""
