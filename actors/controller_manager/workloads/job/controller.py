"""The control loops for Jobs and for Pods whose Job has been deleted."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import Action, ConfirmAbsent, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import (
    BY_CONTROLLER,
    OwnerResolver,
    index_by_controller,
    index_by_namespace,
    namespace_of,
    owned_and_orphaned,
    selector_matches,
    selector_predicate,
)
from kubus.actors.controller_manager.objects.ownership import claim_objects
from kubus.actors.controller_manager.workloads.job.completion import is_finished
from kubus.actors.controller_manager.workloads.job.job_pod import (
    has_tracking_finalizer,
    remove_tracking_finalizer,
    total_restarts,
)
from kubus.actors.controller_manager.workloads.job.reconcile import JOBS, is_managed_by_builtin_controller, reconcile
from kubus.actors.controller_manager.workloads.job.scaling import JobBackoffTracker
from kubus.api.meta import controller_of, is_terminating, key_of
from kubus.api.objects.pods import is_ready, is_terminal, phase
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job
    from kubus.api_types.core_v1 import Pod

POD_LAG_S = 1.0  # delay that batches changes of Pods into one reconcile, as in Kubernetes


class JobController(Controller):
    name = "job"
    max_retry_delay_s = 60.0  # as in Kubernetes
    throttles_slow_keys = True

    def register_watches(self) -> None:
        self.jobs = self.watch(ResourceName["Job"](JOBS), self._keys_affected_by_job)
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        index_by_namespace(self.caches, self.jobs)
        index_by_controller(self.caches, self.pods)
        self._owner_resolver: OwnerResolver[Job, Pod] = OwnerResolver(self.jobs, "batch", "Job", selector_matches)
        self._results: dict[str, JobBackoffTracker] = {}  # by Job UID

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        job = self.jobs.get(key)
        if job is None or not is_managed_by_builtin_controller(job):
            return []
        results = None if is_finished(job) else self._results.setdefault(job["metadata"]["uid"], JobBackoffTracker())
        candidates, was_rejected = owned_and_orphaned(self.pods, job), failure is not None
        pods = await self.decide(key, claim_objects, JOBS, job, "pods", candidates, selector_predicate(job))
        return pods.actions + await self.decide(
            key, reconcile, job, pods.owned, self.clock.wall(), was_rejected, results
        )

    def _keys_affected_by_job(self, key: str, old: Job | None, new: Job | None) -> Iterable[str]:
        if old is not None and (new is None or new["metadata"]["uid"] != old["metadata"]["uid"] or is_finished(new)):
            self._results.pop(old["metadata"]["uid"], None)
        return (key,)

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if not self._owner_resolver.may_affect_owners(old, new):
            return ()
        is_urgent = old is None or new is None or _relevant_fields(old) != _relevant_fields(new)
        # The quota of a Pod that has ended is released a moment later, so its replacement may need a second attempt.
        is_due_later = old is not None and (
            new is None or (is_ready(old), is_terminal(old)) != (is_ready(new), is_terminal(new))
        )
        owners = self._owner_resolver.affected_owner_keys(old, new) if is_urgent or is_due_later else set()
        # The garbage collector gets the time to finish a deletion, so that the loss of its Pods does not end a Job.
        urgent = {
            owner for owner in owners if is_urgent and not ((job := self.jobs.get(owner)) and is_terminating(job))
        }
        for owner in sorted(owners if is_due_later else owners - urgent):
            self.queue.add_after(owner, POD_LAG_S)
        return urgent


class JobOrphanController(Controller):
    """A controller that removes the tracking finalizer from Pods whose Job is gone, so that they can be deleted."""

    name = "job-orphan"

    def register_watches(self) -> None:
        self.jobs = self.watch(ResourceName["Job"](JOBS), self._keys_affected_by_job)
        self.pods = self.watch(
            ResourceName["Pod"]("pods"),
            lambda key, old, new: (key,) if new is not None and has_tracking_finalizer(new) else (),
        )
        index_by_controller(self.caches, self.pods)

    def object_of_key(self, key: str) -> Pod | None:
        return self.pods.get(key)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        pod = self.pods.get(key)
        if pod is None or not has_tracking_finalizer(pod):
            return []
        owner = controller_of(pod)
        if owner is None or owner["kind"] != "Job":
            return [remove_tracking_finalizer(pod)]
        job = self.jobs.get(f"{namespace_of(pod)}/{owner['name']}")
        if job is not None and job["metadata"]["uid"] == owner["uid"]:
            return []
        return [ConfirmAbsent(JOBS, namespace_of(pod), owner["name"], owner["uid"]), remove_tracking_finalizer(pod)]

    def _keys_affected_by_job(self, key: str, old: Job | None, new: Job | None) -> Iterable[str]:
        if old is None or (new is not None and new["metadata"]["uid"] == old["metadata"]["uid"]):
            return ()
        return [key_of(pod) for pod in self.pods.by_index(BY_CONTROLLER, old["metadata"]["uid"])]


def _relevant_fields(pod: Pod) -> tuple[Any, ...]:
    """Return the Pod fields that affect its Job. Most Pod updates change none of them."""
    metadata = pod["metadata"]
    owners, finalizers = metadata.get("ownerReferences"), metadata.get("finalizers")
    state = phase(pod) if is_terminal(pod) else "", total_restarts(pod), is_terminating(pod)
    return metadata["uid"], metadata.get("labels"), owners, finalizers, state
