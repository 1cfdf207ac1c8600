"""Retries of the writes outside the log that a member cannot continue without, for as long as its disk is full."""

import asyncio
from collections.abc import Awaitable, Callable

from kubus.actors.state.wal.damage import NoSpaceError, translate_disk_full_error

DISK_SPACE_POLL_S = 1.0  # while the disk is full; an operator has to free the space, so this is often enough


class DiskSpaceWaiter:
    def __init__(self) -> None:
        self._reasons: dict[object, str] = {}  # one for each write that waits

    @property
    def alarm(self) -> str | None:
        """The reason why the oldest waiting write failed, or None if no write waits."""
        return next(iter(self._reasons.values()), None)

    async def retry_while_full[T](self, purpose: str, write: Callable[[], Awaitable[T]]) -> T:
        """Repeat an idempotent write until it fits on the disk. `purpose` follows "cannot" in the alarm."""
        ticket = object()
        try:
            while True:
                try:
                    with translate_disk_full_error():
                        return await write()
                except NoSpaceError as error:
                    self._reasons[ticket] = f"cannot {purpose}: {error}"
                await asyncio.sleep(DISK_SPACE_POLL_S)
        finally:
            self._reasons.pop(ticket, None)
