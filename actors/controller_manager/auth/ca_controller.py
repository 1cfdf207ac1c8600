"""The base class of the controllers that use the certificate of the cluster's CA, which can be renewed."""

import asyncio
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path

from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.runtime.system.followed_file import FollowedFile


class CaController(Controller):
    def keys_affected_by_ca(self) -> Iterable[str]:
        raise NotImplementedError

    @cached_property
    def ca(self) -> FollowedFile:
        return FollowedFile(Path(self.context.data_dir) / "pki" / "ca.crt")

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self.ca.follow(self._on_ca_renewed), name=f"{self.name} CA")
            await super().run()

    def _on_ca_renewed(self) -> None:
        for key in self.keys_affected_by_ca():
            self.queue.add(key)
