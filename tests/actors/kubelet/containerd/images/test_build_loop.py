"""SIGTERM interrupts a build with a KeyboardInterrupt that asyncio has not raised itself."""

import asyncio
from contextlib import closing

import pytest

from kubus.images.loop import BuildLoop


def test_interrupted_work_has_cleaned_up_when_its_caller_sees_the_interrupt():
    events = []

    def interrupt():
        raise KeyboardInterrupt

    async def work():
        asyncio.get_running_loop().call_soon(interrupt)
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            events.append("cleaned up")

    with closing(BuildLoop()) as loop:
        with pytest.raises(KeyboardInterrupt):
            loop.run(work())
        assert events == ["cleaned up"]
