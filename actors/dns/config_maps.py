"""Follows a ConfigMap in kube-system that configures the DNS server.

Each ConfigMap has its own informer, so one that the API server refuses to list does not hold back the other.

During a rolling upgrade, the API server may deny access to kube-dns. The server then works without it until it has
access.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.cluster_dns import SYSTEM_NAMESPACE
from kubus.api.meta import Object
from kubus.runtime.informer import Informer
from kubus.runtime.offload import run_in_thread
from kubus.runtime.problems import set_problem


class ConfigMapFollower[T]:
    """Applies each version of a ConfigMap. As in CoreDNS, an invalid one leaves the previous in force.

    `parse` runs in a thread, and raises ValueError. `apply` gets its result, or None if there is no data.
    """

    def __init__(
        self,
        api: ApiClient,
        name: str,
        log: Any,
        parse: Callable[[Mapping[str, str]], T],
        apply: Callable[[T | None], None],
        data_of: Callable[[Object], Mapping[str, str]] = lambda config_map: config_map.get("data") or {},
    ) -> None:
        self._key, self._log = f"{SYSTEM_NAMESPACE}/{name}", log
        self._parse, self._apply, self._data_of = parse, apply, data_of
        source = api.source("configmaps", SYSTEM_NAMESPACE, field_selector=f"metadata.name={name}")
        self.informer: Informer = Informer(source, name=f"configmap {name}", log=log)
        self._has_changed, self.is_applied = asyncio.Event(), asyncio.Event()
        self.informer.on_change(lambda key, old, new: self._has_changed.set())

    async def run(self) -> None:
        await self.informer.synced()
        applied: Mapping[str, str] = {}
        while True:
            self._has_changed.clear()
            config_map = self.informer.get(self._key)
            data, cause = {} if config_map is None else self._data_of(config_map), ""
            if data != applied:
                try:
                    parsed = await run_in_thread(self._parse, data) if data else None
                except ValueError as error:
                    cause = str(error)
                    self._log.warning("invalid ConfigMap; keeping the previous rules", key=self._key, error=cause)
                else:
                    self._apply(parsed)
                    applied = data
                    self._log.info("applied the ConfigMap" if data else "removed the ConfigMap's rules", key=self._key)
            set_problem(f"cannot read the ConfigMap {self._key}", cause)
            self.is_applied.set()
            await self._has_changed.wait()
