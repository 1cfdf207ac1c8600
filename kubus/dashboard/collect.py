"""Keeps the dashboard's data up to date: the status of the actors, the traffic between them, and the Nodes and Pods.

If a data source does not respond, the dashboard keeps showing its last values. If the supervisor does not respond, the
cluster's row says why, and its `known_at` makes the page mark everything as last known.
"""

import asyncio
import itertools
import time
from collections import OrderedDict
from pathlib import Path
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.meta import key_of
from kubus.api.objects.pods import container_statuses, is_ready, phase
from kubus.bus import BusError, Client, Subscriber, ipc_endpoint
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE
from kubus.cluster.compose import ACTOR_CLASS_BY_ROLE
from kubus.cluster.named_clusters import address_cluster
from kubus.dashboard import pod_steps, rows
from kubus.dashboard.faults import update_fault_rows
from kubus.dashboard.partitions import NetworkPartitions
from kubus.dashboard.pod_steps import locate_function
from kubus.dashboard.rows import PodSummary
from kubus.dashboard.state import DashboardState, EventLog
from kubus.dashboard.traffic import TrafficMeter
from kubus.diagnosis.facts import Facts
from kubus.diagnosis.reader import Diagnostician, or_else
from kubus.diagnosis.rules import diagnose
from kubus.runtime.cluster_time import read_offset_s
from kubus.runtime.informer import Informer
from kubus.runtime.messages import Health, HealthRequest, Inspection, InspectRequest, Traffic, TrafficRequest
from kubus.runtime.own_methods import ListCustomMethodsReply, ListCustomMethodsRequest
from kubus.runtime.supervisor import messages
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.system.ownership import is_data_dir

STATUS_POLL_INTERVAL_S = 1.0
POLLS_PER_MEMORY_SAMPLE = 5  # measure memory on every fifth poll, because it takes milliseconds per process
MAX_POLLS_PER_MEMORY_SAMPLE = 80  # the interval doubles after a failed sample, which delays the status by TIMEOUT_S
TIMEOUT_S = 2.0
HTTPS_CLIENTS = "HTTPS clients"  # the caller to which an API server's HTTPS requests are attributed
DIAGNOSIS_INTERVAL_S, PODS_PER_DIAGNOSIS = 2.0, 10  # limits the load on the API server; further Pods take turns
MAX_TRACKED_PODS = 500  # number of Pods whose lifecycle is retained
MAX_STEPS_PER_POD = 100  # steps retained per Pod, which bounds a crash-looping Pod's history


class DashboardCollector:
    def __init__(
        self,
        state: DashboardState,
        events: EventLog,
        partitions: NetworkPartitions,
        client: Client,
        api: ApiClient,
        run_dir: Path,
        data_dir: Path,
    ) -> None:
        self._state = state
        self._events = events
        self._partitions = partitions
        self._client = client
        self._nodes = Informer(api.source("nodes"), name="nodes")
        self._pods = Informer(api.source("pods", shape=PodSummary), name="pods")
        self._run_dir = run_dir
        self._data_dir = data_dir
        self._known_at, self._time_offset_s = time.time(), 0.0  # as of the supervisor's last response
        self._actors: set[str] = set()
        self._memory_mb: dict[str, float] = {}
        self._meters: dict[str, TrafficMeter] = {}
        self._descriptions: dict[str, str] = {}
        self._problems: dict[str, str] = {}  # of custom actors, such as requests that RBAC denies
        self._unresponsive: dict[str, int] = {}  # the process IDs of the actors whose last poll failed
        self._lifecycles: OrderedDict[str, list[dict[str, Any]]] = OrderedDict()
        self._api = api
        self._suspects: OrderedDict[str, str] = OrderedDict()  # the health of the Pods that are unready or restarted
        self._pod_faults: dict[str, dict[str, list[str]]] = {}  # by kubelet and Pod; only kubelets that hold one

    async def run(self) -> None:
        """Update the dashboard's data about actors, Nodes and Pods until canceled."""
        self._nodes.on_change(self._on_node_change)
        self._pods.on_change(self._on_pod_change)
        self._pods.add_index("node", lambda pod: [pod["spec"].get("nodeName", "")])
        async with asyncio.TaskGroup() as tasks:
            for informer in (self._nodes, self._pods):
                tasks.create_task(informer.run())
            tasks.create_task(self._watch_actor_lifecycle())
            tasks.create_task(self._poll_status_loop())
            tasks.create_task(self._diagnose_pods_loop())

    def has_actor(self, name: str) -> bool:
        return name in self._actors

    def pod_lifecycle(self, pod: str) -> list[dict[str, Any]]:
        """Return the lifecycle steps of a Pod that were observed since the dashboard started."""
        return self._lifecycles.get(pod, [])

    async def _diagnose_pods_loop(self) -> None:
        while True:
            await asyncio.sleep(DIAGNOSIS_INTERVAL_S)
            pods = [pod for key in itertools.islice(self._suspects, PODS_PER_DIAGNOSIS) if (pod := self._pods.get(key))]
            try:
                rule = or_else(_health_of, lambda *_: "")  # the list of problems shows the error
                healths = await Diagnostician(self._api).evaluate(rule, pods, explains=True)
            except BusError:  # the cards of the actors show the outage
                continue
            for key, health in zip(map(key_of, pods), healths, strict=True):
                if key in self._suspects:
                    self._suspects[key] = health
                    self._suspects.move_to_end(key)
                    self._update_pod_row(key, self._pods.get(key))

    async def _poll_status_loop(self) -> None:
        polls_per_sample, polls_until_sample = POLLS_PER_MEMORY_SAMPLE, 0
        while True:
            memory = polls_until_sample <= 0
            try:
                await self._poll_status(memory=memory)
            except BusError as error:
                if memory:  # only a poll without a sample shows whether the supervisor is at fault
                    polls_until_sample = polls_per_sample = min(2 * polls_per_sample, MAX_POLLS_PER_MEMORY_SAMPLE)
                    continue
                self._state.set_row("cluster", "", self._last_known_row(error))
            else:
                if memory:
                    polls_until_sample = polls_per_sample = POLLS_PER_MEMORY_SAMPLE
                polls_until_sample -= 1
            await asyncio.sleep(STATUS_POLL_INTERVAL_S)

    def _last_known_row(self, error: BusError) -> rows.Row:
        if lock_holder_pid(self._data_dir):
            fault = f"The supervisor is not responding: {error.message}"
        else:
            fault = "The cluster is stopped" if is_data_dir(self._data_dir) else "The cluster was deleted"
        return {"fault": fault, "known_at": self._known_at, "time_offset_s": self._time_offset_s}

    async def _poll_status(self, *, memory: bool) -> None:
        response: messages.Status = await self._client.request(
            self._socket_endpoint(messages.SUPERVISOR_NAME, "control"),
            messages.StatusRequest(memory),
            timeout_s=TIMEOUT_S,
        )
        for actor in response.actors:
            if memory:
                self._memory_mb[actor.name] = actor.pss_mb
            self._update_actor_row(actor)
        names = {actor.name for actor in response.actors}
        for gone in self._actors - names:
            self._state.set_row("actor", gone, None)
            self._state.set_row("traffic", gone, None)
            for by_actor in (self._memory_mb, self._meters, self._descriptions, self._problems, self._unresponsive):
                by_actor.pop(gone, None)
        if names != self._actors:
            self._partitions.update_rows()
        self._actors = names
        update_fault_rows(self._state, self._events, response)
        supervisor = {"pid": response.supervisor.pid, "problems": response.supervisor.problems}
        cluster = _cluster_row(response.supervisor.data_dir)
        self._known_at, self._time_offset_s = time.time(), cluster.get("time_offset_s", 0.0)
        self._state.set_row("cluster", "", cluster | {"supervisor": supervisor})
        serving = [each for each in response.actors if each.health == "serving" and each.role != NON_ACTOR_ROLE]
        for kubelet in self._pod_faults.keys() - {each.name for each in serving}:  # its faults end with it
            self._set_pod_faults(kubelet, {})
        await asyncio.gather(*(self._update_traffic_row(each) for each in serving if not each.is_paused))

    def _update_actor_row(self, actor: messages.ChildStatus) -> None:
        row = rows.actor_row(
            actor,
            self._memory_mb.get(actor.name, 0),
            responding=self._unresponsive.get(actor.name) != actor.pid,
            description=self._descriptions.get(actor.name, ""),
            problems=self._problems.get(actor.name, ""),
        )
        self._state.set_row("actor", actor.name, row | {"reason": address_cluster(actor.reason, self._data_dir)})

    async def _update_traffic_row(self, actor: messages.ChildStatus) -> None:
        meter = self._meters.get(actor.name)
        try:
            if meter is None or meter.pid != actor.pid:  # a new process counts from zero
                if actor.role not in ACTOR_CLASS_BY_ROLE:
                    self._descriptions[actor.name] = await self._read_description(actor.name)
                meter = self._meters[actor.name] = TrafficMeter(actor.pid)
            counts = await self._read_message_counts(actor)
            if actor.role == "kubelet":
                self._set_pod_faults(actor.name, (await self._inspect(actor.name)).get("pod_faults", {}))
            if actor.role not in ACTOR_CLASS_BY_ROLE:
                self._problems[actor.name] = await self._read_problems(actor.name)
        except BusError:
            self._unresponsive[actor.name] = actor.pid
        else:
            self._unresponsive.pop(actor.name, None)
            self._state.set_row("traffic", actor.name, meter.add_sample(time.monotonic(), counts) or None)
        self._update_actor_row(actor)

    async def _read_message_counts(self, actor: messages.ChildStatus) -> dict[str, dict[str, int]]:
        response: Traffic = await self._client.request(
            self._socket_endpoint(actor.name, "control"), TrafficRequest(), timeout_s=TIMEOUT_S
        )
        if actor.role == "apiserver" and (count := (await self._inspect(actor.name)).get("https_requests")):
            return {**response.peers, HTTPS_CLIENTS: {"HTTPS": count}}
        return response.peers

    async def _read_description(self, name: str) -> str:
        response: ListCustomMethodsReply = await self._client.request(
            self._socket_endpoint(name, "work"), ListCustomMethodsRequest(), timeout_s=TIMEOUT_S
        )
        return response.description

    async def _read_problems(self, name: str) -> str:
        response: Health = await self._client.request(
            self._socket_endpoint(name, "control"), HealthRequest(), timeout_s=TIMEOUT_S
        )
        return response.detail

    async def _inspect(self, name: str) -> dict[str, Any]:
        response: Inspection = await self._client.request(
            self._socket_endpoint(name, "control"), InspectRequest(), timeout_s=TIMEOUT_S
        )
        return response.state

    async def _watch_actor_lifecycle(self) -> None:
        subscriber = Subscriber([self._socket_endpoint(messages.SUPERVISOR_NAME, "events")], [messages.LIFECYCLE_TOPIC])
        try:
            async for hint in subscriber:
                if hint.body is not None:
                    detail = address_cluster(hint.body["detail"], self._data_dir)
                    self._events.add_event(hint.body["name"], hint.body["what"], detail)
        finally:
            subscriber.close()

    def _on_node_change(self, key: str, old: rows.Object | None, new: rows.Object | None) -> None:
        row = new and rows.node_row(new)
        self._state.set_row("node", key, row)
        if old is None or not row or rows.node_row(old)["ready"] == row["ready"]:
            return
        if row["ready"]:
            self._events.add_event(f"node {key}", "ready")
        else:
            self._events.add_event(f"node {key}", "not ready", f"{len(self._pods.by_index('node', key))} Pods affected")

    def _on_pod_change(self, key: str, old: rows.Object | None, new: rows.Object | None) -> None:
        if self._pods.has_synced:  # skip the Pods of the initial list
            self._record_lifecycle_steps(key, old, new)
        has_restarted = new and any(each.get("restartCount") for each in container_statuses(new))
        if new and phase(new) != "Succeeded" and (has_restarted or not is_ready(new)):
            self._suspects[key] = "failed" if self._suspects.get(key) == "failed" else ""  # until its next turn
        else:
            self._suspects.pop(key, None)
        self._update_pod_row(key, new)

    def _update_pod_row(self, key: str, pod: rows.Object | None) -> None:
        lifecycle = self._lifecycles.get(key)
        faults = ", ".join(kind for by_pod in self._pod_faults.values() for kind in by_pod.get(key, ()))
        row = rows.pod_row(pod, lifecycle[-1]["at"] if lifecycle else 0) if pod else None
        self._state.set_row("pod", key, row and row._replace(health=self._suspects.get(key, ""), faults=faults))

    def _set_pod_faults(self, kubelet: str, faults: dict[str, list[str]]) -> None:
        before = self._pod_faults.pop(kubelet, {})
        if faults:
            self._pod_faults[kubelet] = faults
        for key in sorted(before | faults):
            if before.get(key) != faults.get(key):
                self._events.add_event(
                    f"Pod {key}", "has a fault" if key in faults else "has no fault", ", ".join(faults.get(key, ()))
                )
                self._update_pod_row(key, self._pods.get(key))

    def _record_lifecycle_steps(self, key: str, old: rows.Object | None, new: rows.Object | None) -> None:
        if not (steps := pod_steps.lifecycle_steps(old, new)):
            return
        lifecycle = self._lifecycles.setdefault(key, [])
        self._lifecycles.move_to_end(key)
        for step in steps:
            row = {"at": time.time(), "what": step.what, "role": step.role, "place": locate_function(step.function)}
            lifecycle.append(row)
        del lifecycle[:-MAX_STEPS_PER_POD]
        while len(self._lifecycles) > MAX_TRACKED_PODS:
            self._lifecycles.popitem(last=False)

    def _socket_endpoint(self, name: str, socket: str) -> str:
        return ipc_endpoint(self._run_dir, name, socket)


def _health_of(summary: rows.Object, facts: Facts) -> str:
    """The informer keeps too few fields of a Pod for a diagnosis."""
    pod = facts.get("pods", summary["metadata"]["name"], summary["metadata"]["namespace"])
    return diagnose(pod, facts).health if pod else ""


def _cluster_row(data_dir: str) -> dict[str, Any]:
    try:
        return {"fault": "", "data_dir": data_dir, "time_offset_s": read_offset_s(Path(data_dir))}
    except (OSError, ValueError) as error:
        return {"fault": f"Cannot read the cluster's time: {error}", "data_dir": data_dir}
