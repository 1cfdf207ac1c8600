"""Entering a Linux network namespace.

The calling thread then uses that namespace's interfaces, routes and rules. Existing sockets stay in their original
namespace, and Unix sockets with a path work across namespaces.
"""

import contextlib
import os
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kubus.runtime.linux import libc

_OWN_NAMESPACE = "/proc/thread-self/ns/net"


def enter_namespace(namespace: Path | str) -> None:
    """Move the calling thread into the network namespace at this path. Raises OSError."""
    with open(namespace, "rb") as file:
        libc.setns(file.fileno(), namespace, libc.CLONE_NEWNET)


@contextlib.contextmanager
def visit_namespace(namespace: Path) -> Iterator[None]:
    """Run a block, which must not await, in a network namespace. Raises OSError if the thread could not return.

    A process that has joined only a rootless cluster's user namespace cannot, and uses `create_socket_in_namespace`.
    """
    with open(_OWN_NAMESPACE, "rb", buffering=0) as own:
        libc.setns(own.fileno(), _OWN_NAMESPACE, libc.CLONE_NEWNET)  # needs the same permission as the return
        enter_namespace(namespace)
        try:
            yield
        finally:
            try:
                libc.setns(own.fileno(), _OWN_NAMESPACE, libc.CLONE_NEWNET)
            except OSError:  # out of memory; all later sockets and commands would be in the wrong namespace
                os.abort()


def create_socket_in_namespace(
    namespace: Path, family: socket.AddressFamily, kind: socket.SocketKind = socket.SOCK_STREAM
) -> socket.socket:
    """Create a socket in a network namespace. Raises `OSError` if the namespace does not exist."""

    def create_in_namespace() -> socket.socket:
        enter_namespace(namespace)
        return socket.socket(family, kind)

    with ThreadPoolExecutor(1, "network namespace") as thread:  # it exits, so no thread has to switch back
        return thread.submit(create_in_namespace).result()
