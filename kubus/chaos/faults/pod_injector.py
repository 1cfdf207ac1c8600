"""Has the kubelets of the selected Pods hold a fault, on any machine, and collects their evidence.

A kubelet holds a fault on a lease, which this module renews. Nothing here has to run for the fault to end.
"""

import asyncio
import itertools
import uuid
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import (
    FAULT_LEASE_S,
    SANDBOX_STOPPED,
    EmulateNetwork,
    FaultStatus,
    HoldFaultRequest,
    KillContainers,
    LimitBandwidth,
    PacketEffect,
    PowerLoss,
    ReleaseFaultRequest,
    StopContainers,
)
from kubus.actors.kubelet.messages import NOT_FOUND, NOT_RUNNING
from kubus.api.addresses import bus_endpoints
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.api.errors import ApiError
from kubus.api.machine import joined_nodes
from kubus.api.meta import Object, key_of
from kubus.api.selectors import SelectorError
from kubus.bus import BusError, Client, Refused, RemoteError, Request, ipc_endpoint
from kubus.bus.address import with_server_name
from kubus.chaos.faults import (
    NODE_POWER_LOSS,
    ONLY_DELETED,
    CrashPods,
    DeletePods,
    Disrupt,
    InvalidFaultsError,
    PodFault,
    PodSelection,
    pods_on_nodes,
)
from kubus.chaos.faults.facts import (
    NO_FACTS,
    StrikeFacts,
    gather_facts,
)
from kubus.chaos.faults.hosts import resolve_hosts
from kubus.chaos.faults.pod_selection import (
    Assignment,
    Members,
    assign,
    list_objects,
    list_pods,
    matching_pods,
    service_backends,
    uid_of,
)
from kubus.chaos.faults.pods import FaultProof, delete_pod, explain_selection, longest_back_off_s
from kubus.chaos.faults.processes import NoEffectError, event_loop_time, running

PROOF_TIMEOUT_S = 30.0  # to find the Pods and to observe the effect, while another fault may affect their kubelets
PROOF_INTERVAL_S, RENEWAL_INTERVAL_S = 0.1, 1.0
LIST_TIMEOUT_S, RENEWAL_TIMEOUT_S = 2.0, 4.0  # with the interval, less than the lease
SLOW_REQUEST_TIMEOUT_S = 20.0  # for a check or a release, which waits for programs on the node
KUBELET_SEARCH_S = 10.0  # for a first answer; longer than a random pause of an actor
MAX_LISTED_PODS = 3


class PodInjector:
    def __init__(self, client: Client, api: ApiClient, kubelets: Mapping[str, str], run_dir: Path) -> None:
        self._client, self.api, self._kubelets, self._run_dir = client, api, dict(kubelets), run_dir
        self._configured_nodes = frozenset(kubelets)
        self._ended: dict[str, asyncio.Event] = {}  # by the names of the faults that have been due

    async def validate(self, faults: Sequence[PodFault]) -> None:
        """Raise InvalidFaultsError unless each fault can work in every Pod that it may choose. Raises BusError."""
        checked = set()
        for fault in faults:
            await resolve_hosts(self.api, fault)
            for selection in filter(None, (fault.pods, fault.peers)):
                for pod in await self._find_candidates(selection):
                    if not isinstance(fault.effect, DeletePods) and (uid_of(pod), fault.effect) not in checked:
                        checked.add((uid_of(pod), fault.effect))
                        await self._check_pod(fault, pod)
            if fault.effect == NODE_POWER_LOSS:
                await self._check_any_pod_has_disk(fault)

    async def _check_any_pod_has_disk(self, fault: PodFault) -> None:
        """Without a virtual disk, no write could be lost, and a pass would mean nothing."""
        refusals = []
        for pod in await self._find_candidates(fault.pods):
            try:
                return await self._check_pod(replace(fault, effect=PowerLoss()), pod)
            except InvalidFaultsError as refusal:
                refusals.append(refusal)
        raise refusals[0]

    async def _find_candidates(self, selection: PodSelection) -> list[Object]:
        try:
            pods = await matching_pods(self.api, selection, await list_pods(self.api, [selection]))
        except (ApiError, SelectorError) as error:
            raise InvalidFaultsError(f"cannot select {str(selection)!r}: {error}") from None
        if not Members(selection, pods, ()).pods:
            causes = await explain_selection(self.api, selection)
            raise InvalidFaultsError(f"{str(selection)!r} selects no running Pod{causes}")
        if missing := sorted(set(selection.names) - set(map(key_of, pods))):
            raise InvalidFaultsError(f"a fault names the Pod {missing[0]}, which is not running")
        return pods

    async def _check_pod(self, fault: PodFault, pod: Object) -> None:
        try:
            await self.request(pod, _hold_request("", fault, Assignment(pod), dry_run=True), SLOW_REQUEST_TIMEOUT_S)
        except (RemoteError, Refused) as error:
            if not is_temporary(error):
                raise InvalidFaultsError(f"{fault}: {_describe(pod, error)}") from None

    @asynccontextmanager
    async def holding(self, fault: PodFault) -> AsyncIterator[FaultProof]:
        """Inject a fault, enter the context when it is proved, and revert it on exit.

        Raises NoEffectError if it cannot be proved, and on exit if it did not hold throughout or cannot be reverted.
        """
        held = _HeldFault(self, fault)
        earlier = [self._ended[name] for name in fault.after if name in self._ended]
        ended = self._ended[fault.name] = asyncio.Event()
        try:
            for event in earlier:
                await event.wait()
            proof = await held.prove()
            async with running(held.keep_renewing()):
                yield proof
        finally:
            try:
                await held.release()
            finally:
                ended.set()
        if held.problems:
            raise NoEffectError(held.problems[0])
        # The kubelets' test packets prove the rules for any port, including a mistyped one.
        if isinstance(fault.effect, PacketEffect) and fault.effect.ports and not held.has_met_traffic:
            ports = " or ".join(map(str, fault.effect.ports))
            raise NoEffectError(f"the fault met no packet from or to port {ports}; check the port, and send it traffic")

    async def crash(self, pods: Sequence[Object], down_s: float = 0.0) -> FaultProof:
        """Kill the Pods' containers, and delete the Pods `down_s` later, before they can restart. Raises NoEffectError.

        A Pod whose kubelet takes no faults, such as the upstream one, is only deleted, and the evidence says so.
        """
        namespaces = tuple({pod["metadata"]["namespace"] for pod in pods})
        fault = PodFault(PodSelection(namespaces), StopContainers())
        answers = await asyncio.gather(*(self._takes_fault(fault, pod) for pod in pods))
        held = _HeldFault(self, fault)
        try:
            return await held.stop_and_delete(pods, list(itertools.compress(pods, answers)), down_s)
        finally:
            await held.release()

    async def _takes_fault(self, fault: PodFault, pod: Object) -> bool:
        """The kubelet of a configured node is one of Kubus, so it is waited for if it does not answer."""
        try:
            await self.request(pod, _hold_request("", fault, Assignment(pod), dry_run=True), KUBELET_SEARCH_S)
        except (RemoteError, Refused) as error:
            return is_temporary(error)
        except BusError:
            return pod["spec"]["nodeName"] in self._configured_nodes
        return True

    async def request(self, pod: Object, request: Request, timeout_s: float) -> Any:
        """Send a request to a Pod's kubelet. Raises BusError."""
        node = pod["spec"]["nodeName"]
        if node not in self._kubelets:
            self._kubelets[node] = await self._find_added_kubelet(node)
        return await self._client.request(self._kubelets[node], request, timeout_s=timeout_s)

    async def _find_added_kubelet(self, node: str) -> str:
        """Return the endpoint for a node that has joined from another machine, or else was added on this one."""
        name = f"kubelet@{node}"
        try:
            secret = await self.api.get("secrets", joined_nodes.PREFIX + node, joined_nodes.NAMESPACE)
        except ApiError as error:
            if error.code != 404:
                raise BusError(f"cannot look up the node {node}: {error.message}") from error
            return ipc_endpoint(self._run_dir, name, "work")
        joined = joined_nodes.node_from_secret(secret)
        endpoints = bus_endpoints(ClusterConfig(nodes={node: joined.config})) if joined and joined.config else {}
        if name not in endpoints:
            raise Refused(f"the node {node} has no kubelet of Kubus")
        return with_server_name(endpoints[name]["work"], name)


class _HeldFault:
    def __init__(self, injector: PodInjector, fault: PodFault) -> None:
        self._injector, self._api, self._fault, self._id = injector, injector.api, fault, uuid.uuid4().hex
        self._selections = [selection for selection in (fault.pods, fault.peers) if selection is not None]
        self._sides: list[Members] = []
        self._hosts: tuple[list[str], list[tuple[str, int]]] = [], []
        self._assignments: list[Assignment] = []
        self._statuses: dict[str, FaultStatus] = {}  # by UID
        self._waiting_for = "no running Pod is selected"
        self._applied: dict[str, Object] = {}  # the Pods whose kubelets may hold the fault, by UID
        self._stopped: set[str] = set()  # the UIDs of the Pods that were not running at their last renewal
        self.problems: list[str] = []
        self.has_met_traffic = False  # on its ports, in any Pod

    async def prove(self) -> FaultProof:
        if self._fault.pods.part == "leader" and not self._fault.pods.names:
            raise NoEffectError("the leader is unknown")
        began_s = event_loop_time()
        try:
            self._hosts = await resolve_hosts(self._api, self._fault)
        except InvalidFaultsError as error:
            raise NoEffectError(str(error)) from None
        while True:
            await self._refresh_assignments(PROOF_TIMEOUT_S)
            pods = [assignment.pod for assignment in self._assignments]
            if pods and self._fault.effect == NODE_POWER_LOSS and not self._fault.pods.all_namespaces:
                self._fault = replace(self._fault, pods=pods_on_nodes(pod["spec"]["nodeName"] for pod in pods))
                self._selections, self._sides, self._assignments = [self._fault.pods], [], []
                continue
            if pods and isinstance(self._fault.effect, CrashPods):
                return await self._injector.crash(pods)
            if pods and isinstance(self._fault.effect, DeletePods):
                await self._delete(pods, self._fault.effect.grace_period_s)
                return self._summarize(dict.fromkeys(map(key_of, pods), "deleted"))
            await self._renew()
            if self.problems:
                raise NoEffectError(self.problems[0])
            if proof := self._proof():
                return proof
            if event_loop_time() - began_s > PROOF_TIMEOUT_S + longest_back_off_s(pods):
                raise NoEffectError(f"no effect after {event_loop_time() - began_s:.0f} s: {self._waiting_for}")
            await asyncio.sleep(PROOF_INTERVAL_S)

    async def stop_and_delete(self, pods: Sequence[Object], stoppable: Sequence[Object], down_s: float) -> FaultProof:
        """Keep to these Pods: if the kill makes one of them fail, its replacement must not join the fault."""
        self._assignments, deadline_s = list(map(Assignment, stoppable)), event_loop_time() + PROOF_TIMEOUT_S

        async def renew_continually() -> None:
            while True:
                await self._renew()
                await asyncio.sleep(RENEWAL_INTERVAL_S)

        async with running(renew_continually()):
            while stoppable and self._proof() is None:
                if self.problems or event_loop_time() > deadline_s:
                    raise NoEffectError(next(iter(self.problems), f"no container was killed: {self._waiting_for}"))
                await asyncio.sleep(PROOF_INTERVAL_S)
            await asyncio.sleep(down_s if stoppable else 0)
            await self._delete(pods, 0)
        self._assignments = list(map(Assignment, pods))
        spared = {key_of(pod): ONLY_DELETED for pod in pods if pod not in stoppable}  # first, so that they are listed
        killed = dict.fromkeys(map(key_of, stoppable), "killed with SIGKILL, and deleted")
        return self._summarize(spared | killed, StrikeFacts(was_only_deleted=bool(spared)))

    async def keep_renewing(self) -> None:
        while not isinstance(self._fault.effect, KillContainers | DeletePods):
            await asyncio.sleep(RENEWAL_INTERVAL_S)
            await self._refresh_assignments(LIST_TIMEOUT_S)
            await self._renew()

    def _proof(self) -> FaultProof | None:
        """A Pod that only receives packets has no evidence if they are already dropped at their senders."""
        statuses = [(each, self._statuses.get(uid_of(each.pod), FaultStatus())) for each in self._assignments]
        for assignment, status in statuses:
            if not status.injection:
                return None
            if not status.evidence:
                self._waiting_for = f"nothing was observed in Pod {key_of(assignment.pod)}"
                if isinstance(self._fault.effect, EmulateNetwork) and self._fault.effect.loss_correlation:
                    self._waiting_for += "; netem's correlation can prevent every loss, so try it with 0"
                if assignment.destinations or not assignment.sources:
                    return None
        evidence = {key_of(each.pod): status.evidence for each, status in statuses if status.evidence}
        return self._summarize(evidence, gather_facts([status.facts for _, status in statuses])) if evidence else None

    def _summarize(self, evidence: Mapping[str, str], facts: StrikeFacts = NO_FACTS) -> FaultProof:
        listed = [f"{pod}: {text}" for pod, text in evidence.items()]
        more = [f"and {len(listed) - MAX_LISTED_PODS} more"] if len(listed) > MAX_LISTED_PODS else []
        proof = FaultProof([key_of(each.pod) for each in self._assignments], "; ".join(listed[:MAX_LISTED_PODS] + more))
        proof.struck = list(map(key_of, self._sides[0].pods)) if self._sides else proof.pods
        proof.facts = facts
        return proof

    async def _delete(self, pods: Sequence[Object], grace_period_s: int) -> None:
        try:
            async with asyncio.timeout(PROOF_TIMEOUT_S):
                await asyncio.gather(*(delete_pod(self._api, pod, grace_period_s) for pod in pods))
        except TimeoutError:
            raise NoEffectError(f"the Pods could not be deleted within {PROOF_TIMEOUT_S:g} s") from None

    async def _refresh_assignments(self, timeout_s: float) -> None:
        """Follow the Pods. While the API server is unavailable, the fault stays as it is."""
        needs_services = self._fault.peers and isinstance(self._fault.effect, EmulateNetwork | LimitBandwidth)
        try:
            async with asyncio.timeout(timeout_s):
                pods = await list_pods(self._api, self._selections)
                matching = [await matching_pods(self._api, selection, pods) for selection in self._selections]
                services = await list_objects(self._api, "services", self._selections) if needs_services else []
        except (ApiError, BusError, TimeoutError) as error:
            self._waiting_for = f"cannot list the Pods: {str(error) or 'timed out'}"
            return
        if not self._sides and all(matching):
            self._sides = [Members(self._fault.pods, matching[0], pods)]
            if self._fault.peers:
                self._sides.append(Members(self._fault.peers, matching[1], pods, opposite=self._sides[0].pods))
        if self._sides:
            for side, found in zip(self._sides, matching, strict=True):
                side.update(found, pods, opposite=self._sides[0].pods)
            own, peers = self._sides[0].pods, self._sides[1].pods if self._fault.peers else []
            if isinstance(self._fault.effect, PacketEffect):  # such Pods can only have started during the fault
                own, peers = ([pod for pod in side if not pod["spec"].get("hostNetwork")] for side in (own, peers))
            self._assignments = assign(self._fault, own, peers, *self._hosts, service_backends(services, pods))

    async def _renew(self) -> None:
        former = self._applied.keys() - {uid_of(assignment.pod) for assignment in self._assignments}
        await asyncio.gather(*map(self._renew_one, self._assignments), *map(self._release_former, former))

    async def _renew_one(self, assignment: Assignment) -> None:
        pod, uid = assignment.pod, uid_of(assignment.pod)
        self._applied[uid] = pod
        try:
            request = _hold_request(self._id, self._fault, assignment)
            status: FaultStatus = await self._injector.request(pod, request, RENEWAL_TIMEOUT_S)
        except BusError as error:
            self._waiting_for = _describe(pod, error)
            if not is_temporary(error):
                self._report(self._waiting_for)
            elif isinstance(error, RemoteError):
                self._stopped.add(uid)
                if error.detail == SANDBOX_STOPPED:  # the next sandbox joins the fault, as a replacement does
                    self._statuses.pop(uid, None)
            return
        self._stopped.discard(uid)
        self._record_status(pod, status)

    def _record_status(self, pod: Object, status: FaultStatus) -> None:
        if self._statuses.get(uid_of(pod), status).injection not in ("", status.injection):
            self._report(f"the fault was interrupted in Pod {key_of(pod)}, for example by a restart of its kubelet")
        self._statuses[uid_of(pod)] = status
        self.has_met_traffic |= status.facts.met_traffic

    def _report(self, problem: str) -> None:
        if problem not in self.problems:
            self.problems.append(problem)

    async def _release_former(self, uid: str) -> None:
        pod = self._applied.pop(uid)
        self._statuses.pop(uid, None)
        with suppress(BusError):  # the Pod is gone, or else the lease expires
            await self._injector.request(pod, ReleaseFaultRequest(self._id, uid), RENEWAL_TIMEOUT_S)

    async def release(self) -> None:
        """Return when the fault has ended in all Pods."""
        await asyncio.gather(*map(self._release_one, self._applied.values()))

    async def _release_one(self, pod: Object) -> None:
        expires_s = event_loop_time() + FAULT_LEASE_S
        try:
            request = ReleaseFaultRequest(self._id, uid_of(pod))
            status = await self._injector.request(pod, request, SLOW_REQUEST_TIMEOUT_S)
        except BusError as error:
            self._report(f"the end of the fault is not confirmed: {_describe(pod, error)}")
            if not isinstance(error, RemoteError | Refused):
                await asyncio.sleep(expires_s - event_loop_time())
        else:
            if uid_of(pod) not in self._stopped:
                self._record_status(pod, status)


def _hold_request(fault_id: str, fault: PodFault, assignment: Assignment, dry_run: bool = False) -> HoldFaultRequest:
    assert not isinstance(fault.effect, DeletePods | Disrupt)
    pod, destinations, sources, ports = assignment
    namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
    return HoldFaultRequest(fault_id, namespace, name, uid_of(pod), fault.effect, destinations, sources, ports, dry_run)


def is_temporary(error: BusError) -> bool:
    return error.kind in (NOT_FOUND, NOT_RUNNING) if isinstance(error, RemoteError) else not isinstance(error, Refused)


def _describe(pod: Object, error: BusError) -> str:
    advice = "; faults of Pods need a control-plane machine" if isinstance(error, Refused) else ""
    return f"Pod {key_of(pod)} on {pod['spec']['nodeName']}: {error.message}{advice}"
