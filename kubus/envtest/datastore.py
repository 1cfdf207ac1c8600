"""The state actor of the `etcd` program, which supports `--unsafe-no-fsync`."""

import os

from kubus.actors.state.actor import StateActor
from kubus.envtest import process
from kubus.runtime.system.disk import DirectoryDisk, DirectoryFile


class EnvtestStateActor(StateActor):
    async def start(self) -> None:
        process.stop_when_orphaned(self.setup.settings["parent"])
        await super().start()

    def _open_disk(self) -> DirectoryDisk:
        return DirectoryDisk(self.dir) if self.setup.settings["is_synced"] else UnsyncedDisk(self.dir)


class UnsyncedDisk(DirectoryDisk):
    """A directory whose writes survive a crash of the process, but not of the machine."""

    def create(self, name: str) -> DirectoryFile:
        return UnsyncedFile(os.open(self.path / name, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600))

    def open(self, name: str) -> DirectoryFile:
        return UnsyncedFile(os.open(self.path / name, os.O_RDWR))

    def sync_directory(self) -> None:
        """Leave it to the kernel when to write the directory."""


class UnsyncedFile(DirectoryFile):
    def sync(self) -> None:
        """Leave it to the kernel when to write the file."""
