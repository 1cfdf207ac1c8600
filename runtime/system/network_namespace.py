"""Entering a Linux network namespace.

The calling thread then uses that namespace's interfaces, routes and rules. Existing sockets stay in their original
namespace, and Unix sockets with a path work across namespaces.
"""

from pathlib import Path

from kubus.runtime.linux import libc


def enter_namespace(namespace: Path | str) -> None:
    """Move the calling thread into the network namespace at this path. Raises OSError."""
    with open(namespace, "rb") as file:
        libc.setns(file.fileno(), namespace, libc.CLONE_NEWNET)
