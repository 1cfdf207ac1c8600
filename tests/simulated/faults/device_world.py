"""Simulates the real scheduler core and ResourceClaim binder on a store that loses, rejects and delays.

Each random step delivers a watch event, schedules a Pod, advances a write, ends a Pod or restarts the scheduler. After
each step, no device may be allocated to two claims, and a bound Pod that requests an extended resource must have
devices. Once the faults stop, every Pod must be scheduled.
"""

import asyncio
from collections.abc import Coroutine
from contextlib import suppress
from random import Random
from typing import Any

from kubus.actors.scheduler.binding import BindingError
from kubus.actors.scheduler.claims.device_binding import ResourceClaimBinder
from kubus.actors.scheduler.claims.extended_resources import extended_claim_status
from kubus.actors.scheduler.core import BindDecision, SchedulerCore
from kubus.api.errors import ApiError, conflict, not_found
from kubus.api.meta import key_of
from kubus.bus import Unavailable
from kubus.runtime.clock import ManualClock
from tests.actors.scheduler.devices.offers import a_slice, claim, device, device_class, request
from tests.actors.scheduler.objects import Object, node, pod

CLAIMS, PODS = "claims", "pods"
GPU = "example.com/gpu"
CALM_STEPS = 2000
DEVICES = (a_slice(device("a"), device("b"), pool="n1"), a_slice(device("c"), device("d"), pool="n2"))


class Store:
    """Versioned objects, with a change log for watches."""

    def __init__(self, random: Random) -> None:
        self.objects: dict[tuple[str, str], Object] = {}
        self.log: list[tuple[str, str, Object | None]] = []
        self.fault_rate = 0.1
        self._random = random

    def put(self, kind: str, obj: Object) -> Object:
        obj = {**obj, "metadata": {**obj["metadata"], "resourceVersion": str(len(self.log) + 1)}}
        self.log.append((kind, key_of(obj), obj))
        self.objects[kind, key_of(obj)] = obj
        return obj

    def check(self) -> None:
        """Check that no device is allocated to two claims."""
        held: dict[tuple[str, str], str] = {}
        for (kind, key), obj in self.objects.items():
            allocation = (obj.get("status") or {}).get("allocation") if kind == CLAIMS else None
            for result in (allocation or {"devices": {"results": []}})["devices"]["results"]:
                name = result["pool"], result["device"]
                assert name not in held, f"{name} is {held[name]}'s and {key}'s"
                held[name] = key
        for (kind, key), obj in self.objects.items():
            if kind == PODS and "nodeName" in obj["spec"] and extended_claim_status(obj):
                own = self.objects[CLAIMS, f"default/{extended_claim_status(obj)['resourceClaimName']}"]["status"]
                assert own["allocation"] and own["reservedFor"][0]["uid"] == obj["metadata"]["uid"], key

    async def get(self, resource: str, name: str, namespace: str) -> Object:
        await self._way()
        return self._found(f"{namespace}/{name}")

    async def create(self, resource: str, obj: Object, namespace: str) -> Object:
        await self._way()
        if (CLAIMS, key_of(obj)) in self.objects:
            raise conflict("resourceclaims", obj["metadata"]["name"], "it is there")
        made = {**obj, "metadata": {**obj["metadata"], "uid": f"claim-{len(self.log)}"}, "status": {}}
        made = self.put(CLAIMS, made)
        await self._way()
        return made

    async def patch(self, resource: str, name: str, patch: Object, namespace: str, subresource: str) -> Object:
        await self._way()
        known = self.objects[PODS, f"{namespace}/{name}"]
        written = self.put(PODS, {**known, "status": {**known["status"], **patch["status"]}})
        await self._way()
        return written

    async def delete(self, resource: str, name: str, namespace: str, uid: str) -> None:
        await self._way()
        if self._found(f"{namespace}/{name}")["metadata"]["uid"] == uid:
            del self.objects[CLAIMS, f"{namespace}/{name}"]
            self.log.append((CLAIMS, f"{namespace}/{name}", None))
        await self._way()

    async def update(self, resource: str, obj: Object, subresource: str = "") -> Object:
        await self._way()
        known = self._found(key_of(obj))
        if known["metadata"]["resourceVersion"] != obj["metadata"]["resourceVersion"]:
            raise conflict("resourceclaims", obj["metadata"]["name"], "modified")
        part = "status" if subresource else "metadata"
        written = self.put(CLAIMS, {**known, part: obj[part]})
        await self._way()
        return written

    def _found(self, key: str) -> Object:
        if (CLAIMS, key) not in self.objects:
            raise not_found("resourceclaims", key)
        return self.objects[CLAIMS, key]

    async def _way(self) -> None:
        """Simulate the transit of a request or response."""
        for _ in range(self._random.randrange(3)):
            await asyncio.sleep(0)
        if self._random.random() < self.fault_rate:
            raise Unavailable("lost")


class Scheduler:
    """One scheduler process, with its cache and its writing tasks."""

    def __init__(self, store: Store, clock: ManualClock, random: Random) -> None:
        self._store = store
        self._clock = clock
        self.core = SchedulerCore(random.getrandbits(32))
        self._seen = 0
        self._pods: dict[str, Object] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._binding = ResourceClaimBinder(
            store, self.core.device_claims.get_claim, self._pods.get, self._learn, _leads, clock
        )
        for name in ("n1", "n2"):
            self.core.node_changed(None, node(name, pods="3"), 0.0)
        self.core.device_class_changed("gpu", device_class(extendedResourceName=GPU), 0.0)
        for one in DEVICES:
            self.core.device_claims.allocator.pools.on_slice_changed(one["metadata"]["name"], one)
        while self.see():
            pass

    def see(self) -> bool:
        """Process the next watch event, and return whether there was one."""
        if self._seen == len(self._store.log):
            return False
        kind, key, obj = self._store.log[self._seen]
        self._seen += 1
        if kind == CLAIMS:
            self._learn(key, obj)
            self._binding.changes.notify(CLAIMS, key)
        else:
            self.core.pod_changed(key, self._pods.get(key), obj, self._clock.monotonic())
            self._pods[key] = obj
        return True

    def decide(self) -> None:
        for decision in self.core.schedule(self._clock.monotonic(), 1):
            if isinstance(decision, BindDecision):
                self._begin(self._bind(decision))
            elif decision.claims_to_deallocate:
                self._begin(self._release(decision.pod, decision.claims_to_deallocate))

    def die(self) -> None:
        for task in self._tasks:
            task.cancel()

    def _begin(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _bind(self, decision: BindDecision) -> None:
        try:
            try:
                if decision.claim_to_create is not None:
                    await self._binding.create_extended_resource_claim(decision.claim_to_create)
                await self._binding.reserve(decision.pod, decision.devices)
            finally:
                self.core.drop_pending_device_allocations(decision.devices, self._clock.monotonic())
            if decision.claim_status != extended_claim_status(decision.pod):
                await self._binding.write_extended_claim_status(decision.pod, decision.claim_status)
        except BindingError, Unavailable:
            self.core.binding_failed(decision.key, self._clock.monotonic())
            return
        found = self._store.objects[PODS, decision.key]
        self._store.put(PODS, {**found, "spec": {**found["spec"], "nodeName": decision.node}})
        self.core.binding_acknowledged(decision.key, self._clock.monotonic())

    async def _release(self, of: Object, claims: tuple[str, ...]) -> None:
        with suppress(ApiError, Unavailable):
            await self._binding.release(of, claims, deallocate=True)

    def _learn(self, key: str, obj: Object | None) -> None:
        self.core.on_resource_claim_changed(key, obj, self._clock.monotonic())


class DeviceWorld:
    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        self._clock = ManualClock()
        self._store = Store(self._random)
        self.crashes = 0
        for i in range(8):
            self._store.put(CLAIMS, claim(request(count=1 if i < 6 else 2), name=f"c{i}"))
            claim_names = {f"c{i}": None}
            if i < 6 and self._random.random() < 0.4:
                claim_names[f"c{self._random.randrange(6)}"] = None
            claims = [{"name": one, "resourceClaimName": one} for one in claim_names]
            self._store.put(PODS, pod(f"p{i}", resourceClaims=claims))
        for i in range(3):
            self._store.put(PODS, pod(f"by-name-{i}", requests={GPU: str(1 + i // 2)}))

    async def live(self, steps: int) -> None:
        """Run the simulation. Fail if a device is allocated twice or a Pod is never scheduled."""
        scheduler = Scheduler(self._store, self._clock, self._random)
        for step in range(steps + CALM_STEPS):
            if step == steps:
                self._store.fault_rate = 0.0
            self._clock.advance(0.5)
            drawn = self._random.random()
            if drawn < 0.4:
                scheduler.see()
            elif drawn < 0.6:
                scheduler.decide()
            elif drawn < 0.65:
                self._end_a_pod()
            elif drawn < 0.67 and step < steps:
                scheduler.die()
                scheduler = Scheduler(self._store, self._clock, self._random)
                self.crashes += 1
            await asyncio.sleep(0)
            self._store.check()
            if all(one["spec"].get("nodeName") for one in self._pods()):
                return
        waiting = [key_of(one) for one in self._pods() if not one["spec"].get("nodeName")]
        raise AssertionError(f"never bound: {waiting}")

    def _pods(self) -> list[Object]:
        return [obj for (kind, _), obj in self._store.objects.items() if kind == PODS]

    def _end_a_pod(self) -> None:
        """End a running Pod, and release its claims."""
        running = [one for one in self._pods() if one["spec"].get("nodeName") and one["status"]["phase"] == "Pending"]
        if not running:
            return
        ended = self._random.choice(running)
        self._store.put(PODS, {**ended, "status": {"phase": "Succeeded"}})
        for (kind, _), obj in list(self._store.objects.items()):
            users = obj["status"].get("reservedFor") or [] if kind == CLAIMS else []
            left = [one for one in users if one["uid"] != ended["metadata"]["uid"]]
            if users and not left:
                self._store.put(CLAIMS, {**obj, "status": {}})
            elif left != users:
                self._store.put(CLAIMS, {**obj, "status": {**obj["status"], "reservedFor": left}})


def _leads() -> None:
    """A running scheduler is always the leader, because a killed one cannot write."""
