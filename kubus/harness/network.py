"""Network namespaces that isolate the bridge, rules, addresses and ports of a test cluster.

`plain` creates a namespace with only loopback. `create_namespace_with_veth` also connects it to the host by a veth
pair. The address of such a namespace is unique, because it is derived from the name of the host-side link.
"""

import ipaddress
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

from kubus.api.machine.network import HOST_LINK
from kubus.errors import KubusError

LOOPBACK_ADDRESS = "192.0.2.1"  # the machine's address in a plain namespace, at which Pods reach the API server
VETH_NETWORK = ipaddress.IPv4Network("198.18.0.0/15")  # reserved for network benchmarks (RFC 2544)
MAX_VETH_PAIRS = 4096  # maximum number of concurrent test clusters with containers on one machine


class NamespaceError(KubusError):
    """The network namespace could not be created."""


@dataclass(frozen=True)
class Namespace:
    """An existing network namespace. `address` is the machine's address inside it."""

    name: str
    address: str = LOOPBACK_ADDRESS

    @property
    def path(self) -> Path:
        return Path("/var/run/netns", self.name)

    def inside(self, command: list[str]) -> list[str]:
        """Wrap a command so that it runs in this namespace."""
        return ["nsenter", f"--net={self.path}", *command]

    def remove(self) -> None:
        """Delete the namespace, which also deletes its veth pair."""
        _run_ip("netns", "del", self.name)


def plain(name: str) -> Namespace:
    """Create a network namespace that has only a loopback interface."""
    _create_namespace(name)
    _run_ip("-n", name, "address", "add", f"{LOOPBACK_ADDRESS}/32", "dev", "lo")
    return Namespace(name)


def create_namespace_with_veth(name: str) -> Namespace:
    """Create a network namespace that a veth pair connects to the host and to nothing else."""
    _create_namespace(name)
    for number in range(MAX_VETH_PAIRS):
        here, there = VETH_NETWORK[2 * number], VETH_NETWORK[2 * number + 1]
        host_veth = f"kubus-test{number}"
        if _try_create_veth_pair(host_veth, name):
            _run_ip("address", "add", f"{here}/31", "dev", host_veth)
            _run_ip("link", "set", host_veth, "up")
            _run_ip("-n", name, "address", "add", f"{there}/31", "dev", HOST_LINK)
            _run_ip("-n", name, "link", "set", HOST_LINK, "up")
            return Namespace(name, str(there))
    _run_ip("netns", "del", name)
    raise NamespaceError(
        f"cannot create a veth pair for the test cluster; at most {MAX_VETH_PAIRS} can exist on this machine"
    )


def _create_namespace(name: str) -> None:
    _run_ip("netns", "add", name)
    _run_ip("-n", name, "link", "set", "lo", "up")


def _try_create_veth_pair(host_veth: str, namespace: str) -> bool:
    """Create a veth pair, or return False if another test cluster has its name."""
    if _has_link(host_veth):
        return False
    try:
        _run_ip("link", "add", host_veth, "type", "veth", "peer", "name", HOST_LINK, "netns", namespace)
    except NamespaceError:
        if _has_link(host_veth):  # another process was faster
            return False
        raise
    return True


def _has_link(name: str) -> bool:
    return any(link == name for _, link in socket.if_nameindex())


def _run_ip(*words: str) -> None:
    done = subprocess.run(["ip", *words], capture_output=True, text=True, timeout=20, check=False)
    if done.returncode:
        raise NamespaceError(f"ip {' '.join(words)}: {done.stderr.strip()}")
