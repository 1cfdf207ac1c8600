"""Follows the Pods of the application under test, and finds its leader."""

import asyncio
from collections.abc import Callable
from typing import Any

from kubus.actors.kubelet.messages import SIMULATED_RUNTIME_NAME
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.api.objects.pods import pod_ips
from kubus.api.selectors import parse_label_selector
from kubus.bus import BusError
from kubus.chaos.checks.observations import RESTART_EVENT
from kubus.chaos.faults import InvalidFaultsError, PodSelection
from kubus.chaos.faults.pod_selection import list_pods, matching_pods, uid_of
from kubus.chaos.faults.pods import count_restarts, explain_selection
from kubus.chaos.faults.processes import NoEffectError, event_loop_time
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.chaos.workload.client import Job
from kubus.chaos.workload.definition import Member, Workload
from kubus.chaos.workload.forked import ClientEnvironment, call_forked
from kubus.chaos.workload.replies import CallError
from kubus.chaos.workload.session import PERMANENT_ERRORS

POLL_INTERVAL_S = 0.5
LIST_TIMEOUT_S = 5.0
LEADER_TIMEOUT_S = 60.0  # for an election, and for a former leader to step down

Leader = str | Callable[[Any], object]  # a label selector, or a function that says whether a member is the leader


class PodMembers:
    """Lists the running Pods of a selection, and records the restarts that it sees between two lists."""

    def __init__(self, api: ApiClient, selection: PodSelection, recorder: TimelineRecorder | None = None) -> None:
        self._api, self._selection, self._recorder = api, selection, recorder
        self._pods: list[Object] = []
        self._restarts: dict[str, int] = {}  # by UID

    async def __call__(self) -> list[Member]:
        """Return the members. While the API server is unavailable, they stay as they were."""
        try:
            async with asyncio.timeout(LIST_TIMEOUT_S):
                pods = await list_pods(self._api, [self._selection])
                self._pods = await matching_pods(self._api, self._selection, pods)
        except ApiError, BusError, TimeoutError:
            pass
        for pod in self._pods if self._restarts else ():
            name, before = pod["metadata"]["name"], self._restarts.get(uid_of(pod))
            if self._recorder is not None and before != count_restarts(pod):
                text = f"{name} {'has started' if before is None else 'has restarted'}"
                self._recorder.record_event(RESTART_EVENT, text, pods=(name,))
        self._restarts |= {uid_of(pod): count_restarts(pod) for pod in self._pods}
        return [_member_of(pod) for pod in self._pods if pod_ips(pod)]


async def check_members(api: ApiClient, selection: PodSelection) -> None:
    """Raise InvalidFaultsError unless the selection has Pods, and they run programs. Raises ApiError or BusError."""
    if not (pods := await matching_pods(api, selection, await list_pods(api, [selection]))):
        causes = await explain_selection(api, selection)
        raise InvalidFaultsError(f"the workload has no members, because none of {selection} is running{causes}")
    for name in sorted({pod["spec"]["nodeName"] for pod in pods}):
        node = await api.get("nodes", name)
        if node["status"]["nodeInfo"]["containerRuntimeVersion"].startswith(SIMULATED_RUNTIME_NAME):
            raise InvalidFaultsError(f"a workload needs real containers, but the node {name} is simulated")


def _member_of(pod: Object) -> Member:
    metadata = pod["metadata"]
    return Member(metadata["name"], pod_ips(pod)[0], metadata["namespace"], metadata.get("labels") or {})


class LeaderFinder:
    def __init__(
        self,
        api: ApiClient,
        leader: Leader,
        workload: Workload | None,
        environment: ClientEnvironment,
        limit_s: float = LEADER_TIMEOUT_S,
    ) -> None:
        self._api, self._leader, self._environment = api, leader, environment
        self._workload, self._limit_s = workload, limit_s
        self._timeout_s = (workload or Workload).timeout_s

    async def find(self, selection: PodSelection) -> str:
        """Wait until exactly one of the Pods is the leader, and return it as NAMESPACE/NAME. Raises NoEffectError."""
        list_members, deadline_s = PodMembers(self._api, selection), event_loop_time() + self._limit_s
        while True:
            members = await list_members()
            answers = dict(zip(members, await asyncio.gather(*map(self._ask, members)), strict=True))
            if len(leaders := [member for member in members if answers[member] == "yes"]) == 1:
                return f"{leaders[0].namespace}/{leaders[0].name}"
            if event_loop_time() > deadline_s or any(each.startswith(PERMANENT_ERRORS) for each in answers.values()):
                listed = "; ".join(f"{member.name}: {answer}" for member, answer in answers.items())
                raise NoEffectError(f"expected exactly one Pod to be the leader ({listed or 'none runs'})")
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _ask(self, member: Member) -> str:
        """Return "yes", "no" or an error."""
        if isinstance(leader := self._leader, str):
            return "yes" if parse_label_selector(leader).matches(dict(member.labels)) else "no"
        try:
            is_leader = await call_forked(
                Job("leader", self._workload, member, is_leader=leader), self._environment, self._timeout_s
            )
        except CallError as error:
            return str(error)
        return "yes" if is_leader else "no"
