"""Reverts a fault's changes in the kernel, even if the kubelet is killed.

The commands that revert a change are recorded as a script before the change is made. A shell in a session of its own
runs the script when its standard input closes, which also happens when the kubelet dies. If that shell is killed too,
the next kubelet runs the script. A script can therefore run late or twice, and may name only what is unique to its
fault.
"""

import asyncio
import shlex
import subprocess
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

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
        if record.exists():  # the shell was killed
            await run("sh", str(record))
    if errors:
        raise RevertError(errors.decode(errors="replace").strip())


async def revert_recorded_faults(directory: Path) -> None:
    """Run the scripts that an earlier kubelet has left. Raises CommandError."""
    for record in sorted(directory.iterdir()):
        await run("sh", "-c", 'test ! -e "$0" || sh "$0"; rm -f "$0"', str(record))
