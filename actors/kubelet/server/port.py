"""The kubelet's HTTPS listening socket. The server is loaded only when the first client connects.

Kubelets on one machine use the ports 10250, 10350, 10450 and so on, in config order. If a port is in use, for example
by another cluster, any free port is chosen. The Node's `daemonEndpoints` reports the actual port.
"""

import socket
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.path_checks import path_exists
from kubus.runtime.http_server import LazyListener, StartableServer
from kubus.runtime.problems import add_permanent_problem

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

KUBELET_PORT = 10250
PORT_STEP_PER_KUBELET = 100  # the ports just above 10250 belong to other components
BACKLOG = 64
BUNDLE_CERT_FILE = "kubelet.pem"
ANY_ADDRESS = "0.0.0.0"  # Pods connect to the node's address, and local tools to loopback


def preferred_port(config: ClusterConfig, node: str) -> int | None:
    """Return the preferred port of a node's kubelet: 0 for any free port, or None if it does not listen."""
    own = config.nodes[node]
    if own.kubelet.port is not None:
        return own.kubelet.port if own.count == 1 else None
    if own.runtime == "simulated":
        return None
    same_machine = [name for name in nodes_of_role(config, "kubelet") if config.nodes[name].address == own.address]
    return KUBELET_PORT + PORT_STEP_PER_KUBELET * same_machine.index(node)


def listen(port: int, host: str = ANY_ADDRESS) -> socket.socket:
    """Return a socket that listens on `port`, or on a free port if that one is in use."""
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((host, port))
        except OSError:
            listener.bind((host, 0))
        listener.listen(BACKLOG)
        listener.setblocking(False)
    except OSError:
        listener.close()
        raise
    return listener


def serving_cert_paths(pki: Path) -> tuple[Path, Path]:
    """Return the paths of the kubelet's certificate and key. On a worker machine, both are in the same file."""
    bundled = pki / BUNDLE_CERT_FILE
    return (bundled, bundled) if path_exists(bundled) else (pki / "kubelet.crt", pki / "kubelet.key")


def open_port(
    port: int | None, pki: Path, create_server: Callable[[socket.socket], StartableServer], log: FilteringBoundLogger
) -> LazyListener | None:
    """Open the kubelet's port. Return None if it is disabled, has no serving certificate, or cannot be opened."""
    if port is None:
        return None
    if not path_exists(serving_cert_paths(pki)[0]):
        reason = f"{pki / BUNDLE_CERT_FILE} does not exist; install a new bundle on this machine"
        log.warning("cannot open the kubelet's HTTPS port", problem=reason)
        add_permanent_problem("cannot open the HTTPS port", reason)
        return None
    try:
        return LazyListener(listen(port), create_server)
    except OSError as error:
        log.warning("cannot open the kubelet's HTTPS port", problem=str(error))
        add_permanent_problem(f"cannot open the HTTPS port {port}", str(error))
        return None
