"""Deletes the user's Pods, and explains why Pods do not work."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import NamedTuple

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of
from kubus.api.objects.pods import is_ready
from kubus.api.selectors import parse_label_selector
from kubus.backoff import backoff_delay_s
from kubus.bus import BusError
from kubus.chaos.faults import ONLY_DELETED, RECOVERY_TIMEOUT_S, InvalidFaultsError, PodKillFault, PodSelection
from kubus.chaos.faults.facts import (
    NO_FACTS,
    StrikeFacts,
)
from kubus.chaos.faults.processes import NoEffectError
from kubus.diagnosis.model import subject_of
from kubus.diagnosis.reader import Diagnostician, list_workloads
from kubus.diagnosis.rules import diagnose, pod_labels, without_dependents

POLL_INTERVAL_S = 0.2
KILL_TIMEOUT_S = 30.0  # to find and delete a Pod, while another fault may affect the API server
FIRST_BACK_OFF_S, MAX_BACK_OFF_S = 10.0, 300.0  # the kubelet's delay before it restarts a container


class _Proof(NamedTuple):
    pods: list[str]
    evidence: str


class FaultProof(_Proof):
    """The Pods in which a fault has taken effect, as NAMESPACE/NAME, and what their kubelets have observed.

    These are the attributes `pods` and `evidence`.
    """

    # These are no fields, because callers unpack the pair.
    struck: Sequence[str] = ()  # the chosen Pods without their peers
    facts: StrikeFacts = NO_FACTS


class PodKiller:
    """Kills only Pods that have an owner, because nothing would replace any other Pod."""

    def __init__(self, api: ApiClient, limit_s: float = RECOVERY_TIMEOUT_S) -> None:
        self._api, self._limit_s = api, limit_s

    async def validate(self, namespace: str, selector: str) -> None:
        """Raise InvalidFaultsError if the selector is invalid or matches no Pod that a fault can kill."""
        try:
            pods = (await self._api.list("pods", namespace, label_selector=selector))["items"]
        except ApiError as error:
            raise InvalidFaultsError(f"cannot select the Pods {selector!r}: {error.message}") from None
        if not any(map(_can_kill, pods)):
            problem = f"no ready Pod with an owner matches {selector!r} in the namespace {namespace}"
            raise InvalidFaultsError(problem + await explain_selection(self._api, PodSelection((namespace,), selector)))

    async def kill(
        self,
        fault: PodKillFault,
        crash: Callable[[Sequence[Object]], Awaitable[FaultProof]],
        report_evidence: Callable[..., None],
    ) -> str:
        """Crash a Pod. Return why it was not replaced, or "". Raises NoEffectError."""
        try:
            async with asyncio.timeout(KILL_TIMEOUT_S):
                victim, before = await self._choose_pod(fault)
                proof = await crash([victim])
        except TimeoutError:
            raise NoEffectError(f"no ready Pod could be killed within {KILL_TIMEOUT_S:g} s") from None
        ending = ONLY_DELETED if proof.facts.was_only_deleted else "killed"
        report_evidence(f"Pod {key_of(victim)} was {ending}", facts=proof.facts)
        try:
            async with asyncio.timeout(self._limit_s):
                await self._wait_for_replacement(fault, before)
        except TimeoutError:
            causes = await explain_selection(self._api, PodSelection((fault.namespace,), fault.selector))
            return f"Pod {key_of(victim)} had no ready replacement after {self._limit_s:g} s{causes}"
        return ""

    async def _wait_for_replacement(self, fault: PodKillFault, before: set[str]) -> None:
        diagnostician = Diagnostician(self._api)
        while True:
            pods = [pod for pod in await self._list(fault) if pod["metadata"]["uid"] not in before]
            if await working_pods(diagnostician, pods):
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _choose_pod(self, fault: PodKillFault) -> tuple[Object, set[str]]:
        """Return the Pod to kill, and the UIDs of all matching Pods."""
        while True:
            pods = await self._list(fault)
            if candidates := sorted(filter(_can_kill, pods), key=key_of):
                return candidates[fault.index % len(candidates)], {pod["metadata"]["uid"] for pod in pods}
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _list(self, fault: PodKillFault) -> list[Object]:
        """Return the matching Pods, or none while the API server is unavailable."""
        try:
            return list((await self._api.list("pods", fault.namespace, label_selector=fault.selector))["items"])
        except ApiError, BusError:
            return []


async def delete_pod(api: ApiClient, pod: Object, grace_period_s: int) -> None:
    """Retry with the same UID, so that a lost response cannot cause the deletion of a second Pod."""
    metadata = pod["metadata"]
    while True:
        try:
            await api.delete(
                "pods", metadata["name"], metadata["namespace"], uid=metadata["uid"], grace_period_s=grace_period_s
            )
            return
        except ApiError as error:
            if error.reason in ("NotFound", "Conflict"):
                return
            if error.code < 500 and not error.retry_after_s:
                raise NoEffectError(error.message) from error
        except BusError:
            pass
        await asyncio.sleep(POLL_INTERVAL_S)


async def explain_selection(api: ApiClient, selection: PodSelection, workload: str = "") -> str:
    """Return the diagnoses of the workloads with the selected labels, or of one of them, as the end of a message."""
    labels = parse_label_selector(selection.labels)
    try:
        objects = [each for namespace in selection.namespaces for each in await list_workloads(api, namespace)]
        selected = without_dependents([each for each in objects if labels.matches(pod_labels(each))])
        named = [each for each in objects if subject_of(each) == workload]
        diagnoses = await Diagnostician(api).explain_problems(named or selected)
    except (ApiError, BusError) as error:
        return f"; the cause is unknown: {error.message}"
    if named and diagnoses and len(diagnoses[0].causes) > 1 and named[0]["kind"] != "Job":
        # The first line counts the workload's Pods, which the message has already done. That of a Job has its reason.
        return "\n" + str(diagnoses[0]).partition("\n")[2]
    return (": " if diagnoses else "") + "\n".join(map(str, diagnoses))


async def working_pods(diagnostician: Diagnostician, pods: Sequence[Object]) -> list[Object]:
    try:
        diagnoses = await diagnostician.evaluate(diagnose, [{"apiVersion": "v1", "kind": "Pod"} | pod for pod in pods])
    except ApiError, BusError:  # a fault may have struck the API server
        return []
    return [pod for pod, diagnosis in zip(pods, diagnoses, strict=True) if diagnosis.is_working]


def longest_back_off_s(pods: Iterable[Object]) -> float:
    """Return an upper bound for how long the kubelet can delay the next restart of a container of these Pods."""
    restarts = max(map(count_restarts, pods), default=0)
    return backoff_delay_s(restarts + 1, FIRST_BACK_OFF_S, MAX_BACK_OFF_S) if restarts else 0.0


def count_restarts(pod: Object) -> int:
    return sum(status.get("restartCount", 0) for status in pod["status"].get("containerStatuses") or ())


def has_owner(pod: Object) -> bool:
    return any(owner["kind"] != "Node" for owner in pod["metadata"].get("ownerReferences") or ())


def _can_kill(pod: Object) -> bool:
    return has_owner(pod) and is_ready(pod) and "deletionTimestamp" not in pod["metadata"]
