"""Request handling, shared by HTTPS and the bus.

handler            authorizes a request, resolves its resource, and runs the verb handler
call               transport-independent request and response types
request_info       parses the path and query
routing            selects the verb handler
bus_requests       serves API requests from the bus
key_rotation       replaces and reloads encryption and token keys, and fetches missing ones from peers
nonresource        health, version, discovery, OpenAPI and metrics endpoints
resource_version   waits until the watch cache is recent enough for a read
deadlines          request timeouts
offload            runs slow work in a thread or in steps, so that it does not block the event loop
dependencies       the services that admission uses; `server` adds those that the verb handlers need
"""
