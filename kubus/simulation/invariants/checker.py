"""Passes each committed change to the checks of its resource."""

from collections.abc import Callable

from kubus.simulation.changes import Change
from kubus.simulation.invariants import allocations, lifecycle, pods, replicas, stateful_sets
from kubus.simulation.invariants.convergence import list_unconverged
from kubus.simulation.invariants.disruptions import DisruptionBudgets
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.jobs import JobAccounting, check_job_pod_creation
from kubus.simulation.invariants.rollouts import Rollouts

Check = Callable[[History, Record], None]

# Most changes are to these keys, and no check reads them.
_IGNORED_PREFIXES = ("/registry/events/", "/registry/coordination.k8s.io/leases/")


class Invariants:
    """The checks of one cluster, which must observe every change from the first revision.

    Some promises of Kubernetes hold only while no request times out and no leader changes. Set `is_calm` while no
    fault is in effect and the cluster has recovered from earlier ones, to check those too. Set
    `only_watches_lag` while delayed or expired watches have been the only faults since then. A component must still
    remember its own writes, so the checks for surplus Pods and overcommitting bindings stay on.
    """

    def __init__(self, *, is_calm: bool = False):
        self.is_calm = is_calm
        self.only_watches_lag = False
        self._history = History()
        budgets, jobs, rollouts = DisruptionBudgets(), JobAccounting(), Rollouts()
        self._checks: dict[str, tuple[Check, ...]] = {
            "pods": (
                pods.check_transition,
                pods.check_node_capacity,
                allocations.check_pod_ips,
                replicas.check_replica_set_pod,
                replicas.check_daemon_pod,
                stateful_sets.check_pod_creation,
                stateful_sets.check_pod_deletion,
                check_job_pod_creation,
                jobs.check_pod_release,
                budgets.check_eviction,
            ),
            "nodes": (allocations.check_pod_cidrs,),
            "services": (allocations.check_service_addresses,),
            "persistentvolumeclaims": (allocations.check_claim,),
            "persistentvolumes": (allocations.check_volume,),
            "namespaces": (lifecycle.check_namespace_removal,),
            "apps/replicasets": (rollouts.check_replica_set,),
            "batch/jobs": (jobs.check_status,),
            "policy/poddisruptionbudgets": (budgets.check_status,),
        }

    def observe(self, change: Change) -> None:
        """Record a change, whose objects must not be modified afterwards. Raises Violation."""
        if change.key.startswith(_IGNORED_PREFIXES):
            return
        history = self._history
        history.are_outcomes_known = self.is_calm or self.only_watches_lag
        record = history.record(change, self.is_calm)
        lifecycle.check_metadata(record)
        lifecycle.check_collection(history, record)
        lifecycle.check_propagation(history, record)
        for check in self._checks.get(record.resource, ()):
            check(history, record)

    def unconverged(self) -> list[str]:
        """Return one line for each difference between the stored objects and their specs."""
        return list_unconverged(self._history)
