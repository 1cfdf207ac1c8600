"""A passed socket reaches only the holder of its ticket, and is never left open."""

import asyncio
import contextlib
import socket
from pathlib import Path

from kubus.runtime.socket_passing import SocketInbox, pass_socket


def send_new_socket(inbox: Path, ticket: bytes) -> socket.socket:
    """Return the peer of the socket that was sent."""
    peer, sent = socket.socketpair()
    with sent:
        pass_socket(sent, inbox, ticket)
    peer.setblocking(False)
    return peer


def test_sockets_are_matched_by_ticket_and_closed_with_it(tmp_path: Path):
    async def scenario() -> None:
        loop, path = asyncio.get_running_loop(), tmp_path / "inbox"
        path.touch()  # left by a process that was killed
        with contextlib.ExitStack() as stack:
            inbox = stack.enter_context(contextlib.closing(SocketInbox(path)))
            with inbox.issue_ticket() as first, inbox.issue_ticket() as second:
                assert inbox.socket_for(first) is None
                peers = [stack.enter_context(send_new_socket(path, each)) for each in (second, first, first, b"other")]
                for ticket, peer in ((second, peers[0]), (first, peers[1])):
                    peer.send(ticket)
                    received = inbox.socket_for(ticket)
                    assert received is not None and received.recv(100) == ticket
            peers.append(stack.enter_context(send_new_socket(path, first)))  # too late
            assert [await loop.sock_recv(peer, 1) for peer in peers] == [b""] * 5
        assert not path.exists()

    asyncio.run(asyncio.wait_for(scenario(), 20))
