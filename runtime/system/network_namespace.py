"""Entering a Linux network namespace.

The calling thread then uses that namespace's interfaces, routes and rules. Existing sockets stay in their original
namespace, and Unix sockets with a path work across namespaces.
"""

import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kubus.runtime.linux import libc


def enter_namespace(namespace: Path | str) -> None:
    """Move the calling thread into the network namespace at this path. Raises OSError."""
    with open(namespace, "rb") as file:
        libc.setns(file.fileno(), namespace, libc.CLONE_NEWNET)


def create_socket_in_namespace(
    namespace: Path, family: socket.AddressFamily, kind: socket.SocketKind = socket.SOCK_STREAM
) -> socket.socket:
    """Create a socket in a network namespace. Raises `OSError` if the namespace does not exist."""

    def create_in_namespace() -> socket.socket:
        enter_namespace(namespace)
        return socket.socket(family, kind)

    with ThreadPoolExecutor(1, "network namespace") as thread:  # it exits, so no thread has to switch back
        return thread.submit(create_in_namespace).result()
