"""The outputs of an exec process are read fairly and completely, and cost nothing while nobody reads them."""

import asyncio
import contextlib
import io
import os
from collections.abc import AsyncIterator
from pathlib import Path

from kubus.actors.kubelet.containerd.streaming import fifo
from kubus.actors.kubelet.streaming.process import OutputChunk, Stdio


@contextlib.asynccontextmanager
async def opened(folder: Path) -> AsyncIterator[tuple]:
    """Yield the FIFOs, and the shim's ends of stdout and stderr."""
    fifos = fifo.ExecFifos(folder / "exec", Stdio(stdin=False, stdout=True, stderr=True, tty=False))
    fifos.create()
    try:
        async with asyncio.timeout(30):
            with io.FileIO(fifos.stdout, "w") as stdout, io.FileIO(fifos.stderr, "w") as stderr:
                yield fifos, stdout, stderr
    finally:
        await fifos.close()


def test_output_that_never_pauses_does_not_hold_up_the_other(tmp_path, monkeypatch):
    async def scenario():
        async with opened(tmp_path) as (fifos, stdout, stderr):
            stdout.write(b"x" * 4000)
            assert [await fifos.read() for _ in range(3)] == [OutputChunk(b"x" * 10)] * 3
            stderr.write(b"error")
            chunks = []
            for _ in range(5):
                await asyncio.sleep(0)
                chunks.append(await fifos.read())
            assert OutputChunk(b"error", is_stderr=True) in chunks

    monkeypatch.setattr(fifo, "READ_BYTES", 10)
    asyncio.run(scenario())


def test_unread_output_is_not_watched_and_arrives_later_with_its_end(tmp_path):
    async def scenario():
        async with opened(tmp_path) as (fifos, stdout, stderr):
            stdout.write(b"first")
            assert await fifos.read() == OutputChunk(b"first")
            stdout.write(b"second")
            descriptor = next(iter(fifos._outputs))
            while descriptor in fifos._watched:
                await asyncio.sleep(0)
            assert not asyncio.get_running_loop().remove_reader(descriptor)
            stdout.close()
            stderr.close()
            assert [await fifos.read(), await fifos.read()] == [OutputChunk(b"second"), None]

    asyncio.run(scenario())


def test_closing_leaves_no_descriptor_open_or_watched(tmp_path):
    async def scenario():
        async with opened(tmp_path) as (fifos, stdout, _):
            stdout.write(b"text")
            await fifos.read()
            descriptors = list(fifos._outputs)
        assert not any(map(asyncio.get_running_loop().remove_reader, descriptors))
        assert not any(os.path.lexists(f"/dev/fd/{descriptor}") for descriptor in descriptors)

    asyncio.run(scenario())
