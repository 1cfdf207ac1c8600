"""Resets a running cluster to a saved baseline between tests, without restarting anything.

New objects are deleted, and changed or deleted ones are restored. The changes are written directly to the datastore as
new revisions. Caches and watches therefore follow, resourceVersions only increase, and leftover finalizers or broken
webhooks cannot block the reset. A changed object keeps its UID, and a deleted one returns with a new UID.

The reset leaves alone object status, new objects owned by a baseline object, and node and leader Leases. Nor does it
restore what a built-in controller would change again at once, because the two would never finish. It then waits until
the controllers and kubelets are idle.
"""

import asyncio
import contextlib
import functools
import json
import math
import os
import re
import signal
import time
import uuid
from bisect import bisect_left
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from kubus.actors.apiserver.storage.client import BusStateClient
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.state.messages import DeleteRange, KeyValue, Operation, Put, Range, Txn
from kubus.api.addons import addon_of
from kubus.api.meta import parse_time
from kubus.api.monitoring.targets import ACTOR_ANNOTATION, is_actor_pod
from kubus.backoff import ExponentialBackoff
from kubus.bus.address import Directory
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.cluster.client.method_calls import MethodCaller
from kubus.containerd.container_processes import container_pids
from kubus.containerd.paths import containerd_paths
from kubus.errors import KubusTimeoutError
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.cluster_time import read_offset_s
from kubus.runtime.supervisor.datadir import ROOTLESS_DIR
from kubus.runtime.system import deletion

CGROUP_ROOT = Path("/sys/fs/cgroup")


def kill_pod_processes(data_dir: Path, uids: Collection[str]) -> None:
    """Kill all processes of these Pods, so that a reset does not wait for their grace periods."""
    if not uids:
        return
    wanted = {f"pod{uid}" for uid in uids}
    for node in (data_dir / "nodes").glob("*/"):
        paths = containerd_paths(data_dir, node.name)
        if path_exists(data_dir / ROOTLESS_DIR):  # its cgroups, if it has any, are in another cgroup namespace
            for pid in container_pids(paths, uids):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            continue
        cgroup = _cgroup_directory(paths.cgroup.lstrip("/"))
        for directory, names, _ in os.walk(cgroup):
            for name in wanted.intersection(names):
                deletion.kill_cgroup(Path(directory) / name, inside=cgroup)


def _cgroup_directory(cgroup: str) -> Path:
    """Return a cgroup's directory. With cgroup v1, any hierarchy is used, because all list the same processes."""
    places = (CGROUP_ROOT / cgroup, *(hierarchy / cgroup for hierarchy in sorted(CGROUP_ROOT.glob("*"))))
    return next((place for place in places if is_directory(place)), CGROUP_ROOT / cgroup)


OBJECT_KEY_RANGE = (b"/registry/", b"/registry0")
LEASES_PREFIX = b"/registry/coordination.k8s.io/leases/"
SYSTEM_LEASES_PREFIX = LEASES_PREFIX + b"kube-"  # in kube-system and kube-node-lease
# objects that are never restored to their baseline value
FREQUENTLY_CHANGING_PREFIXES = (LEASES_PREFIX, b"/registry/events/", b"/registry/events.k8s.io/events/")
CUSTOM_OBJECT_KEY = re.compile(rb"/registry/[^/]+\.[^/]+(?<!\.k8s\.io)/")
PODS_PREFIX = b"/registry/pods/"
NAMESPACES_PREFIX = b"/registry/namespaces/"
ENDPOINT_CONTROLLER_LABELS = {
    ("endpoints.kubernetes.io/managed-by", "endpoint-controller"),
    ("endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"),
}
REVISION_ANNOTATION = "deployment.kubernetes.io/revision"  # it increases even when a rollout is undone
WORKLOAD_RESOURCES = (  # the resources that lead to dependent objects, named as in the controller manager's caches
    "pods", "replicationcontrollers", "replicasets.apps", "deployments.apps", "statefulsets.apps", "daemonsets.apps",
    "jobs.batch", "cronjobs.batch",
)  # fmt: skip
WORKLOAD_PREFIXES = (PODS_PREFIX, b"/registry/replicationcontrollers/", b"/registry/apps/")
MAX_WRITES_PER_TXN = 100  # per transaction; the limit is 128
RESET_TIMEOUT_S = 30.0  # time allowed for a reset; after that the cluster must be recreated
# Initial and maximum polling interval; backing off leaves CPU time for the cleanup.
POLL_INTERVAL_RANGE_S = (0.005, 0.04)
INSPECT_TIMEOUT_S = 2.0  # timeout for inspecting an actor
QUIET_PERIOD_S = 0.1  # time without changes after which a new cluster counts as initialized

Objects = dict[bytes, KeyValue]


class ResetTimeoutError(KubusTimeoutError):
    """The cluster did not return to its baseline state in time."""


@dataclass
class BaselineDiff:
    """The datastore writes and deletions that return a test cluster to its baseline objects."""

    gone: list[bytes] = field(default_factory=list)
    written: dict[bytes, bytes] = field(default_factory=dict)
    pods: set[str] = field(default_factory=set)  # UIDs of the Pods in `gone`

    def __bool__(self) -> bool:
        return bool(self.gone or self.written)

    def describe(self) -> str:
        """Name a few of the objects, or return "" if there are none."""
        keys = ", ".join(key.decode() for key in [*self.gone, *self.written][:5])
        return keys and f"objects keep changing: {keys}"

    def txns(self) -> Iterator[Txn]:
        writes: list[Operation] = [DeleteRange(key) for key in self.gone]
        writes += [Put(key, value) for key, value in self.written.items()]
        for first in range(0, len(writes), MAX_WRITES_PER_TXN):
            yield Txn([], writes[first : first + MAX_WRITES_PER_TXN])


def diff_from_baseline(
    clean: Objects, now: Objects, *, resets_custom_objects: bool = False, cluster_time_s: float = math.inf
) -> BaselineDiff:
    """Return the datastore changes that turn the current objects (`now`) back into the baseline objects (`clean`).

    With `resets_custom_objects`, a custom object also loses its new status and dependents, which its operator wrote.
    A missing Job is not restored if it can have expired by `cluster_time_s`.
    """
    found = BaselineDiff()
    exact = {key for key in clean if CUSTOM_OBJECT_KEY.match(key)} if resets_custom_objects else set()
    staying = {uid for key in clean.keys() - exact if key in now and (uid := _uid_of_stored_value(now[key].value))}
    for key, kv in sorted(now.items(), key=lambda item: item[1].create_revision):
        if key in clean or key.startswith(SYSTEM_LEASES_PREFIX):
            continue
        content = _decode_object(kv.value)
        if _owner_uids(content) & staying:
            staying.add(_object_uid(content))
            continue
        found.gone.append(key)
        if key.startswith(PODS_PREFIX):
            found.pods.add(_object_uid(content))
    for key, kv in clean.items():
        if key in exact:
            if key not in now or now[key].value != kv.value:
                found.written[key] = kv.value
        elif not key.startswith(FREQUENTLY_CHANGING_PREFIXES) and (
            key not in now or now[key].mod_revision != kv.mod_revision
        ):
            value = _value_to_restore_baseline(kv.value, now[key].value if key in now else None)
            if value is None or _is_terminating(kv.value, clean):
                continue
            if key in now or not _can_have_expired(kv.value, cluster_time_s):
                found.written[key] = value
    return found


def _value_to_restore_baseline(clean: bytes, now: bytes | None) -> bytes | None:
    """Return the value that resets an object to the baseline, or None if it is unchanged or its owner recreates it."""
    before = _decode_object(clean)
    if not before:  # an encrypted value is restored byte for byte
        return clean if clean != now else None
    if _is_derived(before):
        return None
    if now is None:
        if _owner_uids(before):
            return None
        return encode_stored(before | {"metadata": before["metadata"] | {"uid": str(uuid.uuid4())}})
    after = _decode_object(now)
    if before.get("kind") == "Deployment" and addon_of(before) and addon_of(after):  # its replicas follow the nodes
        before["spec"]["replicas"] = after["spec"]["replicas"]
    is_replaced_pod = before.get("kind") == "Pod" and _owner_uids(after) and _object_uid(after) != _object_uid(before)
    if is_replaced_pod or _desired_state(before) == _desired_state(after):
        return None
    metadata = dict(before["metadata"])
    if "generation" in metadata:  # increment it, so that controllers notice the change
        metadata["generation"] = after["metadata"].get("generation", metadata["generation"]) + 1
    status = {"status": after["status"]} if "status" in after else {}
    return encode_stored(before | {"metadata": metadata} | status)


def _is_derived(content: dict[str, Any]) -> bool:
    """Return whether a built-in controller computes this object from others."""
    if content.get("kind") in ("ReplicaSet", "ControllerRevision"):
        return any(owner.get("apiVersion") == "apps/v1" for owner in content["metadata"].get("ownerReferences") or ())
    return not ENDPOINT_CONTROLLER_LABELS.isdisjoint((content["metadata"].get("labels") or {}).items())


def _can_have_expired(value: bytes, time_s: float) -> bool:
    """Return whether an object is a Job whose TTL can have ended. An unfinished one can finish at any moment."""
    content = _decode_object(value)
    job = content["spec"] if content.get("apiVersion") == "batch/v1" else {}
    if "ttlSecondsAfterFinished" not in job or job.get("suspend"):
        return False
    finished = content.get("status", {}).get("completionTime") or content["metadata"]["creationTimestamp"]
    return bool(parse_time(finished) + job["ttlSecondsAfterFinished"] <= time_s)


def _is_terminating(value: bytes, objects: Objects) -> bool:
    """Return whether an object or its namespace is being deleted."""
    metadata = _decode_object(value).get("metadata", {})
    if metadata.get("deletionTimestamp"):
        return True
    namespace = objects.get(NAMESPACES_PREFIX + metadata.get("namespace", "").encode())
    return namespace is not None and _is_terminating(namespace.value, {})


def _desired_state(content: dict[str, Any]) -> dict[str, Any]:
    """Return an object's desired state, without status, managedFields, generation and revision."""
    metadata = {k: v for k, v in content["metadata"].items() if k not in ("managedFields", "generation")}
    metadata["annotations"] = {k: v for k, v in (metadata.get("annotations") or {}).items() if k != REVISION_ANNOTATION}
    return {**{key: value for key, value in content.items() if key != "status"}, "metadata": metadata}


def _decode_object(value: bytes) -> dict[str, Any]:
    try:
        found = json.loads(value)
    except ValueError:
        return {}
    return found if isinstance(found, dict) and "metadata" in found else {}


def _object_uid(content: dict[str, Any]) -> str:
    return str(content.get("metadata", {}).get("uid", ""))


@functools.lru_cache(maxsize=10_000)  # baseline objects are parsed repeatedly
def _uid_of_stored_value(value: bytes) -> str:
    return _object_uid(_decode_object(value))


def _owner_uids(content: dict[str, Any]) -> set[str]:
    return {owner["uid"] for owner in content.get("metadata", {}).get("ownerReferences") or ()}


class CleanState:
    """A saved baseline of the cluster's objects, which can be restored."""

    def __init__(
        self,
        client: Client,
        directory: Directory,
        data_dir: Path,
        *,
        resets_custom_objects: bool = False,
        inspector: Client | None = None,
    ) -> None:
        """`client` writes to the datastore. Without an `inspector`, it also asks the actors whether they are idle."""
        self._resets_custom_objects = resets_custom_objects
        members = {name: directory.work(name) for name in directory.of_role("state")}
        self._state = BusStateClient(client, members)
        self._caller = MethodCaller(inspector or client, directory)
        self._directory = directory
        self._data_dir = data_dir
        self._clean: Objects = {}
        self.has_paused_work = False  # whether a paused controller had work when the cluster was last found idle

    async def keep(self) -> None:
        """Save the current objects as the baseline, once the cluster has stopped creating objects."""
        deadline = time.monotonic() + RESET_TIMEOUT_S
        seen = await self.read_objects()
        while True:
            await asyncio.sleep(QUIET_PERIOD_S)
            now = await self.read_objects()
            obstacle = diff_from_baseline(seen, now).describe() or await self._why_not_idle(now)
            if not obstacle and not _has_default_objects_in_namespaces(now):
                obstacle = "a namespace lacks its ServiceAccount `default` or its ConfigMap `kube-root-ca.crt`"
            if not obstacle:
                self._clean = now
                return
            if time.monotonic() > deadline:
                raise ResetTimeoutError(f"the cluster did not become idle within {RESET_TIMEOUT_S:.0f} s: {obstacle}")
            seen = now

    async def keep_changes_since(self, before: Objects) -> None:
        """Apply to the baseline what has been written or deleted since `read_objects` returned `before`."""
        now = await self.read_objects()
        remaining = {key: kv for key, kv in self._clean.items() if key in now or key not in before}
        self._clean = remaining | {key: kv for key, kv in now.items() if before.get(key) != kv}

    async def restore(self) -> dict[bytes, int]:
        """Restore the baseline, wait until the cluster is idle, and return the revisions of its workloads and Pods.

        Raises ResetTimeoutError or BusError.
        """
        deadline = time.monotonic() + RESET_TIMEOUT_S
        was_settled, pods = False, set[str]()
        revision, now, diff, pause_s = 0, self._clean, BaselineDiff(), 0.0  # most resets need no pause
        backoff = ExponentialBackoff(*POLL_INTERVAL_RANGE_S)
        while True:
            if (latest := (await self._state.revision()).revision) != revision:
                revision, now = latest, await self.read_objects()
                time_s = time.time() + read_offset_s(self._data_dir)
                diff = diff_from_baseline(
                    self._clean, now, resets_custom_objects=self._resets_custom_objects, cluster_time_s=time_s
                )
            if not diff and was_settled:
                return {key: kv.mod_revision for key, kv in now.items() if key.startswith(WORKLOAD_PREFIXES)}
            for txn in diff.txns():
                await self._state.txn(txn)
            self._clean = self._clean | {
                key: msgspec.structs.replace(self._clean[key], value=value) for key, value in diff.written.items()
            }
            pods |= diff.pods
            kill_pod_processes(self._data_dir, pods)
            obstacle = diff.describe() or await self._why_not_idle(now)
            was_settled = not obstacle
            if obstacle and time.monotonic() > deadline:
                raise ResetTimeoutError(f"cluster reset timed out after {RESET_TIMEOUT_S:.0f} s: {obstacle}")
            if not was_settled:
                await asyncio.sleep(pause_s)
                pause_s = backoff.step()

    async def read_objects(self) -> Objects:
        reply = await self._state.range(Range(*OBJECT_KEY_RANGE))
        return {kv.key: kv for kv in reply.result.kvs}

    async def _why_not_idle(self, now: Objects) -> str:
        """Return "" if the controllers are synced and idle, and the kubelets run only the Pods that exist.

        Kubelets may still have records of terminated Pods.
        """
        name = ""
        try:
            managers, kubelets = [], []
            for name in self._directory.of_role("controller-manager"):
                managers.append(await self._inspect_actor(name))
            if managers and not any(each.get("leader") and _is_controller_manager_idle(each, now) for each in managers):
                return "the controller manager has no leader, or is still working"
            controllers = (each for manager in managers for each in manager.get("controllers", {}).values())
            self.has_paused_work = any(each.get("paused") and each.get("waiting") for each in controllers)
            for name in self._directory.of_role("kubelet"):
                kubelets.append(await self._inspect_actor(name))
        except BusError as error:
            return f"{name} does not respond, and may be paused or restarting ({error.code})"
        bound = sum(1 for key, kv in now.items() if key.startswith(PODS_PREFIX) and _has_pod_worker(kv.value))
        running = sum(kubelet.get("pods", 0) - kubelet.get("ended", 0) for kubelet in kubelets)
        return "" if running == bound else f"the kubelets run {running} Pods instead of {bound}"

    async def _inspect_actor(self, name: str) -> dict[str, Any]:
        response = await self._caller.call(name, "control.inspect", {}, timeout_s=INSPECT_TIMEOUT_S)
        return dict(response["state"])


def _has_pod_worker(pod: bytes) -> bool:
    """Return whether a kubelet runs a stored Pod. It only reports those of actors."""
    return b'"nodeName":"' in pod and not (ACTOR_ANNOTATION.encode() in pod and is_actor_pod(_decode_object(pod)))


def _is_controller_manager_idle(manager: dict[str, Any], now: Objects) -> bool:
    caches, controllers = manager.get("caches", {}), manager.get("controllers", {})
    keys = sorted(now)
    for resource in WORKLOAD_RESOURCES:
        plural, _, group = resource.partition(".")
        prefix = (f"/registry/{group}/{plural}" if group else f"/registry/{plural}").encode()
        if resource not in caches and controllers:  # its controller is disabled
            continue
        if caches.get(resource, 0) != bisect_left(keys, prefix + b"0") - bisect_left(keys, prefix + b"/"):
            return False
    return not any(
        each.get("working") or (each.get("waiting") and not each.get("paused")) for each in controllers.values()
    )


def _has_default_objects_in_namespaces(now: Objects) -> bool:
    """Return whether each active namespace has its default ServiceAccount and root CA ConfigMap."""
    namespaces = [kv for key, kv in now.items() if key.startswith(NAMESPACES_PREFIX)]
    names = [kv.key.removeprefix(NAMESPACES_PREFIX) for kv in namespaces if not _is_terminating(kv.value, now)]
    needed = (b"/registry/serviceaccounts/%s/default", b"/registry/configmaps/%s/kube-root-ca.crt")
    return bool(names) and all(each % name in now for name in names for each in needed)
