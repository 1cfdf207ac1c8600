"""The set of Pod workers on one node, driven by Pod watch events and container runtime changes.

An orphan is a Pod that exists on the node but not in the API, for example because it was deleted while the kubelet was
down. Orphans are terminated and removed only after both the Pod informer and the PLEG have synced.
"""

import asyncio
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment.files import UNKNOWN_POD
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
from kubus.actors.kubelet.pods.pod_workers.pod_worker import PodWorker
from kubus.actors.kubelet.runtime.runtime_specs import TEST_SANDBOX_UID
from kubus.api.client.shared_values import share
from kubus.api.meta import is_terminating
from kubus.api.objects.effective_resources import effective_requests, integer_amounts
from kubus.api.objects.pods import is_terminal
from kubus.runtime.tracing import UNTRACED

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodSpec

ORPHAN_CHECK_INTERVAL_S = 10.0  # interval between checks for orphans


class NodePods:
    def __init__(
        self, deps: WorkerDependencies, has_synced: Callable[[], bool], actor_pod_hashes: Callable[[], Collection[str]]
    ):
        """Start without Pod workers. `has_synced` returns whether the Pod informer has completed its initial list.

        `actor_pod_hashes` names the directories of the actors' mirror Pods, which have no workers but are not orphans.
        """
        self._deps = deps
        self._has_synced, self._actor_pod_hashes = has_synced, actor_pod_hashes
        self._workers: dict[str, PodWorker] = {}
        self._on_finished = self._on_worker_finished  # one bound method for all workers
        self._by_key: dict[str, str] = {}
        self._next: dict[str, Pod] = {}  # static and restored Pods by key, waiting for their predecessor's removal
        self._requests: dict[str, tuple[PodSpec, dict[str, int]]] = {}  # UID -> (spec, cached resource requests)

    def __len__(self) -> int:
        return len(self._workers)

    def find(self, key: str) -> PodWorker | None:
        """Return the worker of the current Pod with this namespace/name key."""
        return self._workers.get(self._by_key.get(key, ""))

    def active_pods(self) -> list[Pod]:
        """Return the Pods that are not in a terminal phase."""
        return [worker.pod for worker in self._workers.values() if not is_terminal(worker.pod)]

    def workers(self) -> list[PodWorker]:
        return list(self._workers.values())

    def admitted_pods(self) -> list[Pod]:
        """Return the admitted Pods that have not terminated, with their allocated resources."""
        return [
            worker.pod_with_allocated_resources
            for worker in self._workers.values()
            if worker.is_admitted and not worker.is_terminated
        ]

    def pods_that_reserve_resources(self) -> list[Pod]:
        """Return the admitted Pods that are still in the API.

        The scheduler gives away the resources of a Pod that was deleted by force at once, while its containers stop.
        """
        return [pod for pod in self.admitted_pods() if not self._workers[pods.uid(pod)].is_gone]

    def deleted_pods_awaiting_cleanup(self) -> list[Pod]:
        """Return the deleted Pods that have released their processes and IPs but are not yet cleaned up."""
        return [worker.pod for worker in self._workers.values() if worker.is_gone and worker.is_terminated]

    def resource_request(self, pod: Pod, resource: str) -> int:
        """Return a Pod's request for a resource. It is cached, because each admission adds up all Pods' requests."""
        uid, spec = pods.uid(pod), pod["spec"]
        known = self._requests.get(uid)
        if known is None or known[0] is not spec:
            known = self._requests[uid] = spec, share(effective_requests(spec, integer_amounts))
        return known[1].get(resource, 0)

    def pods_with_runtime_state(self) -> list[tuple[Pod, PodRuntime]]:
        """Return the API object and runtime state of each Pod that has not terminated."""
        runtime_state = self._deps.pleg.pod
        return [(worker.pod, runtime_state(uid)) for uid, worker in self._workers.items() if not worker.is_terminated]

    def pod_changed(self, key: str, old: Pod | None, new: Pod | None) -> None:
        """Handle a Pod watch event. A changed UID means that the old Pod was deleted and a new one created."""
        if old is not None and (new is None or pods.uid(old) != pods.uid(new)):
            self._handle_deletion(key, pods.uid(old))
        if new is None:
            self._next.pop(key, None)
            return
        if self._is_deletion_undone(new):
            self._handle_deletion(key, pods.uid(new))
        if (pods.is_static(new) or self._is_deletion_undone(new)) and self._is_being_removed(key):
            self._next[key] = new
            return
        self._next.pop(key, None)
        self._add_or_update(key, new)

    def _is_deletion_undone(self, pod: Pod) -> bool:
        """A restore can bring back a Pod that is being removed. The removal cannot stop, so the Pod starts anew."""
        worker = self._workers.get(pods.uid(pod))
        return worker is not None and (worker.is_gone or (is_terminating(worker.pod) and not is_terminating(pod)))

    def on_relisted(self) -> None:
        for worker in self.workers():
            if not worker.is_gone:
                worker.on_relisted()

    def _is_being_removed(self, key: str) -> bool:
        """Return whether a deleted Pod with this key is still being removed, and so may hold host ports or files."""
        return any(worker.is_gone and pods.key(worker.pod) == key for worker in self._workers.values())

    def _add_or_update(self, key: str, new: Pod) -> None:
        uid = pods.uid(new)
        self._by_key[key] = uid
        worker = self._workers.get(uid)
        if worker is not None:
            worker.update(new)
        else:
            self._add_worker(new).schedule_sync()

    def schedule_sync(self, uid: str) -> None:
        """Schedule a sync of a Pod whose state on the node changed. If the Pod is not in the API, clean it up."""
        worker = self._workers.get(uid)
        if worker is not None:
            worker.schedule_sync()
        elif self._can_detect_orphans():
            self._terminate_orphan(uid)

    def on_probe_result_changed(self, uid: str) -> None:
        """Notify a Pod's worker that a probe result has changed."""
        worker = self._workers.get(uid)
        if worker is not None:
            worker.on_probe_result_changed()

    def traced_step(self, uid: str, name: str) -> AbstractContextManager[None]:
        worker = self._workers.get(uid)
        return UNTRACED if worker is None else worker.traced_step(name)

    def on_referenced_objects_changed(self, uid: str) -> None:
        worker = self._workers.get(uid)
        if worker is not None:
            worker.on_referenced_objects_changed()

    def sync_all(self) -> None:
        """Sync all Pods immediately, and look for Pods that exist on the node but not in the API."""
        for worker in list(self._workers.values()):
            worker.retry_now()
        self._clean_up_orphans()

    def refresh_all(self) -> None:
        """Sync all Pods immediately, including their volumes, whose next refresh is scheduled by the wall clock."""
        for worker in list(self._workers.values()):
            worker.on_referenced_objects_changed()

    async def run_orphan_cleanup(self) -> None:
        """Periodically remove the Pods that exist in the container runtime or on disk but not in the API."""
        while True:
            await asyncio.sleep(ORPHAN_CHECK_INTERVAL_S)
            self._clean_up_orphans()

    def _clean_up_orphans(self) -> None:
        there = (*self._deps.pleg.uids(), *self._deps.driver.pods_with_cgroups())
        known = dict.fromkeys(there, UNKNOWN_POD) | self._deps.files.pods_on_disk()
        in_use = self._actor_pod_hashes()
        for uid, key in known.items():
            if uid not in self._workers and uid not in in_use and self._can_detect_orphans():
                self._terminate_orphan(uid, key)

    def _add_worker(self, pod: Pod) -> PodWorker:
        self._deps.journal.open(pods.uid(pod))
        worker = self._workers[pods.uid(pod)] = PodWorker(self._deps, pod, self._on_finished)
        return worker

    def _handle_deletion(self, key: str, uid: str) -> None:
        if self._by_key.get(key) == uid:
            del self._by_key[key]
        worker = self._workers.get(uid)
        if worker is None:
            return
        worker.mark_deleted()
        if worker.is_removed:
            self._remove_worker(uid)

    def _on_worker_finished(self, worker: PodWorker) -> None:
        """Remove a finished Pod worker if its Pod is gone from the API. Otherwise keep it, to prevent a restart."""
        if worker.is_gone:
            self._remove_worker(worker.uid)

    def _remove_worker(self, uid: str) -> None:
        worker = self._workers.pop(uid, None)
        self._requests.pop(uid, None)
        self._deps.journal.close(uid)
        key = pods.key(worker.pod) if worker is not None else ""
        if key in self._next and not self._is_being_removed(key):
            self._add_or_update(key, self._next.pop(key))

    def _can_detect_orphans(self) -> bool:
        return self._has_synced() and self._deps.pleg.synced.is_set()

    def _terminate_orphan(self, uid: str, key: tuple[str, str] = UNKNOWN_POD) -> None:
        if uid == TEST_SANDBOX_UID:  # `SandboxCheck` removes it
            return
        pod = placeholder_pod_for_orphan(uid, self._deps.pleg, key)
        self._deps.log.info("cleaning up an orphaned pod", uid=uid, pod=pods.key(pod))
        self._add_worker(pod).mark_deleted()


def placeholder_pod_for_orphan(uid: str, pleg: Pleg, key: tuple[str, str]) -> Pod:
    """Return a minimal Pod object for a Pod that is on the node but not in the API. `key` is the fallback name."""
    runtime = pleg.pod(uid)
    namespace, name = key
    if runtime.sandbox is not None:
        name, namespace = runtime.sandbox.sandbox.pod_name, runtime.sandbox.sandbox.pod_namespace
    elif runtime.containers:
        name, namespace = runtime.containers[0].container.pod_name, runtime.containers[0].container.pod_namespace
    return {"metadata": {"name": name, "namespace": namespace, "uid": uid}, "spec": {"containers": []}, "status": {}}
