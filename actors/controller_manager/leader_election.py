"""Coordinated leader election (KEP-4355), which chooses the holder of a Lease among its LeaseCandidates.

Before the controller changes a Lease, it pings the candidates, which answer by renewing. A candidate that does not
answer is left out until it renews. A Lease that is still valid is never taken from its holder: the controller only
sets `preferredHolder`, upon which the holder stops renewing. All state is in the objects.

The lowest emulation version wins, then the lowest binary version, and then the oldest candidate. The candidates with
the highest binary version choose the strategy. If they disagree, one gets a Warning Event and none is elected. For a
strategy other than `OldestEmulationVersion`, the user's own controller must set the holder.
"""

from collections.abc import Iterable, Sequence

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    Create,
    Delete,
    EmitEvent,
    Failure,
    RequeueAfter,
    conditional_patch,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import Object, is_terminating, rfc3339_micro
from kubus.api.objects.leases import CANDIDATES, OLDEST_EMULATION_VERSION
from kubus.cel.library.semantic_versions import precedence
from kubus.runtime import cluster_time

LEASES = "leases.coordination.k8s.io"
# These periods match Kubernetes, because client-go's candidates are tuned to them.
PING_TIMEOUT_S = 5.0  # also how long a renewal proves that a candidate is alive
FIRST_TERM_S = 5  # for the winner to notice its Lease, and to renew it with its own duration
CANDIDATE_LIFETIME_S = 30 * 60.0  # since the last renewal
IDLE_PING_S = CANDIDATE_LIFETIME_S / 2  # keeps a candidate that renews only on request
MAX_BATCH_WRITES = 100  # each write triggers another reconcile, which continues the work
TIMER_MARGIN_S = 0.01  # so that the deadline has passed when the timer fires


def reconcile(key: str, lease: Object | None, candidates: Sequence[Object], now_s: float) -> list[Action]:
    """Return the next step for the Lease `key`, and delete its expired candidates."""
    expired = [each for each in candidates if _candidate_expiry_s(each) <= now_s and not is_terminating(each)]
    deletions = tuple(
        Delete.of(CANDIDATES, each, resource_version=each["metadata"]["resourceVersion"])
        for each in expired[:MAX_BATCH_WRITES]
    )
    actions: list[Action] = [Batch(deletions, tolerant=True)] if deletions else []
    running = [each for each in candidates if now_s < min(_candidate_expiry_s(each), _answer_deadline_s(each))]
    deadlines = [*map(_candidate_expiry_s, candidates)]
    if running:
        step, wake_s = _election_step(key, lease, running, now_s)
        actions += step
        deadlines += [wake_s, _lease_expiry_s(_spec(lease)), *map(_answer_deadline_s, running)]
    if future := [each for each in deadlines if each > now_s]:
        actions.append(RequeueAfter(min(future) - now_s + TIMER_MARGIN_S, cluster_time.Pace.HEARTBEAT))
    return actions


def _election_step(
    key: str, lease: Object | None, candidates: Sequence[Object], now_s: float
) -> tuple[list[Action], float]:
    """Return the pings or else the result of the election, and when the next ping is due."""
    # The newest program chooses the strategy, because it knows all those of the older ones.
    newest = max(_version(each, "binaryVersion") for each in candidates)
    deciding = [each for each in candidates if _version(each, "binaryVersion") == newest]
    strategies = sorted({each["spec"]["strategy"] for each in deciding})
    is_disputed = len(strategies) > 1
    changes = {} if is_disputed else _lease_changes(_spec(lease), strategies[0], candidates, now_s)
    max_age_s = PING_TIMEOUT_S if changes or is_disputed else IDLE_PING_S
    answered = [each for each in candidates if not _is_pinged(each)]
    wake_s = min((_time_s(each, "renewTime") + max_age_s for each in answered), default=now_s)
    if stale := [each for each in answered if _time_s(each, "renewTime") + max_age_s <= now_s]:
        ping = {"spec": {"pingTime": rfc3339_micro(now_s)}}
        return [Batch(tuple(conditional_patch(CANDIDATES, each, ping) for each in stale[:MAX_BATCH_WRITES]))], wake_s
    if len(answered) < len(candidates):
        return [], wake_s
    if is_disputed:
        message = f"No leader is elected, because the newest candidates ask for the strategies {', '.join(strategies)}"
        return [EmitEvent(deciding[0], "Warning", "ConflictingStrategies", message)], wake_s
    if lease is not None:
        return [conditional_patch(LEASES, lease, {"spec": changes})] if changes else [], wake_s
    namespace, _, name = key.partition("/")
    created = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "spec": _new_term(now_s) | changes}
    return [Create(LEASES, {**created, "metadata": {"namespace": namespace, "name": name}})], wake_s


def _lease_changes(spec: Object, strategy: str, candidates: Sequence[Object], now_s: float) -> Object:
    """Return a merge patch for the spec of a Lease. Under another strategy, another controller chooses the holder."""
    wanted: Object = {"strategy": strategy}
    eligible = [each for each in candidates if _version(each, "emulationVersion")]
    if strategy == OLDEST_EMULATION_VERSION and eligible:
        winner, holder = min(eligible, key=_rank)["metadata"]["name"], spec.get("holderIdentity")
        if holder and now_s < _lease_expiry_s(spec):
            wanted["preferredHolder"] = None if winner == holder else winner
        else:
            wanted |= {**_new_term(now_s), "holderIdentity": winner, "preferredHolder": None, "acquireTime": None}
    return {name: value for name, value in wanted.items() if (spec.get(name) or None) != value}


def _spec(lease: Object | None) -> Object:
    return (lease or {}).get("spec") or {}


def _new_term(now_s: float) -> Object:
    return {"renewTime": rfc3339_micro(now_s), "leaseDurationSeconds": FIRST_TERM_S}


def _rank(candidate: Object) -> tuple:
    versions = _version(candidate, "emulationVersion"), _version(candidate, "binaryVersion")
    return *versions, candidate["metadata"]["creationTimestamp"], candidate["metadata"]["name"]


def _version(candidate: Object, field: str) -> tuple:
    """Return the sort key of a version, or () if the version is missing or has no defined order."""
    try:
        return precedence(candidate["spec"].get(field, ""))
    except ValueError:
        return ()


def _time_s(candidate: Object, field: str) -> float:
    return to_epoch_seconds(candidate["spec"].get(field))


def _is_pinged(candidate: Object) -> bool:
    return _time_s(candidate, "pingTime") > _time_s(candidate, "renewTime")


def _answer_deadline_s(candidate: Object) -> float:
    return _time_s(candidate, "pingTime") + PING_TIMEOUT_S if _is_pinged(candidate) else float("inf")


def _candidate_expiry_s(candidate: Object) -> float:
    renewed = candidate["spec"].get("renewTime") or candidate["metadata"]["creationTimestamp"]
    return to_epoch_seconds(renewed) + CANDIDATE_LIFETIME_S


def _lease_expiry_s(spec: Object) -> float:
    return to_epoch_seconds(spec.get("renewTime")) + int(spec.get("leaseDurationSeconds", 0))


def _lease_keys(*candidates: Object | None) -> list[str]:
    return [f"{each['metadata']['namespace']}/{each['spec']['leaseName']}" for each in candidates if each]


class LeaderElectionController(Controller):
    name = "leader-election"

    def register_watches(self) -> None:
        self.candidates = self.watch(CANDIDATES, lambda key, old, new: _lease_keys(old, new))
        self.caches.index(self.candidates, "lease", _lease_keys)
        self.leases = self.watch(LEASES, self._key_if_contested)

    def _key_if_contested(self, key: str, old: Object | None, new: Object | None) -> Iterable[str]:
        return [key] if self.candidates.count_by_index("lease", key) else []

    def object_of_key(self, key: str) -> Object | None:
        return next(iter(self.candidates.by_index("lease", key)), None)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        now_s = self.clock.wall() - cluster_time.of_process().offset_s  # candidates write real time
        return await self.decide(
            key, reconcile, key, self.leases.get(key), self.candidates.by_index("lease", key), now_s
        )
