"""A storage layer that converts custom objects between the request's version and the storage version.

Every write stores the current storage version, which is how objects migrate between versions.
"""

from collections.abc import Awaitable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from kubus.actors.apiserver.customresources.definition import GROUP
from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.extra_writes import Allocation, QuotaCharge
from kubus.actors.apiserver.storage.store import Store, UpdateFunction, Write


class VersionedStore(Store):
    def create(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        obj: dict[str, Any],
        allocations: Iterable[Allocation] = (),
        charges: Sequence[QuotaCharge] = (),
        size_bytes: int = 0,
        call: ApiCall | None = None,
    ) -> Awaitable[Entry]:
        if resource.custom is None and resource.group != GROUP:
            return super().create(resource, namespace, name, obj, allocations, charges, size_bytes, call)
        return self._convert_and_create(resource, namespace, name, obj, allocations, charges, size_bytes, call)

    async def _convert_and_create(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        obj: dict[str, Any],
        allocations: Iterable[Allocation],
        charges: Sequence[QuotaCharge],
        size_bytes: int,
        call: ApiCall | None,
    ) -> Entry:
        custom = resource.custom
        if custom is None:
            entry = await super().create(resource, namespace, name, obj, allocations, charges, size_bytes, call)
            return await self._wait_for_crd_in_cache(resource, entry)
        stored = await custom.to_storage_version(obj, size_bytes)
        return await custom.convert_entry(
            await super().create(resource, namespace, name, stored, allocations, charges, size_bytes, call)
        )

    async def update(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        change: UpdateFunction,
        *,
        dry_run: bool = False,
        call: ApiCall | None = None,
    ) -> tuple[Entry, bool]:
        custom = resource.custom
        if custom is None:
            entry, stays = await super().update(resource, namespace, name, change, dry_run=dry_run, call=call)
            return await self._wait_for_crd_in_cache(resource, entry), stays

        async def change_in_request_version(_: dict[str, Any], entry: Entry) -> Write:
            view = await custom.convert_entry(entry)
            write = await change(await offload_if_large(len(view.body), view.decode), view)
            if write.obj is None:
                return write
            return replace(write, obj=await custom.to_storage_version(write.obj, write.size_bytes, entry))

        entry, stays = await super().update(
            resource, namespace, name, change_in_request_version, dry_run=dry_run, call=call
        )
        return await custom.convert_entry(entry), stays

    async def _wait_for_crd_in_cache(self, resource: Resource, entry: Entry) -> Entry:
        """Return the object that was just written. If it is a CRD, first wait until its resources are served."""
        if resource.group == GROUP:
            await self._cache.wait_for(entry.revision)
        return entry
