"""Starts Kubus and the reference without kubelets, and follows the objects of all scenarios through watches.

A fixed pause cannot tell an idle controller from a starved one. Each `ControlPlane` therefore keeps changing a probe
ReplicaSet and counts a round whenever the controller manager has responded. Waits are measured in these rounds, so
they grow with the load on the machine.
"""

import asyncio
import contextlib
import itertools
import os
import re
import ssl
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from subprocess import PIPE, STDOUT
from typing import Any, NamedTuple

import aiohttp
import orjson

from kubus.harness import network
from tests.judges.conformance.access import MERGE, Api
from tests.judges.differential.reference import Reference, entered, feature_flags, feature_set, with_features
from tests.judges.differential.scenarios.steps import RESOURCES, Object, Resource
from tests.support import installed
from tests.support.cluster import Cluster
from tests.support.polling import until

SCENARIO_ID = re.compile(r"s\d{6}")
EVENTS = Resource("v1", "events")
PROBE = "probe"
PROBE_PERIOD_S = 0.2
RESPONSE_TIMEOUT_S = 120.0

# Nodes have no kubelet that renews a Lease, so the grace periods must outlast a run.
KUBUS_CONFIG = """
name: scenarios
apiserver: {port: 0}
network: {node_cidr_mask: 28}
nodes:
  m1:
    roles: [state, apiserver, scheduler, controller-manager]
controllers:
  node_monitor_period_s: 1
  node_monitor_grace_period_s: 86400
"""
REFERENCE_FLAGS = {
    "kube-scheduler": [],
    "kube-apiserver": ["--enable-priority-and-fairness=false"],
    "kube-controller-manager": [
        "--node-monitor-period=1s",
        "--node-monitor-grace-period=24h",
        "--node-startup-grace-period=24h",
        "--pvclaimbinder-sync-period=2s",  # only this sync offers a new volume to waiting claims
        "--concurrent-daemonset-syncs=8",
        "--allocate-node-cidrs",
        "--cluster-cidr=10.244.0.0/16",
        "--node-cidr-mask-size=28",
        # The TTL controller annotates Nodes according to the number of Nodes in all scenarios.
        "--controllers=*,-ttl-controller",
    ],
}


class Endpoint(NamedTuple):
    name: str
    url: str
    tls: ssl.SSLContext | bool
    headers: dict[str, str]
    kubeconfig: Path


@contextlib.contextmanager
def started(switch: str = "") -> Iterator[tuple[Endpoint, Endpoint]]:
    """Start Kubus and the reference. As root, they and the calling thread use a new network namespace."""
    with contextlib.ExitStack() as stack:
        if os.geteuid() == 0:
            namespace = network.plain(f"kubus-test-{os.getpid()}-scenarios")
            stack.callback(namespace.remove)
            stack.enter_context(entered(namespace.name))
        settings = feature_set(switch)
        flags = {program: [*own, *feature_flags(settings, program)] for program, own in REFERENCE_FLAGS.items()}
        reference = stack.enter_context(Reference(controllers=True, scheduler=True, flags=flags))
        cluster = Cluster(real=False, config=with_features(KUBUS_CONFIG, settings))
        stack.callback(cluster.forget)
        stack.callback(cluster.purge)
        cluster.up()
        api = Api(cluster)
        yield (
            Endpoint("kubus", "https://{}:{}".format(*api.address), api.tls, {}, cluster.data_dir / "kubeconfig"),
            Endpoint(
                "reference", reference.url, False, {"Authorization": f"Bearer {reference.token}"}, reference.kubeconfig
            ),
        )
        reference.check_running()


@dataclass
class View:
    """What the watches of one control plane have reported about one scenario."""

    id: str
    objects: dict[tuple[str, str], Object] = field(default_factory=dict)  # by kind and name
    seen: dict[tuple[str, str], Object] = field(default_factory=dict)  # with deleted objects, in order of creation
    events: dict[tuple[str, str, str], str] = field(default_factory=dict)  # (kind, type, reason) -> first message
    changed_s: float = 0.0
    changed_round: int = 0


class ControlPlane:
    """A client of one API server, with a `View` for each running scenario."""

    def __init__(self, name: str, session: aiohttp.ClientSession, kubeconfig: Path) -> None:
        self.name, self._kubeconfig = name, kubeconfig
        self._home = installed.temporary_directory()  # for kubectl's cache
        self.views: dict[str, View] = {}
        self.rounds = 0
        self.revisions = dict.fromkeys(RESOURCES, 0)  # the last resourceVersion that each watch has reported
        self.session = session
        self._probed = 0
        self._event_arrivals: dict[int, float] = {}  # for each second, when the last of its Events arrived

    async def request(self, method: str, path: str, body: Any = None) -> tuple[int, Object]:
        """Return the status code and body of a response. Overload and timeouts in the server are retried."""
        headers = {"Content-Type": MERGE if method == "PATCH" else "application/json"}
        data = None if body is None else orjson.dumps(body)
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            while True:
                async with self.session.request(method, path, data=data, headers=headers) as response:
                    content = await response.read()
                is_status = content.startswith(b"{")
                is_throttled = response.status == 429 and b"disruption budget" not in content
                if not is_throttled and response.status not in (503, 504):
                    return response.status, orjson.loads(content) if is_status else {"message": content.decode()}
                await asyncio.sleep(PROBE_PERIOD_S)

    async def kubectl(self, *words: str) -> tuple[int, str]:
        """Return the exit status and the output."""
        environment = {"PATH": installed.search_path(), "KUBECONFIG": str(self._kubeconfig), "HOME": str(self._home)}
        process = await asyncio.create_subprocess_exec("kubectl", *words, stdout=PIPE, stderr=STDOUT, env=environment)
        output, _ = await process.communicate()
        return await process.wait(), output.decode()

    async def require(self, method: str, path: str, body: Any = None, tolerated: tuple[int, ...] = ()) -> Object:
        code, response = await self.request(method, path, body)
        assert code < 300 or code in tolerated, f"{self.name}: {method} {path}: {code} {response.get('message')}"
        return response

    async def until(self, condition: Callable[[], Any]) -> None:
        """Wait for a condition on what the watches have reported. Raises TimeoutError."""
        await until(condition, limit_s=RESPONSE_TIMEOUT_S, interval_s=PROBE_PERIOD_S / 4)

    def touch(self, view: View) -> None:
        view.changed_s, view.changed_round = time.monotonic(), self.rounds

    def is_quiet(self, view: View, seconds: float) -> bool:
        """Return whether nothing has changed for that long, both by the clock and in complete rounds."""
        rounds = self.rounds - view.changed_round - 1
        return time.monotonic() - view.changed_s >= seconds and rounds >= max(1.0, seconds / PROBE_PERIOD_S / 3)

    def has_sent_events(self, view: View, seconds: float) -> bool:
        """Return whether no Event from before the last change has arrived for that long, in any scenario."""
        now = time.monotonic()
        changed_at = time.time() - (now - view.changed_s)
        return all(now - arrived >= seconds for at, arrived in self._event_arrivals.items() if at <= changed_at + 1)

    async def watch(self, kind: str, resource: Resource) -> None:
        version = (await self.require("GET", f"{resource.path()}?limit=1"))["metadata"]["resourceVersion"]
        while True:
            query = {"watch": "true", "resourceVersion": version, "allowWatchBookmarks": "true"}
            async with self.session.get(resource.path(), params=query, raise_for_status=True) as response:
                async for line in response.content:
                    event = orjson.loads(line)
                    assert event["type"] != "ERROR", f"{self.name}: the watch of {resource.plural} failed: {event}"
                    version = event["object"]["metadata"]["resourceVersion"]
                    self.revisions[kind] = int(version)
                    if event["type"] != "BOOKMARK":
                        self._record(kind, event["object"], is_deleted=event["type"] == "DELETED")

    def _record(self, kind: str, obj: Object, *, is_deleted: bool) -> None:
        subject = obj["involvedObject"] if kind == "Event" else obj["metadata"]
        name = subject.get("name", "")
        if (kind, name) == ("ReplicaSet", PROBE):
            self._probed = obj.get("status", {}).get("observedGeneration", 0)
            return
        if kind == "Event" and (at := obj.get("lastTimestamp") or obj.get("eventTime")):
            self._event_arrivals[int(datetime.fromisoformat(at).timestamp())] = time.monotonic()
        scenario = SCENARIO_ID.match(subject.get("namespace") or name)
        view = self.views.get(scenario[0]) if scenario else None
        if view is None or name == "kube-root-ca.crt":
            return
        if kind == "Event":
            key = subject.get("kind", ""), obj.get("type", ""), obj.get("reason", "")
            view.events.setdefault(key, obj.get("message", ""))
            return
        old = view.objects.get((kind, name))
        if is_deleted:
            view.objects.pop((kind, name), None)
        else:
            view.objects[kind, name] = view.seen[kind, name] = obj
        if kind != "Pod" or is_deleted or old is None or _without_diagnosis(old) != _without_diagnosis(obj):
            self.touch(view)

    async def probe(self) -> None:
        """Count rounds until cancelled."""
        resource, labels = RESOURCES["ReplicaSet"], {"app": PROBE}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": PROBE, "image": PROBE}]}}
        spec = {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}
        await self.require("POST", resource.path("default"), {"metadata": {"name": PROBE}, "spec": spec}, (409,))
        for number in itertools.count(1):
            changed = await self.require(
                "PATCH", resource.path("default", PROBE), {"spec": {"minReadySeconds": number}}
            )
            await asyncio.sleep(PROBE_PERIOD_S * (1 + len(self.views) / 50))  # other scenarios use the time
            await self.until(lambda changed=changed: self._probed >= changed["metadata"]["generation"])
            self.rounds += 1

    async def wait_until_started(self) -> None:
        """Wait for the scheduler and for the garbage collector, which is the last controller to start."""
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "absent", "uid": "absent"}
        pod = {"metadata": {"name": PROBE}, "spec": {"containers": [{"name": PROBE, "image": PROBE}]}}
        path = RESOURCES["Pod"].path("default", PROBE)
        await self.create_service_account("default")
        await self.require("POST", RESOURCES["Pod"].path("default"), pod)
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            while not (await self.require("GET", path))["status"].get("conditions"):
                await asyncio.sleep(PROBE_PERIOD_S)
            await self.require("PATCH", path, {"metadata": {"ownerReferences": [owner]}})
            while (await self.request("GET", path))[0] != 404:
                await asyncio.sleep(PROBE_PERIOD_S)
        await self.require("DELETE", RESOURCES["StorageClass"].path(), tolerated=(404,))  # Kubus has a default class

    async def create_service_account(self, namespace: str) -> None:
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        await self.require("POST", path, {"metadata": {"name": "default"}}, (409,))


def _without_diagnosis(pod: Object) -> Object:
    """Remove the message about an unschedulable Pod, which changes with every Node of another scenario."""
    status = pod.get("status") or {}
    conditions = [
        one | {"message": ""} if one["type"] == "PodScheduled" else one for one in status.get("conditions") or ()
    ]
    metadata = pod["metadata"] | {"resourceVersion": "", "managedFields": []}
    return pod | {"metadata": metadata, "status": status | {"conditions": conditions}}


@contextlib.asynccontextmanager
async def connected(endpoints: tuple[Endpoint, Endpoint]) -> AsyncIterator[list[ControlPlane]]:
    """Yield Kubus and the reference once all their controllers run. A failed watch cancels the caller."""
    async with contextlib.AsyncExitStack() as stack:
        planes = []
        for name, url, tls, headers, kubeconfig in endpoints:
            connector = aiohttp.TCPConnector(ssl=tls, limit=0)
            session = aiohttp.ClientSession(url, connector=connector, headers=headers, timeout=aiohttp.ClientTimeout())
            planes.append(ControlPlane(name, await stack.enter_async_context(session), kubeconfig))
        served = {
            kind: resource
            for kind, resource in (RESOURCES | {"Event": EVENTS}).items()
            if (await planes[1].request("GET", f"{resource.path()}?limit=1"))[0] != 404  # not in every version
        }
        group = await stack.enter_async_context(asyncio.TaskGroup())
        for plane in planes:
            watches = [plane.watch(kind, resource) for kind, resource in served.items()]
            for job in [*watches, plane.probe()]:
                stack.callback(group.create_task(job).cancel)
        await asyncio.gather(*(plane.wait_until_started() for plane in planes))
        yield planes
