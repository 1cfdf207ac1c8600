"""The supervisor's client of the fork server. It starts the server, requests children and receives their exits.

Each fork server has its own lifeline pipe, and `close` stops it together with all actors that it forked. Creating a
link starts the process without an event loop, so that it can preload modules while the supervisor initializes. After
`attach`, `on_message` receives its messages in order. `on_lost` is called once after it has died and been reaped.
"""

import os
import socket
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import kubus
from kubus.runtime.forkserver.messages import (
    LENGTH_PREFIX,
    ForkServerResponse,
    InitializeRequest,
    Ping,
    StartActor,
    StartCommand,
    encode_message,
    response_decoder,
)

if TYPE_CHECKING:
    import asyncio  # imported lazily at run time to speed up startup

BOOTSTRAP_SCRIPT = """\
import sys
if sys.argv[3] not in sys.path: sys.path.insert(0, sys.argv[3])
from kubus.runtime.forkserver.parent import main
main()
"""
IMPORT_ROOT = str(Path(kubus.__file__).resolve().parents[1])  # the directory that contains the `kubus` package

# Threads of numeric libraries would not survive the fork, and more malloc arenas would waste memory.
FORK_SERVER_ENVIRONMENT = {
    "OPENBLAS_NUM_THREADS": "1",
    "OMP_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    "MALLOC_ARENA_MAX": "2",
    "PYTHONUNBUFFERED": "1",
}


def _open_private_log(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


class ForkServerClient:
    """The supervisor's handle on one fork server process."""

    def __init__(self, log_path: Path, preload: Sequence[str] = ()):
        self._on_message: Callable[[ForkServerResponse], None]
        self._on_lost: Callable[[ForkServerClient, str], None]
        ours, theirs = socket.socketpair()
        lifeline, self._lifeline = os.pipe()
        command = [sys.executable, "-P", "-c", BOOTSTRAP_SCRIPT, str(theirs.fileno()), str(lifeline), IMPORT_ROOT]
        with theirs, open(log_path, "ab", opener=_open_private_log) as log:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd="/",
                env={**os.environ, **FORK_SERVER_ENVIRONMENT},
                pass_fds=(theirs.fileno(), lifeline),
                start_new_session=True,
            )
        os.close(lifeline)
        ours.sendall(encode_message(InitializeRequest([path for path in sys.path if path], list(preload))))
        self._pair = ours
        self._writer: asyncio.StreamWriter | None = None
        self._reading: asyncio.Task[None] | None = None
        self._closing = False
        self._awaits_ping = False

    @property
    def pid(self) -> int:
        return self.process.pid

    async def attach(
        self, on_message: Callable[[ForkServerResponse], None], on_lost: Callable[[ForkServerClient, str], None]
    ) -> asyncio.Task[None]:
        """Return a new task that receives the fork server's messages. The first message is `Ready`."""
        import asyncio

        self._on_message = on_message
        self._on_lost = on_lost
        reader, self._writer = await asyncio.open_connection(sock=self._pair)
        self._reading = asyncio.create_task(self._read_messages(reader), name="warm-link")
        return self._reading

    def send(self, message: StartActor | StartCommand) -> None:
        """Queue a message for the fork server. If the server dies before handling it, the `on_lost` callback runs."""
        assert self._writer is not None, "attach() must be called before send()"
        self._writer.write(encode_message(message))

    def ping(self) -> bool:
        """Return whether the fork server has answered the previous health check. If so, send the next one."""
        if self._awaits_ping:
            return False
        if self._writer is not None and not self._writer.is_closing():
            self._awaits_ping = True
            self._writer.write(encode_message(Ping()))
        return True

    def kill(self) -> None:
        """Kill an unresponsive fork server. The `on_lost` callback runs after the process has exited."""
        self.process.kill()

    def kill_before_attach(self) -> None:
        """Stop a fork server that is not yet connected to the event loop, and block until the process exits."""
        self._disconnect()
        self.process.kill()
        self.process.wait()

    async def close(self) -> None:
        """Stop the fork server and all remaining actors that it forked."""
        self._closing = True
        self._disconnect()
        if self._reading is not None:
            await self._reading
        else:
            await self._reap_fork_server()

    async def _read_messages(self, reader: asyncio.StreamReader) -> None:
        import asyncio

        while True:
            try:
                (length,) = LENGTH_PREFIX.unpack(await reader.readexactly(LENGTH_PREFIX.size))
                body = await reader.readexactly(length)
            except asyncio.IncompleteReadError, ConnectionError:
                break
            if isinstance(message := response_decoder.decode(body), Ping):
                self._awaits_ping = False
            else:
                self._on_message(message)
        self._disconnect()
        code = await self._reap_fork_server()
        if not self._closing:
            self._on_lost(self, f"signal {-code}" if code < 0 else f"exit code {code}")

    def _disconnect(self) -> None:
        if self._writer is not None:
            self._writer.close()
        else:
            self._pair.close()
        if self._lifeline >= 0:
            os.close(self._lifeline)
            self._lifeline = -1

    async def _reap_fork_server(self) -> int:
        """Wait for the fork server to exit after its socket closes, and kill it if it does not."""
        import asyncio

        try:
            return await asyncio.to_thread(self.process.wait, 1.0)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return await asyncio.to_thread(self.process.wait)
