"""Reverts a fault's changes in the kernel and ends its processes, even if the kubelet is killed.

The commands that revert a change are recorded as a script before the change is made. A shell in a session of its own
runs the script when its standard input closes, which also happens when the kubelet dies. If that shell is killed too,
the next kubelet runs the script. A script can therefore run late or twice, and may name only what is unique to its
fault.
"""

import asyncio
import json
import shlex
import subprocess
import sys
from collections.abc import AsyncIterator, Hashable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from types import ModuleType
from weakref import WeakValueDictionary

from kubus.path_checks import path_exists
from kubus.runtime.system.command import CommandError, run
from kubus.runtime.system.files import atomic_write, make_directory


class RevertError(CommandError):
    """A change could not be reverted, unless the Pod or the container that it affected is gone."""


@asynccontextmanager
async def reverting(record: Path, commands: Sequence[Sequence[str]]) -> AsyncIterator[None]:
    """Run the commands when the context exits or this process dies. Raises OSError or RevertError."""
    make_directory(record.parent, 0o700)
    lines = [*map(shlex.join, commands), shlex.join(["rm", "-f", str(record)])]
    atomic_write(record, "\n".join([*lines, ""]), 0o600)
    # The caller's change follows its checks without a turn of the event loop, so no other fault comes between them.
    guard = subprocess.Popen(  # noqa: ASYNC220
        ["sh", "-c", 'read _; exec sh "$0"', record],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        start_new_session=True,
    )
    try:
        yield
    finally:
        _, errors = await asyncio.to_thread(guard.communicate)
        if path_exists(record):  # the shell was killed
            await run("sh", str(record))
    if errors:
        raise RevertError(errors.decode(errors="replace").strip())


async def revert_recorded_faults(directory: Path) -> None:
    """Run the scripts that an earlier kubelet has left. Raises CommandError."""
    for record in sorted(directory.iterdir()):
        await run("sh", "-c", 'test ! -e "$0" || sh "$0"; rm -f "$0"', str(record))


class Worker:
    """A process that prints its evidence as one line, and exits when its standard input closes."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process, self.report = process, ""
        self.ending = asyncio.ensure_future(self._follow(process))  # returns why it has ended

    async def finish(self) -> None:
        """Let the process complete its work. Raises CommandError if it fails."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        reason = await asyncio.shield(self.ending)
        if self._process.returncode:
            raise CommandError(reason)

    async def _follow(self, process: asyncio.subprocess.Process) -> str:
        assert process.stdout is not None and process.stderr is not None
        self.report = (await process.stdout.readline()).decode().strip()
        errors = (await process.stderr.read()).decode(errors="replace").strip()
        status = await process.wait()
        return errors.rpartition("\n")[2] or ("it was killed" if status < 0 else "it has exited")


@asynccontextmanager
async def running_worker(
    program: ModuleType, *arguments: object, pass_fds: Sequence[int] = ()
) -> AsyncIterator[Worker]:
    """Run a module with arguments in JSON, until the context exits or this process dies."""
    command, pipe = (sys.executable, "-IS", str(program.__file__), *map(json.dumps, arguments)), subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe, pass_fds=pass_fds)
    worker = Worker(process)
    try:
        yield worker
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await worker.ending


class _SharedContext[T]:
    value: T

    def __init__(self) -> None:
        self.users, self.lock, self.stack = 0, asyncio.Lock(), AsyncExitStack()


class SharedContexts[T]:
    """What overlapping faults can have only once. The first that needs it creates it, and the last removes it."""

    def __init__(self) -> None:
        self._by_key: WeakValueDictionary[Hashable, _SharedContext[T]] = WeakValueDictionary()

    @asynccontextmanager
    async def using(self, key: Hashable, context: AbstractAsyncContextManager[T]) -> AsyncIterator[T]:
        shared = self._by_key.setdefault(key, _SharedContext())
        async with shared.lock:
            if not shared.users:
                shared.value = await shared.stack.enter_async_context(context)
            shared.users += 1
        try:
            yield shared.value
        finally:
            async with shared.lock:
                shared.users -= 1
                if not shared.users:
                    await shared.stack.aclose()
