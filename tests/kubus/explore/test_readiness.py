"""The wait for the webhook server of an installed operator."""

import socket

import pytest

from kubus.explore.stand_in.readiness import WEBHOOK_STARTUP_S, WebhookReadiness


@pytest.fixture
def server():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


def test_each_process_is_starting_until_it_listens(server):
    readiness = WebhookReadiness([server.getsockname()[1]], socket.socket)
    readiness.note_start(0)
    assert readiness.is_pending(5)
    server.listen()
    assert not readiness.is_pending(6)
    server.close()
    readiness.note_start(100)
    assert readiness.is_pending(105)


def test_an_operator_that_never_listens_is_awaited_only_once(server):
    readiness = WebhookReadiness([server.getsockname()[1]], socket.socket)
    readiness.note_start(0)
    assert not readiness.is_pending(WEBHOOK_STARTUP_S)
    readiness.note_start(100)
    assert not readiness.is_pending(100)
