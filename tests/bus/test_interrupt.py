"""Ctrl-C during a call of the blocking client."""

import asyncio
import signal

import pytest

from kubus.bus import BlockingClient


def test_ctrl_c_lets_the_call_clean_up_and_leaves_the_client_usable():
    async def work(_):
        try:
            asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGINT)
            await asyncio.Event().wait()
        finally:
            cleaned_up.append(await asyncio.sleep(0, True))

    cleaned_up = []
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with BlockingClient("cli@test") as client:
            with pytest.raises(KeyboardInterrupt):
                client.run(work)
            assert cleaned_up and signal.getsignal(signal.SIGINT) is signal.default_int_handler
            assert client.run(lambda _: asyncio.sleep(0, "next")) == "next"
    finally:
        signal.signal(signal.SIGINT, before)
