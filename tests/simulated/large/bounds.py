"""The limits on how long one object or request may block an event loop."""

# CPU time of one step, for which all other work waits. tests/support/speed.py describes how the limits are checked.
API_SERVER_HELD_S = SCHEDULER_HELD_S = CONTROLLERS_HELD_S = KUBELET_HELD_S = PROXY_HELD_S = NAMES_HELD_S = 0.1
REQUEST_S = 20.0  # of CPU for one request, in a thread: the dearest megabyte takes some seconds
STAYS_BYTES = 1 << 20  # of memory after twenty large requests that were refused
