"""API Priority and Fairness (APF), which decides which requests run when there are more requests than seats.

`schemas` classifies requests into flows and priority levels, `seats` enforces each level's concurrency limit, and
`queues` orders requests within a level. `fairness` combines them without I/O. `gate` adds configuration from the watch
cache, waiting and 429 responses. `defaults` defines the default objects, and `ensurer` maintains them. `limits` bounds
the total number and the memory of requests in flight. `pacing` keeps event loop iterations short, and defines the
heartbeats that bypass the other requests. `disconnects` removes a request from any queue when its client has gone.
"""
