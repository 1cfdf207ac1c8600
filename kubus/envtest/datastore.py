"""The state actor of the `etcd` program, which supports `--unsafe-no-fsync` and starts the etcd API on demand."""

import asyncio
import os
import threading

from kubus.actors.state.actor import StateActor
from kubus.actors.state.group.membership import MembershipService
from kubus.actors.state.service import DatastoreService
from kubus.api.config import ClusterConfig
from kubus.envtest import process
from kubus.envtest.etcd_relay import EtcdRelay
from kubus.runtime.system.disk import DirectoryDisk, DirectoryFile


class EnvtestStateActor(StateActor):
    async def start(self) -> None:
        process.stop_when_orphaned(self.setup.settings["parent"])
        await super().start()

    async def _start_etcd_api(
        self, service: DatastoreService, membership: MembershipService, cluster: ClusterConfig
    ) -> None:
        relay: EtcdRelay = self.setup.settings["relay"]
        loop, start_api = asyncio.get_running_loop(), super()._start_etcd_api

        async def serve() -> None:
            await start_api(service, membership, cluster)
            relay.set_port(int(service.etcd_url.rpartition(":")[2]))

        def wait_for_client() -> None:
            relay.has_client.wait()
            loop.call_soon_threadsafe(self.spawn, serve(), "etcd API")

        threading.Thread(target=wait_for_client, name="etcd API", daemon=True).start()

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
