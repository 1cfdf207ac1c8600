"""TCP options whose names or existence depend on the operating system."""

import socket

_CORK = getattr(socket, "TCP_CORK", None)
_KEEPALIVE_IDLE = getattr(socket, "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE", None)


def enable_keepalive(connection: socket.socket, idle_s: int, interval_s: int, probes: int) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in ((_KEEPALIVE_IDLE, idle_s), (socket.TCP_KEEPINTVL, interval_s), (socket.TCP_KEEPCNT, probes)):
        if option is not None:
            connection.setsockopt(socket.IPPROTO_TCP, option, value)


def hold_partial_segments(connection: socket.socket, is_held: bool) -> None:
    """Combine several writes into full segments, where the system can. Only performance depends on this."""
    if _CORK is not None:
        connection.setsockopt(socket.IPPROTO_TCP, _CORK, is_held)
