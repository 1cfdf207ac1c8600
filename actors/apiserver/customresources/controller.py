"""The controller that updates the status of CRDs and deletes the objects of a CRD that is being deleted.

It runs in every API server without leader election. The status depends only on the stored CRDs, so a second API server
finds it already written, and deleting objects is idempotent. Custom objects are deleted through the same verb handlers
and admission as client requests. Failures are retried with backoff.
"""

from typing import Any

import orjson

from kubus.actors.apiserver.customresources import conditions
from kubus.actors.apiserver.customresources.definition import CLEANUP_FINALIZER, crd_resource
from kubus.actors.apiserver.customresources.resources import build_resources, storage_prefix, storage_version
from kubus.actors.apiserver.customresources.served import ServedResources
from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.managers import FieldManager
from kubus.actors.apiserver.resources.apply.tracking import track_update
from kubus.actors.apiserver.resources.bootstrap.system_objects import APISERVER_USER
from kubus.actors.apiserver.resources.prepare import reset_fields
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import Write
from kubus.actors.apiserver.verbs.delete import handle_delete_collection
from kubus.actors.apiserver.verbs.deletion import can_be_removed
from kubus.api.errors import ApiError
from kubus.api.meta import Object, deep_copy, has_true_condition, is_terminating, now_rfc3339
from kubus.bus import BusError
from kubus.runtime.workqueue import WorkQueue

DELETION_POLL_S = 1.0  # interval between checks for objects whose finalizers block the deletion of their CRD


class CrdController:
    def __init__(self, server: Server, served: ServedResources) -> None:
        self._server = server
        self._served = served
        self.queue = WorkQueue(server.clock, name="crd controller")
        self._resource = crd_resource()
        served.on_change = self._on_crd_changed

    async def run(self) -> None:
        """Reconcile CRDs until cancelled. Each pass first waits until the watch cache is up to date."""
        while True:
            name = await self.queue.get()
            try:
                await self._server.barrier.wait_until_fresh()
                await self.reconcile(name)
            except (ApiError, BusError) as error:
                self._server.log.info("CRD reconciliation failed; retrying", definition=name, why=str(error))
                self.queue.add_rate_limited(name)
            else:
                self.queue.forget(name)
            finally:
                self.queue.done(name)

    async def reconcile(self, name: str) -> None:
        """Update the status of one CRD, or continue its deletion. Raises ApiError or BusError."""
        definition = self._served.definition(name)
        if definition is None:
            return
        if is_terminating(definition):
            if CLEANUP_FINALIZER in (definition["metadata"].get("finalizers") or ()):
                await self._finalize_crd(definition)
            return
        now = now_rfc3339(self._server.clock)
        others = self._served.crds_in_group(definition["spec"]["group"])
        if conditions.desired_status(definition, others, now) != definition.get("status"):
            await self._write_status(name, now)

    def _on_crd_changed(self, name: str) -> None:
        """Queue a changed CRD. Also queue the CRDs of its group whose name conflict the change may have resolved."""
        self.queue.add(name)
        group = name.partition(".")[2]
        for other in self._served.crds_in_group(group):
            if not has_true_condition(other, conditions.NAMES_ACCEPTED):
                self.queue.add(other["metadata"]["name"])

    async def _write_status(self, name: str, now: str) -> None:
        async def apply_status(current: Object, entry: Entry) -> Write:
            if is_terminating(current):
                return Write(current)
            status = conditions.desired_status(current, self._served.crds_in_group(current["spec"]["group"]), now)
            return Write({**current, "status": status})

        await self._update_crd(name, apply_status)

    async def _finalize_crd(self, definition: Object) -> None:
        """Delete all objects of a CRD, and remove its cleanup finalizer once none is left."""
        name = definition["metadata"]["name"]
        now = now_rfc3339(self._server.clock)
        if conditions.is_established(definition):

            async def mark_in_progress(current: Object, entry: Entry) -> Write:
                found = conditions.with_deletion_in_progress(current["status"].get("conditions") or [], now)
                return Write({**current, "status": {**current["status"], "conditions": found}})

            await self._update_crd(name, mark_in_progress)
            if not await self._delete_remaining_objects(definition):
                self.queue.add_after(name, DELETION_POLL_S)
                return

        async def remove_finalizer(current: Object, entry: Entry) -> Write:
            metadata, status = current["metadata"], current.setdefault("status", {})
            metadata["finalizers"] = [one for one in metadata.get("finalizers") or () if one != CLEANUP_FINALIZER]
            if not metadata["finalizers"]:
                del metadata["finalizers"]
            status["conditions"] = conditions.with_deletion_completed(status.get("conditions") or [], now)
            return Write(None if can_be_removed(self._resource, current) else current)

        await self._update_crd(name, remove_finalizer)

    async def _delete_remaining_objects(self, definition: Object) -> bool:
        """Delete a CRD's custom objects that are not yet terminating, and return whether all its objects are gone."""
        cache = self._server.cache.add(storage_prefix(definition))
        if any(not entry.decode()["metadata"].get("deletionTimestamp") for entry in cache.entries.values()):
            resource = self._storage_version_resource(definition)
            info = RequestInfo(f"/apis/{resource.api_version}/{resource.plural}", "deletecollection", {}, True)
            info.group, info.version, info.resource = resource.group, resource.version, resource.plural
            await handle_delete_collection(self._server, ApiCall(APISERVER_USER, "DELETE", info.path), info, resource)
            await self._server.barrier.wait_until_fresh()
        return not cache.entries

    def _storage_version_resource(self, definition: Object) -> Resource:
        """Return the Resource of the storage version, even if that version is not served.

        Deleting through it needs no conversion webhook, which is often removed first when an application is
        uninstalled.
        """
        spec, api_version = definition["spec"], storage_version(definition)
        found = self._served.lookup(spec["group"], api_version.partition("/")[2], spec["names"]["plural"])
        if found is not None:
            return found
        served = {**definition, "spec": {**spec, "versions": [{**one, "served": True} for one in spec["versions"]]}}
        stored = self._server.cache.add(storage_prefix(definition))
        convert = self._served.converter_of(definition)
        # without a schema, objects are neither pruned nor defaulted
        without_schema = Entry(b"", orjson.dumps(served), 0)
        return next(
            one for one in build_resources(served, without_schema, stored, convert) if one.api_version == api_version
        )

    async def _update_crd(self, name: str, change: Any) -> None:
        """Update a CRD as the API server itself. Ignore a CRD that no longer exists."""

        async def change_and_track_fields(definition: Object, entry: Entry) -> Write:
            # No change affects the spec, which is nearly all of a CRD.
            old = {name: part if name == "spec" else deep_copy(part) for name, part in definition.items()}
            write = await change(definition, entry)
            if write.obj is not None:
                resource, now = self._resource, now_rfc3339(self._server.clock)
                manager = FieldManager(
                    "kube-apiserver", resource.api_version, "status", now, reset_fields(resource, "status")
                )
                track_update(write.obj, old, manager)
            return write

        try:
            await self._server.store.update(self._resource, "", name, change_and_track_fields)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
