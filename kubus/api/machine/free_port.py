"""Choose a port for a server that must keep it across restarts, because clients store its address in a file.

The port lies outside the ephemeral range. The kernel could assign an ephemeral port to another process while the server
is down.
"""

import contextlib
import random
import socket

NON_EPHEMERAL_PORTS = range(12_000, 20_000)  # above the kubelet ports and below Linux's ephemeral range (from 32768)
TRIES = 100


def free_port(address: str) -> int:
    """Return a port that is currently free on an address, or 0 (any port) if none was found."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    for port in random.SystemRandom().sample(NON_EPHEMERAL_PORTS, TRIES):
        with contextlib.suppress(OSError), socket.create_server((address, port), family=family):
            return port
    return 0
