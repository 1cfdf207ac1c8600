"""ZeroMQ sockets on the asyncio event loop, and authentication of their peers."""
