"""One seeded run: a new cluster gets about a thousand unexpected objects, and every fault is recorded.

A fault is an actor's exit, a Python exception in a log, a response with the status 500, a write of Kubus' own that has
a wrong type, or a stored object that Go could not decode. `python -m tests.simulated.fuzz.odd_objects.run FIRST LAST`
prints the distinct faults of a range of seeds.
"""

import asyncio
import contextlib
import re
import sys
import traceback
from collections import Counter
from collections.abc import Iterator
from random import Random
from typing import NamedTuple
from unittest import mock

import msgspec
import orjson

from kubus.actors.apiserver.resources.prepare import prepare_for_create, prepare_for_update
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.validation.validation import validate_object, validate_status
from kubus.actors.apiserver.serializer.decode import decode
from kubus.actors.dns.forwarder import UpstreamServers
from kubus.api.client.api_client import LIST_TIMEOUT_S
from kubus.api.client.client_servers import Servers
from kubus.api.config import NodeConfig
from kubus.api.errors import ApiError
from kubus.api.messages import ApiRequest
from kubus.bus import BusError
from kubus.cluster import compose
from kubus.simulation import setup
from kubus.simulation.cluster import InProcessCluster
from tests.judges.differential.api.cases import PROTOBUF, TABLE
from tests.simulated.fuzz.odd_objects import network_actors
from tests.simulated.fuzz.odd_objects.generator import Generator, Json, copy, material
from tests.simulated.fuzz.odd_objects.go_decoding import undecodable_fields

NAMESPACE = "differ"
JSON = "application/json"
WAVES, UPDATES_AT_ONCE, PAUSE_S = 6, 60, 2.0
RESTART_S = 25.0  # enough for a new leader to be elected
# So that new Pods are admitted, workloads are deleted after two waves, and restrictions after one.
RESTRICTING_KINDS = {"LimitRange", "ResourceQuota"}
WORKLOAD_KINDS = {"Pod", "Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job"}
STATUS_PARTS = ("status", "approval")
RESTARTED = ("apiserver@m1", "scheduler@m1", "controller-manager@m1", "kubelet@n1", "proxy@n1", "dns@n1")
WRITABLE_PARTS = ("status", "status", "status", "resize", "ephemeralcontainers", "approval", "finalize")
# Kubernetes has the status 500 for these too.
EXPECTED_INTERNAL_ERRORS = re.compile(
    r"failed calling webhook|more than one PodDisruptionBudget|the spec replicas field|range is full"
)


@contextlib.contextmanager
def cluster_with_network_actors(seed: int) -> Iterator[InProcessCluster]:
    """Start a cluster with the workers n1, which also has a proxy and a DNS server, and n2."""
    worker = NodeConfig(
        roles=["kubelet"], runtime="simulated", labels={"zone": "a", "disk": "ssd"}, capacity={"cpu": "4"}
    )
    config = setup.default_config(0, 1)
    config.nodes.update(n1=msgspec.structs.replace(worker, roles=["kubelet", "proxy", "dns"]), n2=worker)
    classes = {"proxy": f"{network_actors.__name__}:RenderingProxy", "dns": f"{network_actors.__name__}:QueryingDns"}
    with (
        mock.patch.object(setup, "SIMULATED_ROLES", (*setup.SIMULATED_ROLES, *classes)),
        mock.patch.dict(compose.ACTOR_CLASS_BY_ROLE, classes),
        mock.patch("kubus.actors.dns.actor.UpstreamServerProvider.__call__", return_value=UpstreamServers()),
        InProcessCluster(seed=seed, config=config) as cluster,
    ):
        yield cluster


class Call(NamedTuple):
    method: str
    path: str
    body: Json = None
    accept: str = JSON


def creation(obj: Json) -> Call:
    return Call("POST", path_of(obj), {name: part for name, part in obj.items() if name != "postTo"})


def deletion(obj: Json, **options: Json) -> Call:
    return Call("DELETE", f"{path_of(obj)}/{obj['metadata']['name']}", options)


def update(obj: Json, part: str = "") -> Call:
    return Call("PUT", f"{path_of(obj)}/{obj['metadata']['name']}/{part}".rstrip("/"), obj)


class Observer(list):
    """Sends requests and records faults. As the world's list of failures, it lets the cluster run on after one."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.cluster = cluster
        self.faults: dict[str, str] = {}  # the details of the first occurrence, by a summary
        self._checked_changes = len(cluster.feed.changes)
        self._servers = Servers(cluster.bus, cluster.directory.work_of_role("apiserver"))
        cluster.world.failures = self

    def append(self, failure: BaseException) -> None:
        self._record_exception("exit", "".join(traceback.format_exception(failure.__cause__ or failure)))

    def send(self, *calls: Call) -> list[Json]:
        """Send requests concurrently. Return the body of each successful JSON response, and None for the others."""

        async def send_all() -> list[Json]:
            return await asyncio.gather(*map(self._send, calls))

        return self.cluster.run(send_all())

    async def _send(self, call: Call) -> Json:
        body = b"" if call.body is None else orjson.dumps(call.body)
        request = ApiRequest(call.method, call.path, "", JSON if body else "", call.accept, body)
        try:
            reply = await self._servers.request(request, LIST_TIMEOUT_S, repeat=call.method == "GET")
        except BusError as error:
            self.faults.setdefault(f"no response: {error.code}", str(call))
            return None
        if reply.status == 500 and not EXPECTED_INTERNAL_ERRORS.search(text := repr(bytes(reply.body))):
            summary = re.sub(r"\d+", "N", text.partition("message")[2][:70])
            self.faults.setdefault(f"500: {summary}", f"{text}\n{call}")
        return orjson.loads(reply.body) if reply.status < 300 and call.accept == JSON else None

    def wait(self, seconds: float) -> None:
        """Let time pass, and then check the log and the objects that have been stored."""
        self.cluster.advance(seconds)
        log, changes = self.cluster.world.log, self.cluster.feed.changes
        for line in log:
            if "exception" in line.fields and line.event != "reconcile interrupted":
                self._record_exception(line.event, line.fields["exception"], str(line).partition(" exception=")[0])
            elif found := re.search(r"cannot unmarshal.* (into .*)|parsing time|quantities must match", str(line)):
                self.faults.setdefault(f"wrong type: {found[1] or found[0]}", str(line))
        log.clear()
        for change in changes[self._checked_changes :]:
            for problem in undecodable_fields(change.new) if change.new else ():
                self.faults.setdefault(f"undecodable: {problem}", str(change.new))
        self._checked_changes = len(changes)

    def read_everything(self) -> None:
        lists = [f"{_root(each.api_version)}/{each.plural}" for each in REGISTRY if "list" in each.verbs]
        for accept in (TABLE["Accept"], PROTOBUF):
            self.send(*(Call("GET", path, accept=accept) for path in lists))
        others = ("/metrics", "/apis", "/openapi/v3/apis/example.org/v1", "/api/v1/nodes/n1/proxy/stats/summary")
        self.send(*(Call("GET", path, accept="*/*") for path in others))

    def restart_actors(self) -> None:
        """A new process gets all objects at once, and from a list instead of a watch."""
        for actor in RESTARTED:
            self.cluster.kill(actor)

    def _record_exception(self, event: str, text: str, context: str = "") -> None:
        file, function = re.findall(r'File ".*?/((?:actors|api|runtime|tests)/.*)", line \d+, in (.*)', text)[-1]
        kind = re.findall(r"^[ |]*([\w.]+(?:Error|Exception|Iteration))\b", text, re.MULTILINE) or [""]
        self.faults.setdefault(f"{event}: {kind[-1]} in {file} {function}", f"{context}\n{text}")


def _root(api_version: str) -> str:
    return "/api/v1" if api_version == "v1" else f"/apis/{api_version}"


def path_of(obj: Json) -> str:
    """Return the path of an object's collection."""
    if "postTo" in obj:
        return f"/api/v1/namespaces/{NAMESPACE}/{obj['postTo']}"
    resource = REGISTRY.by_kind(obj["apiVersion"], obj["kind"])
    namespace = obj.get("metadata", {}).get("namespace", NAMESPACE)
    scope = f"/namespaces/{namespace}" if resource is None or resource.namespaced else ""
    return f"{_root(obj['apiVersion'])}{scope}/{resource.plural if resource else 'widgets'}"


def is_valid(obj: Json, stored: Json = None, part: str = "") -> bool:
    """Predict cheaply whether the API server accepts a write. It must see those that break the validation."""
    resource = REGISTRY.by_kind(obj["apiVersion"], obj["kind"])
    if resource is None or resource.is_virtual or part not in ("", "status"):
        return True
    try:
        decoded, _ = decode(resource, orjson.dumps(obj), JSON, "Ignore")
        if stored is None:
            decoded["metadata"] |= {"namespace": NAMESPACE} if resource.namespaced else {}
            prepare_for_create(resource, decoded, "uid", "2023-11-14T22:13:20Z")
            validate_object(resource, decoded)
        else:
            old = prepare_for_update(resource, decoded, copy(stored), part)
            (validate_status if part else validate_object)(resource, decoded, old)
    except Exception as error:
        return not isinstance(error, ApiError)
    return True


class Run:
    """`accepted` counts, by kind, the changed objects that the API server has accepted."""

    def __init__(self, cluster: InProcessCluster, seed: int) -> None:
        self.observer = Observer(cluster)
        self.accepted = Counter[str]()
        self._rng, self._objects = Random(seed), cluster.feed.objects
        self._initial_keys = set(self._objects)
        self._others = list(material().scene)
        self._generator = Generator(self._rng, self._others)

    def perform(self, waves: int = WAVES) -> None:
        """Create the scene. In each wave, then create further objects, and update and delete stored ones."""
        rng, observer, scene, seeds = self._rng, self.observer, material().scene, material().seeds
        for obj in material().fixtures:
            assert observer.send(creation(obj)) != [None]
        observer.wait(1)
        for obj in scene:  # in order, because admission needs some of them
            if rng.random() < 0.7 or not self._create([obj]):
                observer.send(creation(obj))
        observer.wait(PAUSE_S)
        pods = [obj for obj in (*scene, *seeds) if obj["kind"] == "Pod"]
        waiting = rng.sample(seeds, len(seeds)) * waves
        created: list[Json] = []
        for wave in range(waves):
            new = [*(waiting.pop() for _ in range(30)), *rng.sample(scene, 8), *rng.sample(pods, 8)]
            earlier, created = created, self._create([_renamed(obj, f"{wave}-{n}") for n, obj in enumerate(new)])
            for _ in range(3):
                observer.wait(PAUSE_S)
                self._update_and_delete()
            observer.send(*map(deletion, [obj for obj in earlier if obj["kind"] in WORKLOAD_KINDS]))
            observer.send(*map(deletion, [obj for obj in created if obj["kind"] in RESTRICTING_KINDS]))
        observer.wait(PAUSE_S)
        observer.read_everything()
        observer.restart_actors()
        observer.wait(RESTART_S)
        observer.send(Call("DELETE", f"/api/v1/namespaces/{NAMESPACE}"))
        observer.wait(PAUSE_S)

    def _changeable_keys(self) -> list[list[str]]:
        """Group the stored objects by kind. A kind is listed more often if more components read it."""
        groups: dict[str, list[str]] = {}
        for key, obj in sorted(self._objects.items()):
            is_quota_or_its_namespace = key.endswith((f"/{NAMESPACE}/bound", f"/namespaces/{NAMESPACE}"))
            is_initial_role = key in self._initial_keys and "rbac" in key
            if not is_quota_or_its_namespace and not is_initial_role:
                groups.setdefault(obj["kind"], []).append(key)
        self._others[:] = [self._objects[self._rng.choice(keys)] for keys in groups.values() for _ in keys[:5]]
        weights = {"Pod": 14, "Node": 6, "Service": 4, "Job": 4, "ResourceClaim": 3, "PersistentVolumeClaim": 3}
        weights |= dict.fromkeys(("Deployment", "ReplicaSet", "StatefulSet", "EndpointSlice", "PersistentVolume"), 3)
        return [keys for kind, keys in groups.items() for _ in range(weights.get(kind, 1))]

    def _create(self, seeds: list[Json]) -> list[Json]:
        """Create a changed copy of each seed, and return those that were accepted."""
        calls = [creation(obj) for seed in seeds if (obj := self._changed_but_valid(seed)) != seed]
        created = [obj for obj in self.observer.send(*calls) if obj and obj["kind"] != "Status"]
        self.accepted.update(obj["kind"] for obj in created)
        return created

    def _changed_but_valid(self, obj: Json) -> Json:
        for _ in range(self._rng.choice((3, 6, 12))):
            if is_valid(changed := self._generator.change(obj)):
                obj = changed
        return obj

    def _update_and_delete(self) -> None:
        rng, groups = self._rng, self._changeable_keys()
        keys = dict.fromkeys(rng.choice(rng.choice(groups)) for _ in range(UPDATES_AT_ONCE))
        deleted, *updated = (self._objects[key] for key in keys)
        policy = rng.choice(("Orphan", "Background", "Foreground"))
        grace_s = rng.choice([None, None, *material().values["int64"]])
        calls = [
            *map(self._random_update, updated),
            deletion(deleted, propagationPolicy=policy, gracePeriodSeconds=grace_s),
        ]
        for old, new in zip(updated, self.observer.send(*calls)[:-1], strict=True):
            if new and new["metadata"]["resourceVersion"] != old["metadata"]["resourceVersion"]:
                self.accepted[old["kind"]] += 1

    def _random_update(self, stored: Json) -> Call:
        rng, resource = self._rng, REGISTRY.by_kind(stored["apiVersion"], stored["kind"])
        part = rng.choice(["", "", *(each for each in WRITABLE_PARTS if resource and each in resource.subresources)])
        obj = stored | {"metadata": {key: value for key, value in stored["metadata"].items() if key != "managedFields"}}
        for _ in range(rng.choice((2, 3, 6))):
            if is_valid(changed := self._generator.change(obj, in_status=part in STATUS_PARTS), stored, part):
                obj = changed
        return update(obj, part)


def _renamed(seed: Json, suffix: str) -> Json:
    """Return a copy with a new name, unless the kind prescribes the name."""
    obj = copy(seed)
    if "postTo" not in obj and "." not in obj.get("metadata", {}).get("name", "."):
        obj["metadata"]["name"] += f"-{suffix}"
    return obj


def run_seed(seed: int) -> Run:
    with cluster_with_network_actors(seed) as cluster:
        run = Run(cluster, seed)
        run.perform()
        return run


def main(first: int, last: int) -> int:
    known, accepted = set[str](), 0
    for seed in range(first, last + 1):
        run = run_seed(seed)
        accepted += run.accepted.total()
        for summary, details in run.observer.faults.items():
            if summary not in known:
                print(f"== seed {seed}: {summary}\n{details}\n", flush=True)
        known.update(run.observer.faults)
    print(f"{accepted} objects were accepted, and caused {len(known)} distinct faults")
    return bool(known)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
