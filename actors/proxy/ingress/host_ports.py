"""Detection of the host's programs that listen on the ports of the built-in Ingress."""

import errno
import socket
from typing import Any

from kubus.actors.proxy.service import service_ports
from kubus.api.load_balancer import has_pool_addresses


def occupied_node_ports(service: dict[str, Any]) -> frozenset[tuple[str, int]]:
    """Return the node addresses and ports of a LoadBalancer Service on which a local program listens."""
    if not service or has_pool_addresses(service):
        return frozenset()
    pairs = ((ip, port.port) for port in service_ports(service) for ip in port.load_balancer_ips)
    return frozenset(pair for pair in pairs if has_listener(*pair))


def has_listener(ip: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((ip, port))
        except OSError as error:  # the address of another machine fails with EADDRNOTAVAIL
            return error.errno == errno.EADDRINUSE
    return False
