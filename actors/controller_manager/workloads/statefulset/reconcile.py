"""Computes the next actions for a StatefulSet from its Pods, PersistentVolumeClaims and revisions.

With OrderedReady (the default), Pods are created from the lowest ordinal up, each after the previous one is available.
They are deleted one at a time from the highest ordinal down. With Parallel, all Pods are handled together. An ordinal
never has two Pods, because a terminating Pod keeps its name until the kubelet confirms that it has stopped.

A rolling update replaces the highest ordinals first, and makes at most maxUnavailable Pods unavailable. Ordinals
below the partition stay at the current revision.

`replicas` can be 2**31 - 1, so nothing here visits all desired ordinals.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, groupby, islice
from typing import TYPE_CHECKING, TypedDict

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    NAME_PLACEHOLDER,
    Action,
    Batch,
    Create,
    Delete,
    EmitEvent,
    Patch,
    RequeueAfter,
    Wait,
    as_blocker,
    uid_patch,
    update_status_if_changed,
)
from kubus.actors.controller_manager.objects.pods import seconds_until_next_available
from kubus.actors.controller_manager.workloads.deployment.strategy import resolve_int_or_percent
from kubus.actors.controller_manager.workloads.history import (
    ON_DELETE_WAIT,
    UpdateRevision,
    has_template,
    increment_collision_count,
    prune_revisions,
    template_of,
)
from kubus.actors.controller_manager.workloads.statefulset import claims
from kubus.actors.controller_manager.workloads.statefulset.claims import ClaimLookup
from kubus.actors.controller_manager.workloads.statefulset.identity import (
    missing_labels,
    new_pod,
    ordinal_of,
    ordinals,
    revision_of,
)
from kubus.actors.controller_manager.workloads.statefulset.status import (
    ON_DELETE,
    is_running_and_available,
    observed_status,
)
from kubus.api import features
from kubus.api.meta import is_terminating
from kubus.api.objects.pods import is_active, is_ready, is_terminal, phase
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import ControllerRevision, StatefulSet
    from kubus.api_types.core_v1 import Pod

STATEFUL_SETS = "statefulsets.apps"
PARALLEL = "Parallel"
# Writes after which a reconcile stops scaling up, scaling down or updating, as for a ReplicaSet. Their watch events
# trigger the next reconcile.
BURST_WRITES = 500


@dataclass(frozen=True, slots=True)
class ObservedState:
    """The cached state for a StatefulSet: its Pods (including terminating ones), revisions and PVCs."""

    pods: Sequence[Pod]
    revisions: Sequence[ControllerRevision]
    next: UpdateRevision
    claim_of: ClaimLookup


class _WriteEvents(TypedDict):
    done: EmitEvent
    failed: EmitEvent


def reconcile(stateful_set: StatefulSet, observed: ObservedState, now: float) -> list[Action]:
    """Return the actions that move the StatefulSet towards its desired Pods."""
    if observed.next.collides:
        return [increment_collision_count(STATEFUL_SETS, stateful_set)]
    update, status = observed.next.revision, stateful_set.get("status") or {}
    by_name = {found["metadata"]["name"]: found for found in observed.revisions}
    current = by_name.get(status.get("currentRevision") or "", update)
    if current is not update and not has_template(current):
        current = update
    names = current["metadata"]["name"], update["metadata"]["name"]
    actions = list(observed.next.actions)
    planner = _PodPlanner(stateful_set, observed, current, update, now)
    steps, replacements = ([], []) if is_terminating(stateful_set) else planner.plan()
    wanted = observed_status(stateful_set, observed.pods, *names, now, replaced=len(replacements))
    actions += update_status_if_changed(STATEFUL_SETS, stateful_set, wanted)
    actions += prune_revisions(stateful_set, observed.revisions, {*names, *map(revision_of, observed.pods)})
    # Pods come last. A rejected Pod must not block the rest, and currentReplicas can decide a new Pod's revision.
    actions += [*steps, *replacements, *planner.waits[:1]]
    wait_s = seconds_until_next_available(stateful_set, observed.pods, now)
    return actions if wait_s is None else [*actions, RequeueAfter(wait_s)]


class _PodPlanner:
    """The logic that decides which Pods of a StatefulSet to create and delete in one reconcile."""

    def __init__(
        self,
        stateful_set: StatefulSet,
        observed: ObservedState,
        current: ControllerRevision,
        update: ControllerRevision,
        now: float,
    ):
        self._set = stateful_set
        self._claim_of = observed.claim_of
        self._current, self._update = current, update
        self._now = now
        self.waits: list[Wait] = []  # filled by `plan`
        self._in_order = stateful_set["spec"].get("podManagementPolicy") != PARALLEL
        self._ordinals = ordinals(stateful_set)
        owned = {ordinal_of(stateful_set, pod["metadata"]["name"]): pod for pod in observed.pods}
        descending = sorted((ordinal for ordinal in owned if ordinal is not None), reverse=True)
        self._staying = {ordinal: owned[ordinal] for ordinal in descending if ordinal in self._ordinals}
        self._leaving = {ordinal: owned[ordinal] for ordinal in descending if ordinal not in self._ordinals}

    def plan(self) -> tuple[list[Action], list[Delete]]:
        """Return two lists: the actions that scale the StatefulSet, and the deletions for its rolling update.

        The update waits until nothing else is left to write. The status counts its deletions in advance, so a rejected
        write must not keep them from happening. A Pod beyond the burst may also still own its PVCs from an earlier
        scale-down, and deleting it would delete them.
        """
        return self._plan_in_order() if self._in_order else self._plan_in_parallel()

    def _plan_in_order(self) -> tuple[list[Action], list[Delete]]:
        steps: list[Action] = []
        for ordinal in self._ordinals:
            steps += self._ensure_pod(ordinal)
            if not self._is_healthy(self._staying.get(ordinal)) or len(steps) >= BURST_WRITES:
                self._note_wait_in_order(self._staying.get(ordinal))
                return steps, []
        if self._leaving:
            return steps + self._scale_down_in_order(), []
        return steps, [] if steps else self._delete_outdated_pods()

    def _note_wait_in_order(self, pod: Pod | None) -> None:
        if pod is None or not is_active(pod) or self._is_healthy(pod):
            return
        name, goal = pod["metadata"]["name"], "available" if is_ready(pod) else "ready"
        if self._is_outdated(pod):
            reason = f"{name} has an earlier revision, and is not updated until it is {goal} or you delete it"
        elif self._leaving or len(self._staying) < len(self._ordinals):
            reason = f"its podManagementPolicy OrderedReady adds or removes no Pod until {name} is {goal}"
        elif any(map(self._is_outdated, self._staying.values())):
            reason = f"it updates no further Pod until {name} is {goal}"
        else:
            return
        self.waits.append(Wait.of(self._set, reason))

    def _plan_in_parallel(self) -> tuple[list[Action], list[Delete]]:
        burst = _take_burst(self._ordinals, self._ensure_pod)
        steps: list[Action] = []
        # Groups of 1, 2, 4 and so on. A rejection, for example by a quota, keeps later groups from being tried.
        for _, group in groupby(burst, key=lambda ordinal: (ordinal - self._ordinals.start + 1).bit_length()):
            steps += _group_into_batches(burst[ordinal] for ordinal in group)
        steps += _group_into_batches(_take_burst(self._leaving, self._remove_pod).values())
        return steps, [] if steps else self._delete_outdated_pods()

    def _is_healthy(self, pod: Pod | None) -> bool:
        return pod is not None and not is_terminal(pod) and is_running_and_available(self._set, pod, self._now)

    def _ensure_pod(self, ordinal: int) -> Iterator[Action]:
        pod = self._staying.get(ordinal)
        if pod is None:
            if stale := claims.find_stale_claim(self._set, ordinal, self._claim_of):
                reason = f"it creates no Pod with the ordinal {ordinal} until the previous claim is gone"
                self.waits.append(Wait.of(self._set, reason, as_blocker("PersistentVolumeClaim", stale)))
            else:
                yield from claims.create_missing_claims(self._set, ordinal, self._claim_of)
                yield self._create_pod(ordinal)
            return
        if is_terminal(pod):
            if not is_terminating(pod):
                yield self._delete_pod(pod)
            return
        waits = self._in_order and not self._is_healthy(pod)
        if phase(pod) == "Pending":
            yield from claims.create_missing_claims(self._set, ordinal, self._claim_of)
            yield from claims.update_claim_owners(self._set, ordinal, pod, False, self._claim_of)
        elif not waits and (patches := claims.update_claim_owners(self._set, ordinal, pod, False, self._claim_of)):
            yield from patches[:-1]
            yield replace(patches[-1], **self._pod_events("update", pod["metadata"]["name"]))  # as in Kubernetes
        if not waits and (labels := missing_labels(pod, ordinal)):
            yield uid_patch("pods", pod, {"metadata": {"labels": labels}}, **self._pod_events("update"))

    def _update_surplus_claims(self, ordinal: int) -> list[Patch]:
        return claims.update_claim_owners(self._set, ordinal, self._leaving[ordinal], True, self._claim_of)

    def _remove_pod(self, ordinal: int) -> Iterator[Action]:
        yield from self._update_surplus_claims(ordinal)
        if not is_terminating(pod := self._leaving[ordinal]):
            yield self._delete_pod(pod)

    def _scale_down_in_order(self) -> list[Action]:
        """Delete the surplus Pod with the highest ordinal.

        An unavailable Pod waits until the other surplus Pods are available, because it may need them to shut down.
        """
        steps = list(chain.from_iterable(_take_burst(self._leaving, self._update_surplus_claims).values()))
        highest, *others = self._leaving.values()
        if not is_terminating(highest) and (self._is_healthy(highest) or all(map(self._is_healthy, others))):
            steps.append(self._delete_pod(highest))
        return steps

    def _delete_outdated_pods(self) -> list[Delete]:
        """Return deletions for Pods of old revisions, from the highest ordinal down to the partition."""
        strategy = self._set["spec"].get("updateStrategy") or {}
        if strategy.get("type") == ON_DELETE:
            if any(map(self._is_outdated, self._staying.values())):
                self.waits.append(Wait.of(self._set, ON_DELETE_WAIT))
            return []
        rolling = strategy.get("rollingUpdate") or {}
        updated_ordinals = self._ordinals[rolling.get("partition") or 0 :]
        # Earlier releases honoured the field without the gate, and stored objects keep it.
        if "maxUnavailable" in rolling or features.enabled("MaxUnavailableStatefulSet"):
            return self._replace_within_budget(updated_ordinals, rolling.get("maxUnavailable") or 1)
        for pod in map(self._staying.get, reversed(updated_ordinals)):
            if pod is not None and self._is_outdated(pod):
                return [self._delete_pod(pod)]
            if not self._is_healthy(pod):
                break
        return []

    def _replace_within_budget(self, updated_ordinals: range, max_unavailable: int | str) -> list[Delete]:
        """An unavailable Pod is always replaced, because waiting for it could block the rollback of a bad revision."""
        budget = resolve_int_or_percent(max_unavailable, replicas_of(self._set), round_up=False) or 1
        spare = budget - len(self._ordinals) + sum(map(self._is_healthy, self._staying.values()))
        outdated = [
            pod for ordinal, pod in self._staying.items() if ordinal in updated_ordinals and self._is_outdated(pod)
        ]
        replaced = [pod for pod in outdated if not self._is_healthy(pod)]
        replaced += islice(filter(self._is_healthy, outdated), max(spare, 0))
        return [self._delete_pod(pod) for pod in replaced[:BURST_WRITES]]

    def _is_outdated(self, pod: Pod) -> bool:
        return is_active(pod) and revision_of(pod) != self._update["metadata"]["name"]

    def _create_pod(self, ordinal: int) -> Create:
        revision = self._current if self._is_below_update_partition(ordinal) else self._update
        pod = new_pod(self._set, template_of(revision), revision["metadata"]["name"], ordinal)
        return Create("pods", pod, **self._pod_events("create"))

    def _is_below_update_partition(self, ordinal: int) -> bool:
        """Return whether a Pod is recreated from the old revision because the rolling update has not reached it."""
        strategy = self._set["spec"].get("updateStrategy") or {}
        partition = (strategy.get("rollingUpdate") or {}).get("partition")
        if partition is None:
            partition = (self._set.get("status") or {}).get("currentReplicas") or 0
        return strategy.get("type") != ON_DELETE and ordinal < self._ordinals.start + partition

    def _delete_pod(self, pod: Pod) -> Delete:
        return Delete.of("pods", pod, **self._pod_events("delete"))

    def _pod_events(self, verb: str, name: str = NAME_PLACEHOLDER) -> _WriteEvents:
        """Return the Events to record when a write to a StatefulSet's Pod succeeds or fails."""
        about = f"{verb} Pod {name} in StatefulSet {self._set['metadata']['name']}"
        failure = f"{about} failed error: {ERROR_PLACEHOLDER}"
        return {
            "done": EmitEvent(self._set, "Normal", f"Successful{verb.title()}", f"{about} successful"),
            "failed": EmitEvent(self._set, "Warning", f"Failed{verb.title()}", failure),
        }


def _take_burst(candidates: Iterable[int], steps_of: Callable[[int], Iterable[Action]]) -> dict[int, list[Action]]:
    """Return the steps of the first ordinals that have any, until there are BURST_WRITES. An ordinal is never split."""
    burst: dict[int, list[Action]] = {}
    writes = 0
    for ordinal in candidates:
        if steps := list(steps_of(ordinal)):
            burst[ordinal] = steps
            writes += len(steps)
            if writes >= BURST_WRITES:
                break
    return burst


def _group_into_batches(steps_by_ordinal: Iterable[list[Action]]) -> list[Action]:
    """Group a StatefulSet's writes into concurrent batches, so that PVCs are written before their Pods."""
    first: list[Create | Delete | Patch] = []
    rest: list[Create | Delete | Patch] = []
    for step in chain.from_iterable(steps_by_ordinal):
        if isinstance(step, Create | Delete | Patch):
            (first if step.resource == claims.CLAIMS else rest).append(step)
    return [Batch(tuple(writes)) for writes in (first, rest) if writes]
