"""Creates, changes and deletes the objects of the user's manifests, in rounds that a seed determines."""

import asyncio
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus
from random import Random
from typing import Any, Literal, NamedTuple

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.meta import Object
from kubus.bus import BusError
from kubus.cluster.client.manifests import ManifestObject, apply_object, discover_resource
from kubus.cluster.up.manifests import FIELD_MANAGER, FIRST_KINDS, MISSING_DEPENDENCY_TIMEOUT_S, apply_manifests
from kubus.simulation.invariants import Violation
from kubus.simulation.invariants.fields import finalizers_of, is_terminating
from kubus.simulation.workload.retries import RETRY_PERIOD_S, is_transient, run_concurrently

STATIC_ANNOTATION, CHANGE_ANNOTATION = "simulation.kubus.dev/static", "simulation.kubus.dev/change"
# Custom actors need these to start, or other objects keep them from being deleted or cannot be created without them.
STATIC_KINDS = (
    *FIRST_KINDS, "ServiceAccount", "Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding",
    "PersistentVolume", "PersistentVolumeClaim", "StorageClass", "PriorityClass", "RuntimeClass", "Node",
)  # fmt: skip
MAX_EDITS_PER_ROUND = 3
EDIT_WINDOW_S = 0.3  # the edits of a round begin within this time, so that one short outage can hide them all
EDIT_TIMEOUT_S = 20.0  # longer than a fault; an edit that is still impossible then is left out
TERMINATION_POLL_S = 0.1

Action = Literal["create", "change", "delete", "replace"]
ACTION_WEIGHTS: dict[Action, int] = {"change": 2, "delete": 2, "replace": 1}  # for an object that exists


class Edit(NamedTuple):
    at_s: float  # from the start of its round
    action: Action  # `replace` deletes the object, and creates another one with its name
    manifest: ManifestObject


class UserObjects:
    """The user's objects. Several manifests for the same object are its versions."""

    def __init__(self, api: ApiClient, manifests: Sequence[ManifestObject], log: Any) -> None:
        self._api, self._log = api, log
        versions: dict[tuple[str, ...], list[ManifestObject]] = {}
        for manifest in manifests:
            versions.setdefault(_identity(manifest.content), []).append(manifest)
        self._static = [manifest for group in versions.values() if any(map(_is_static, group)) for manifest in group]
        self._versions = [group for group in versions.values() if not any(map(_is_static, group))]

    def plan(self, random: Random, rounds: int) -> list[list[Edit]]:
        """Return the edits of each round. The first one creates all objects."""
        current: list[int | None] = [0] * len(self._versions)  # the version of each object, or None if it is absent
        plan = [[Edit(0.0, "create", versions[0]) for versions in self._versions]]
        for number in range(1, rounds):
            plan.append([])
            count = min(len(current), random.randint(1, MAX_EDITS_PER_ROUND))
            for index in random.sample(range(len(current)), count):
                versions, version = self._versions[index], current[index]
                (action,) = random.choices(list(ACTION_WEIGHTS), list(ACTION_WEIGHTS.values()))
                action = "create" if version is None else action
                version = random.choice([other for other in range(len(versions)) if other != version] or [0])
                manifest = versions[version]
                if action == "change" and len(versions) == 1:
                    manifest = _annotated(manifest, str(number))
                current[index] = None if action == "delete" else version
                plan[-1].append(Edit(random.uniform(0, EDIT_WINDOW_S), action, manifest))
        return plan

    async def apply_static(self) -> None:
        """Raises ManifestError."""
        await apply_manifests(self._api, self._static)

    async def edit(self, edit: Edit) -> None:
        """Raises ManifestError if the manifest is invalid. Other errors can come from a fault or a deleted object."""
        await asyncio.sleep(edit.at_s)
        try:
            async with asyncio.timeout(EDIT_TIMEOUT_S):
                await self._edit_with_retries(edit)
        except (ApiError, LookupError, TimeoutError) as error:
            if isinstance(error, ApiError) and error.code in (HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY):
                await apply_manifests(self._api, [edit.manifest])  # for its message
            self._log.warning(f"cannot {edit.action} {_name(edit.manifest.content)}", error=repr(error))

    async def restore(self, limit_s: float) -> None:
        """Apply the last version of every object. Raises ManifestError, and Violation if a deletion does not end."""
        manifests = [versions[-1] for versions in self._versions]
        await run_concurrently(map(partial(self._restore, limit_s), manifests))
        await apply_manifests(self._api, manifests)

    async def _restore(self, limit_s: float, manifest: ManifestObject) -> None:
        deadline_s = asyncio.get_running_loop().time() + limit_s
        while not await self._is_free(manifest.content):
            if asyncio.get_running_loop().time() >= deadline_s and (obj := (await self._read(manifest.content))[1]):
                finalizers = ", ".join(finalizers_of(obj)) or "none"
                raise Violation("convergence", f"{_name(obj)} is still terminating (finalizers: {finalizers})")
            await asyncio.sleep(RETRY_PERIOD_S)
        await self.edit(Edit(0.0, "create", manifest))  # the deletion of another object may be waiting for this one

    async def _is_free(self, content: Object) -> bool:
        """Return whether an object is not terminating. Applying it reports the errors that this ignores."""
        try:
            obj = (await self._read(content))[1]
        except ApiError, BusError, LookupError:
            return True
        return obj is None or not is_terminating(obj)

    async def _edit_with_retries(self, edit: Edit) -> None:
        content, must_delete = edit.manifest.content, edit.action in ("delete", "replace")
        while True:
            try:
                resource, obj = await self._read(content)
                if must_delete and obj is not None:
                    name, namespace, uid = (obj["metadata"].get(key) for key in ("name", "namespace", "uid"))
                    await none_if_not_found(
                        self._api.delete(resource, name, namespace, uid=uid, propagation="Background")
                    )
                    must_delete = False
                elif edit.action == "delete":
                    return
                elif obj is not None and is_terminating(obj):
                    await asyncio.sleep(TERMINATION_POLL_S)
                else:
                    await apply_object(self._api, content, FIELD_MANAGER)
                    return
            except (ApiError, BusError) as error:
                if not is_transient(error):
                    raise
                await asyncio.sleep(RETRY_PERIOD_S)

    async def _read(self, content: Object) -> tuple[str, Object | None]:
        """Return a manifest's resource and its stored object."""
        resource, is_namespaced = await discover_resource(self._api, content, MISSING_DEPENDENCY_TIMEOUT_S)
        namespace = (content["metadata"].get("namespace") or "default") if is_namespaced else None
        return resource, await none_if_not_found(self._api.get(resource, content["metadata"]["name"], namespace))


def _identity(content: Object) -> tuple[str, ...]:
    group, metadata = content["apiVersion"].rpartition("/")[0], content["metadata"]
    return group, content["kind"], metadata.get("namespace") or "default", metadata["name"]


def _name(content: Object) -> str:
    return f"{content['kind']} {content['metadata']['name']}"


def _is_static(manifest: ManifestObject) -> bool:
    """Invalid annotations make an object static too, so that the API server rejects it before the run."""
    annotations = manifest.content["metadata"].get("annotations") or {}
    is_marked = not isinstance(annotations, dict) or annotations.get(STATIC_ANNOTATION) == "true"
    return is_marked or manifest.content["kind"] in STATIC_KINDS


def _annotated(manifest: ManifestObject, value: str) -> ManifestObject:
    metadata = manifest.content["metadata"]
    annotations = (metadata.get("annotations") or {}) | {CHANGE_ANNOTATION: value}
    return manifest._replace(content=manifest.content | {"metadata": metadata | {"annotations": annotations}})
