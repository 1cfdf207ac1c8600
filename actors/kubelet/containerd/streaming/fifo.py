"""Non-blocking access to the FIFOs that carry an exec process's stdio.

The outputs are opened before the process is created, so that the shim never blocks and no output is lost. The input is
opened in a thread that waits for the shim, which would miss a writer that had already closed. The shim needs a FIFO for
every output, so unwanted output is read and discarded. If the shim dies, reads return EOF and writes fail.

The shim holds a read end of each output, so closing a full FIFO would leave it blocked until the Pod ends.
"""

import asyncio
import contextlib
import os
from pathlib import Path

from kubus.actors.kubelet.streaming.process import OutputChunk, Stdio
from kubus.runtime.linux.files import set_pipe_size
from kubus.runtime.system import deletion

PIPE_BUFFER_BYTES = 256 * 1024  # FIFO buffer size if permitted; the default of 64 KiB causes more wake-ups
READ_BYTES = 128 * 1024  # per read


class ExecFifos:
    """The stdio FIFOs of one exec process. Call `create` before the process is created, and `open_input` afterwards."""

    def __init__(self, folder: Path, stdio: Stdio):
        self._folder = folder
        self._loop = asyncio.get_running_loop()
        self.stdin = str(folder / "stdin") if stdio.stdin else ""
        self.stdout = str(folder / "stdout")
        self.stderr = "" if stdio.tty else str(folder / "stderr")
        self._is_wanted = {False: stdio.stdout, True: stdio.stderr}  # keyed by is_stderr
        self._outputs: dict[int, bool] = {}  # is_stderr by descriptor
        self._ready: list[int] = []  # the outputs that may have data, in the order in which they are read
        self._watched: set[int] = set()  # by the event loop, and also between reads, to save system calls
        self._input = -1
        self._opening: asyncio.Future[int] | None = None
        self._readable: asyncio.Future[None] | None = None  # while `read` waits
        self._is_detached = False

    @staticmethod
    def from_existing_directory(folder: Path) -> ExecFifos:
        """Return a handle for the FIFOs that a previous kubelet left in `folder`. It can only discard and close."""
        fifos = ExecFifos(folder, Stdio(stdin=False, stdout=False, stderr=False, tty=False))
        with contextlib.suppress(FileNotFoundError):  # a terminal has no stderr, or the kubelet died in `create`
            fifos._open_outputs()
        return fifos

    def create(self) -> None:
        self._folder.mkdir(parents=True, mode=0o700)
        for path in (self.stdin, self.stdout, self.stderr):
            if path:
                os.mkfifo(path, 0o600)
        self._open_outputs()

    def _open_outputs(self) -> None:
        for path, is_stderr in ((self.stdout, False), (self.stderr, True)):
            if path:
                descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
                self._outputs[descriptor] = is_stderr
                self._ready.append(descriptor)  # without a writer it is at EOF, which the event loop does not report
                with contextlib.suppress(OSError):  # above the user's pipe memory limit, keep the default size
                    set_pipe_size(descriptor, PIPE_BUFFER_BYTES)

    # -- output

    async def read(self) -> OutputChunk | None:
        """Return the next chunk of stdout or stderr, or None at EOF. Call this after the shim has opened the FIFOs."""
        while self._outputs and not self._is_detached:
            chunk = self._read_available_chunk()
            if chunk is None:
                if self._outputs:
                    await self._wait_readable()
            elif self._is_wanted[chunk.is_stderr]:
                return chunk
            else:
                await asyncio.sleep(0)  # yield to other tasks while discarding
        return None

    def stop_reading(self) -> None:
        """Stop delivering output, so that pending and future `read` calls return None."""
        self._is_detached = True
        if self._readable is not None:
            _resolve_future(self._readable)

    async def discard_output(self, limit_bytes: int) -> bool:
        """Discard output until EOF. Return False if it exceeds `limit_bytes`."""
        while self._outputs:
            chunk = self._read_available_chunk()
            if chunk is None:
                if self._outputs:
                    await self._wait_readable()
                continue
            limit_bytes -= len(chunk.data)
            if limit_bytes < 0:
                return False
            await asyncio.sleep(0)
        return True

    def _read_available_chunk(self) -> OutputChunk | None:
        """Return an available output chunk without waiting, and close outputs that are at EOF."""
        for descriptor in self._outputs.keys() - self._watched:
            self._loop.add_reader(descriptor, self._on_readable, descriptor)
            self._watched.add(descriptor)
        while self._ready:
            descriptor = self._ready.pop(0)
            try:
                data = os.read(descriptor, READ_BYTES)
            except BlockingIOError:
                continue
            if len(data) == READ_BYTES:  # there may be more, but the other output comes first
                self._ready.append(descriptor)
            if data:
                return OutputChunk(data, self._outputs[descriptor])
            self._close_output(descriptor)
        return None

    async def _wait_readable(self) -> None:
        self._readable = self._loop.create_future()
        await self._readable

    def _on_readable(self, descriptor: int) -> None:
        if descriptor in self._ready:  # the reader is busy, and the event loop would spin
            self._stop_watching(descriptor)
        else:
            self._ready.append(descriptor)
        if self._readable is not None:
            _resolve_future(self._readable)

    def _stop_watching(self, descriptor: int) -> None:
        self._loop.remove_reader(descriptor)
        self._watched.discard(descriptor)

    def _close_output(self, descriptor: int) -> None:
        self._stop_watching(descriptor)
        del self._outputs[descriptor]
        os.close(descriptor)

    # -- input

    def open_input(self) -> None:
        """Start a thread that opens the stdin FIFO, which blocks until the containerd shim opens the other end."""
        if self.stdin:
            self._opening = self._loop.run_in_executor(None, os.open, self.stdin, os.O_WRONLY | os.O_CLOEXEC)

    async def write(self, data: bytes) -> None:
        """Write all data to stdin. Raises BrokenPipeError if it has no reader."""
        await self._wait_for_stdin_open()
        view = memoryview(data)
        while view:
            try:
                written = os.write(self._input, view)
            except BlockingIOError:
                await self._wait_writable()
            else:
                view = view[written:]

    async def close_stdin(self) -> None:
        await self._wait_for_stdin_open()
        self._close_input()

    async def _wait_for_stdin_open(self) -> None:
        if self._opening is not None:
            descriptor = await asyncio.shield(self._opening)
            if self._opening is not None:
                self._opening = None
                self._input = descriptor
                os.set_blocking(descriptor, False)
        if self._input < 0:
            raise BrokenPipeError("stdin is closed")

    async def _wait_writable(self) -> None:
        ready = self._loop.create_future()
        descriptor = self._input
        self._loop.add_writer(descriptor, _resolve_future, ready)
        try:
            await ready
        finally:
            self._loop.remove_writer(descriptor)

    def _close_input(self) -> None:
        if self._input >= 0:
            os.close(self._input)
            self._input = -1

    # -- cleanup

    async def close(self) -> None:
        """Close the FIFOs of the exec process and remove their directory. Idempotent."""
        if self._opening is not None:
            opening, self._opening = self._opening, None
            reader = os.open(self.stdin, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
            os.close(await opening)  # the reader above unblocks the thread if the shim never opened stdin
            os.close(reader)
        self._close_input()
        self._ready.clear()
        for descriptor in list(self._outputs):
            with contextlib.suppress(BlockingIOError):
                os.read(descriptor, PIPE_BUFFER_BYTES)  # lets the shim finish its last write
            self._close_output(descriptor)
        with contextlib.suppress(OSError):  # leftover FIFOs must not fail a command that has run
            deletion.remove_tree(self._folder, inside=self._folder.parent)


def _resolve_future(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
