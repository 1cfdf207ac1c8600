"""Passes a connected socket from one actor to another on the same machine, which the message bus cannot do.

The receiver puts a ticket into a bus request. The sender sends the socket with that ticket to the receiver's inbox, a
Unix socket in the run directory, and replies afterwards. So the socket has arrived when the reply does, and the bus
decides who may ask for it.
"""

import asyncio
import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path

from kubus.bus.address import socket_file_name
from kubus.runtime import environment

TICKET_BYTES = 16


def inbox_path(run_dir: Path, actor: str) -> Path:
    return run_dir / socket_file_name(actor, "inbox")


def pass_socket(connection: socket.socket, inbox: Path, ticket: bytes) -> None:
    """Send a duplicate of a socket without blocking. Raises OSError, for example if the inbox is full."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        sender.connect(str(inbox))
        socket.send_fds(sender, [ticket], [connection.fileno()])


class SocketInbox:
    """Receives the sockets for which it has issued tickets, and closes all others."""

    def __init__(self, path: Path) -> None:
        """Raises OSError."""
        self._path, self._loop = path, asyncio.get_running_loop()
        self._by_ticket: dict[bytes, socket.socket | None] = {}
        path.unlink(missing_ok=True)  # of an earlier process
        with contextlib.ExitStack() as stack:
            self._socket = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
            self._socket.setblocking(False)
            self._socket.bind(str(path))
            stack.pop_all()
        self._loop.add_reader(self._socket.fileno(), self._receive)

    @property
    def tickets_in_use(self) -> int:
        return len(self._by_ticket)

    @contextlib.contextmanager
    def issue_ticket(self) -> Iterator[bytes]:
        """Yield a new ticket. Its socket is closed when the block ends, or when it arrives after that."""
        ticket = environment.random().randbytes(TICKET_BYTES)
        self._by_ticket[ticket] = None
        try:
            yield ticket
        finally:
            if connection := self._by_ticket.pop(ticket):
                connection.close()

    def socket_for(self, ticket: bytes) -> socket.socket | None:
        """Return the non-blocking socket that has been sent with a ticket, if any."""
        if self._by_ticket[ticket] is None:
            self._receive()
        return self._by_ticket[ticket]

    def close(self) -> None:
        self._loop.remove_reader(self._socket.fileno())
        self._socket.close()
        self._path.unlink(missing_ok=True)

    def _receive(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while self._socket.fileno() >= 0:
                ticket, descriptors, _, _ = socket.recv_fds(self._socket, TICKET_BYTES, 1)
                for descriptor in descriptors:
                    if ticket in self._by_ticket and self._by_ticket[ticket] is None:
                        self._by_ticket[ticket] = connection = socket.socket(fileno=descriptor)
                        connection.set_inheritable(False)
                        connection.setblocking(False)
                    else:
                        os.close(descriptor)
