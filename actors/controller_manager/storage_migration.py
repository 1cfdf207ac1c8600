"""The storage version migrator, which rewrites all objects of a resource for a StorageVersionMigration (KEP-4192).

An empty patch makes the API server store an object in the current storage version, with the current encryption key.
The migrations of one resource run in order. Progress is kept in memory, so a new leader begins again.

A CRD's StorageMigrating condition records its generation at the start. Its `storedVersions` are reduced only if the
migration succeeds at that generation, because otherwise objects can remain in another version.
"""

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, RequeueAfter, conditional_patch
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.discovery import discover_resources
from kubus.actors.controller_manager.objects.conditions import with_observed_condition
from kubus.api import features
from kubus.api.errors import ApiError
from kubus.api.meta import get_condition, key_of, parse_time, split_key, true_conditions
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.apiextensions_v1 import CustomResourceDefinition
    from kubus.api_types.storagemigration_v1 import StorageVersionMigration


MIGRATIONS = "storageversionmigrations.storagemigration.k8s.io"
CRDS = "customresourcedefinitions.apiextensions.k8s.io"
RUNNING, SUCCEEDED, FAILED, MIGRATING = "Running", "Succeeded", "Failed", "StorageMigrating"
RUNNING_MESSAGE = "The migration is running"
DISCOVERY_GRACE_S = 60.0  # how long a migration waits for its resource to be served, as in Kubernetes
DISCOVERY_POLL_S = 2.0
MAX_ERROR_CHARS = 4096  # a webhook's message can exceed the limit of a condition
LIST_PAGE = 100  # objects; even large ones then fit in memory
PATCHES_PER_RECONCILE = 20  # sent concurrently; more would delay the requests of the other controllers


class _Progress(NamedTuple):
    uid: str  # of the running migration
    resource: str  # with its version
    remaining: list[str]  # the keys of the objects that are not rewritten yet
    total: int


def target_of(migration: StorageVersionMigration) -> str:
    target = migration["spec"]["resource"]
    return f"{target['resource']}.{target['group']}".removesuffix(".")


def start_migration(
    migration: StorageVersionMigration, crd: CustomResourceDefinition | None, resource_version: str, now_s: float
) -> list[Action]:
    status = with_observed_condition(migration, RUNNING, "True", "MigrationRunning", RUNNING_MESSAGE, now_s)
    started = conditional_patch(
        MIGRATIONS, migration, {"status": {"resourceVersion": resource_version} | status}, "status"
    )
    if crd is None:
        return [started]
    message = f"Migration {migration['metadata']['name']} is running"
    crd_status = with_observed_condition(crd, MIGRATING, "True", "MigrationRunning", message, now_s)
    return [conditional_patch(CRDS, crd, {"status": crd_status}, "status"), started]


def finish_migration(
    migration: StorageVersionMigration, crd: CustomResourceDefinition | None, error: str, now_s: float
) -> list[Action]:
    """The CRD is written first, so that a client that waits for the outcome can then remove the old versions."""
    outcome = FAILED if error else SUCCEEDED
    status = with_observed_condition(migration, RUNNING, "False", "MigrationCompleted", "Migration completed", now_s)
    stopped = {**migration, "status": status}
    message = error or ("Migration completed" if features.enabled("MigrationProgress") else "")
    status = with_observed_condition(stopped, outcome, "True", f"StorageVersionMigration{outcome}", message, now_s)
    return [*release_crd(crd, outcome, now_s), conditional_patch(MIGRATIONS, migration, {"status": status}, "status")]


def release_crd(crd: CustomResourceDefinition | None, outcome: str, now_s: float) -> list[Action]:
    if crd is None or MIGRATING not in true_conditions(crd):
        return []
    started = get_condition(crd["status"]["conditions"], MIGRATING) or {}
    message, versions = f"The migration has {outcome.lower()}", crd["status"]["storedVersions"]
    if outcome == SUCCEEDED and started.get("observedGeneration") == crd["metadata"]["generation"]:
        message += " and the stored versions have been updated"
        versions = [version["name"] for version in crd["spec"]["versions"] or () if version.get("storage")]
    elif outcome == SUCCEEDED:
        message += " but the stored versions have not been updated due to a generation mismatch"
    status = with_observed_condition(crd, MIGRATING, "False", f"Migration{outcome}", message, now_s)
    return [conditional_patch(CRDS, crd, {"status": status | {"storedVersions": versions}}, "status")]


class StorageVersionMigrator(Controller):
    """A key is the name of a resource, such as `widgets.example.com`."""

    name = "storage-version-migrator"
    workers = 2

    def register_watches(self) -> None:
        self.migrations = self.watch(
            ResourceName["StorageVersionMigration"](MIGRATIONS),
            lambda key, old, new: set(map(target_of, filter(None, (old, new)))),
        )
        self._progress: dict[str, _Progress] = {}

    def object_of_key(self, key: str) -> StorageVersionMigration | None:
        return self._current_migration(key)

    def _current_migration(self, key: str) -> StorageVersionMigration | None:
        """Return the running migration of a resource, or else the oldest one that is waiting."""
        own = (migration for migration in self.migrations.list() if target_of(migration) == key)
        unfinished = (migration for migration in own if not true_conditions(migration) & {SUCCEEDED, FAILED})
        return min(unfinished, key=_queue_position, default=None)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        migration = self._current_migration(key)
        if migration is None:  # a running migration may have been deleted
            self._progress.pop(key, None)
            return release_crd(await self._get_crd(key), FAILED, self.clock.wall())
        if key not in self._progress or self._progress[key].uid != migration["metadata"]["uid"]:
            return await self._prepare(key, migration)
        _, resource, remaining, total = self._progress[key]
        if not remaining:
            return finish_migration(migration, await self._get_crd(key), "", self.clock.wall())
        batch = remaining[-PATCHES_PER_RECONCILE:]
        results = await asyncio.gather(*(self._rewrite(resource, name) for name in batch))
        errors = {name: error for name, error in zip(batch, results, strict=True) if error is not None}
        remaining[-PATCHES_PER_RECONCILE:] = errors
        count = f"{len(remaining)}/{total}"
        for name, error in errors.items():
            if not _is_transient(error):
                message = _failure_message(name, error, count)[:MAX_ERROR_CHARS]
                return finish_migration(migration, await self._get_crd(key), message, self.clock.wall())
        if transient := next(iter(errors.values()), None):
            await self._report_transient_error(migration, transient, count)
            raise transient  # for a retry with backoff
        return [RequeueAfter(0)]

    async def _report_transient_error(self, migration: StorageVersionMigration, error: ApiError, count: str) -> None:
        message = f"{RUNNING_MESSAGE}, {count} objects not yet migrated; transient error: {error.message}"
        message, metadata = message[:MAX_ERROR_CHARS], migration["metadata"]
        reported = get_condition(migration["status"].get("conditions"), RUNNING) or {}
        # The write requeues the migration at once, so an error whose text keeps changing must not cause another.
        if features.enabled("MigrationProgress") and f" {count} " not in reported.get("message", ""):
            status = with_observed_condition(migration, RUNNING, "True", "MigrationRunning", message, self.clock.wall())
            patch = {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "status": status}
            await self.api.patch(MIGRATIONS, metadata["name"], patch, subresource="status")

    async def _prepare(self, key: str, migration: StorageVersionMigration) -> list[Action]:
        """Mark a migration as running or, if it is, list the objects to rewrite."""
        api, metadata = self.api, migration["metadata"]
        crd = await self._get_crd(key)
        served = (await discover_resources(api)).types
        resource = next((kind.resource for kind in served if kind.name == key and {"list", "patch"} <= kind.verbs), "")
        if not resource:
            if self.clock.wall() < parse_time(metadata["creationTimestamp"]) + DISCOVERY_GRACE_S:
                return [RequeueAfter(DISCOVERY_POLL_S)]
            return finish_migration(migration, crd, "resource not found", self.clock.wall())
        if RUNNING not in true_conditions(migration):
            version = (await api.list(resource, limit=1))["metadata"]["resourceVersion"]
            return start_migration(migration, crd, version, self.clock.wall())
        keys = await self._list_keys(resource)
        self._progress[key] = _Progress(metadata["uid"], resource, keys, len(keys))
        return [RequeueAfter(0)]

    async def _list_keys(self, resource: str) -> list[str]:
        keys: list[str] = []
        token = ""
        while True:
            page = await self.api.list(resource, limit=LIST_PAGE, continue_token=token)
            keys += map(key_of, page.get("items") or ())
            if not (token := page["metadata"].get("continue", "")):
                return keys

    async def _rewrite(self, resource: str, key: str) -> ApiError | None:
        """Return why an object was not rewritten, unless it is gone. Raises BusError."""
        namespace, name = split_key(key)
        self.context.fence()
        try:
            await self.api.patch(resource, name, {}, namespace)
        except ApiError as error:
            return None if error.code == 404 else error
        return None

    async def _get_crd(self, name: str) -> CustomResourceDefinition | None:
        try:
            return await self.context.api.get(ResourceName["CustomResourceDefinition"](CRDS), name)
        except ApiError as error:
            if error.code != 404:
                raise
            return None


def _is_transient(error: ApiError) -> bool:
    return error.code in (409, 429) or error.code >= 500


def _failure_message(key: str, error: ApiError, count: str) -> str:
    if features.enabled("MigrationProgress"):
        return f"{count} not yet migrated. migration encountered unhandled error: {error.message}"
    return f"failed to migrate {key}: {error.message}"


def _queue_position(migration: StorageVersionMigration) -> tuple[bool, str, str]:
    return RUNNING not in true_conditions(migration), migration["metadata"]["creationTimestamp"], key_of(migration)
