"""Static Pods, which the kubelet runs from a manifest directory, even without an API server.

Each file holds one Pod. Changing the file replaces the Pod, and removing it terminates the Pod. The kubelet creates a
mirror Pod to make each static Pod visible in the API, and recreates it if it is deleted. See "Create static Pods" in
the Kubernetes documentation.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.config.manifest import MAX_MANIFEST_BYTES, InvalidManifestError, read_manifest
from kubus.actors.kubelet.resources import PODS
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import deep_copy, is_terminating, key_of, split_key
from kubus.api.objects.pods import MIRROR_ANNOTATION
from kubus.bus import BusError
from kubus.runtime.problems import set_problem
from kubus.runtime.retry_log import RetryLog
from kubus.runtime.user_files.files import UserFileError, find_files, read_bytes

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Node, Pod, PodSpec
    from kubus.api_types.meta_v1 import ObjectMeta

POLL_INTERVAL_S = 1.0  # the polling interval for the manifest directory
MIRRORED_METADATA: Final = ("uid", "resourceVersion", "generation")

PodChanged = Callable[[str, "Pod | None", "Pod | None"], None]


def build_mirror_pod(pod: Pod, node: Node | None) -> Pod:
    """Return the mirror Pod for a static Pod."""
    metadata = pod["metadata"]
    own: ObjectMeta = {"name": metadata["name"], "namespace": metadata["namespace"]}
    if metadata.get("labels"):
        own["labels"] = metadata["labels"]
    own["annotations"] = {**metadata["annotations"], MIRROR_ANNOTATION: pods.uid(pod)}
    if node is not None:
        own["ownerReferences"] = [
            {"apiVersion": "v1", "kind": "Node", "name": node["metadata"]["name"], "uid": node["metadata"]["uid"],
             "controller": True}
        ]  # fmt: skip
    spec: PodSpec = deep_copy(pod["spec"])
    if not spec.get("priority"):
        spec.pop("priority", None)
    return {"kind": "Pod", "apiVersion": "v1", "metadata": own, "spec": spec}


def with_mirror_uid_and_status(pod: Pod, mirror: Pod | None) -> Pod:
    """Return a static Pod with the identity and status of its mirror Pod, to which status updates are written."""
    if mirror is None:
        return pod
    metadata = pod["metadata"].copy()
    for field in MIRRORED_METADATA:
        if field in mirror["metadata"]:
            metadata[field] = mirror["metadata"][field]
    return {**pod, "metadata": metadata, "status": mirror.get("status") or {}}


class StaticPods:
    def __init__(
        self,
        directory: Path,
        node: str,
        api: ApiClient,
        mirrors: Callable[[], list[Pod] | None],
        node_object: Callable[[], Node | None],
        changed: PodChanged,
        log: FilteringBoundLogger,
    ):
        """Manage the static Pods in `directory`. `mirrors` returns their mirror Pods, or None before the first list."""
        self._directory, self._node, self._api = directory, node, api
        self._mirrors, self._node_object, self._changed, self._log = mirrors, node_object, changed, log
        self._pods: dict[str, Pod] = {}  # static Pods by key, not merged with their mirror Pods
        self._logged_errors: dict[str, str] = {}  # path -> last logged error
        self._logged_warnings: set[str] = set()  # of the last scan
        self._wake = asyncio.Event()

    async def run(self) -> None:
        """Poll the manifest directory and reconcile mirror Pods until cancelled."""
        retries = RetryLog(self._log, "could not sync a mirror pod")
        while True:
            self._scan_directory()
            try:
                await self._sync_mirrors()
            except (ApiError, BusError) as error:
                retries.record_failure(error)
            else:
                retries.record_success()
            self._wake.clear()
            try:
                async with asyncio.timeout(POLL_INTERVAL_S):
                    await self._wake.wait()
            except TimeoutError:
                continue

    def on_mirror_pod_changed(self, key: str, mirror: Pod | None) -> None:
        """Handle a watch event for a mirror Pod."""
        pod = self._pods.get(key)
        if (
            pod is not None
            and mirror is not None
            and pods.annotations_of(mirror).get(MIRROR_ANNOTATION) == pods.uid(pod)
        ):
            self._changed(key, pod, with_mirror_uid_and_status(pod, mirror))
        self._wake.set()

    def _scan_directory(self) -> None:
        found = self._read_manifests()
        for key, old in list(self._pods.items()):
            if key not in found:
                del self._pods[key]
                self._log.info("static pod manifest was removed", pod=key)
                self._changed(key, old, None)
        for key, pod in found.items():
            before = self._pods.get(key)
            if before is None or pods.uid(before) != pods.uid(pod):
                self._pods[key] = pod
                self._log.info("loaded a static pod manifest", pod=key)
                self._changed(key, before, with_mirror_uid_and_status(pod, self._find_mirror_pod(pod)))

    def _read_manifests(self) -> dict[str, Pod]:
        found: dict[str, Pod] = {}
        warnings: list[str] = []
        invalid: list[str] = []
        for path in self._find_manifests(warnings):
            try:
                pod = read_manifest(_read_manifest_file(path), str(path), self._node, warnings.append)
            except (OSError, InvalidManifestError) as error:
                self._log_once(path, str(error))
                invalid.append(f"{path.name}: {error}")
                continue
            self._logged_errors.pop(str(path), None)
            if found.setdefault(key_of(pod), pod) is not pod:
                warnings.append(f"{path}: skipped, because an earlier file defines the Pod {key_of(pod)}")
        for warning in sorted(set(warnings) - self._logged_warnings):
            self._log.warning("ignoring part of the static pod manifests", reason=warning)
        self._logged_warnings = set(warnings)
        set_problem("ignoring a static Pod manifest", *invalid)
        return found

    def _find_manifests(self, warnings: list[str]) -> list[Path]:
        try:
            return find_files(self._directory, warnings.append, recursive=False)
        except (FileNotFoundError, NotADirectoryError) as error:  # other errors must not terminate the Pods
            warnings.append(f"{self._directory}: {error.strerror}")
            return []

    def _log_once(self, path: Path, error: str) -> None:
        if self._logged_errors.get(str(path)) != error:
            self._logged_errors[str(path)] = error
            self._log.error("ignoring an invalid static pod manifest", path=str(path), error=error)

    # -- mirrors

    def _find_mirror_pod(self, pod: Pod) -> Pod | None:
        for mirror in self._mirrors() or ():
            if key_of(mirror) == key_of(pod) and pods.annotations_of(mirror).get(MIRROR_ANNOTATION) == pods.uid(pod):
                return mirror
        return None

    async def _sync_mirrors(self) -> None:
        """Create missing mirror Pods, and delete those that are outdated or marked for deletion."""
        there = self._mirrors()
        if there is None:
            return
        known = {key_of(mirror): mirror for mirror in there}
        for key, mirror in known.items():
            pod = self._pods.get(key)
            outdated = pod is None or pods.annotations_of(mirror)[MIRROR_ANNOTATION] != pods.uid(pod)
            if outdated or is_terminating(mirror):
                await self._delete_mirror_pod(mirror)
        for key, pod in list(self._pods.items()):
            if key not in known:
                await self._create_mirror_pod(pod)

    async def _create_mirror_pod(self, pod: Pod) -> None:
        namespace, _ = split_key(key_of(pod))
        try:
            await self._api.create(PODS, build_mirror_pod(pod, self._node_object()), namespace)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise

    async def _delete_mirror_pod(self, mirror: Pod) -> None:
        uid = mirror["metadata"]["uid"]
        try:
            await self._api.delete(PODS, pods.name(mirror), pods.namespace(mirror), uid=uid, grace_period_s=0)
        except ApiError as error:
            if error.reason not in ("NotFound", "Conflict"):
                raise


def _read_manifest_file(path: Path) -> bytes:
    try:
        return read_bytes(path, MAX_MANIFEST_BYTES)
    except UserFileError as error:
        raise InvalidManifestError(str(error)) from error
