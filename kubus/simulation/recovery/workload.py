"""Writes that a disaster can undo. Most name one of a few objects, so that a name gets several objects in a seed."""

import asyncio
from collections.abc import Awaitable
from http import HTTPStatus
from random import Random

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.bus import BusError
from kubus.simulation.invariants import Violation
from kubus.simulation.liveness.progress import NAMESPACE
from kubus.simulation.workload import manifests
from kubus.simulation.workload.retries import is_transient

PAUSES_S = (0.01, 0.3, 0.8)  # after a write
NAMES = 3
# How Pods behave that are created shortly before a backup, and change soon after it.
POD_RULES: dict[str, dict[str, object]] = {
    "starting": {"start-latency-ms": 400},
    "finishing": {"run-seconds": 0.5},
    "deleted": {"stop-seconds": 3},
    "gated": {"stop-seconds": 3},
}
QUOTA = {"apiVersion": "v1", "kind": "ResourceQuota", "spec": {"hard": {"count/configmaps": "1000"}}}
# A new cluster has no namespace at first, and then rejects objects until its controllers have run.
EXPECTED_CODES = (HTTPStatus.NOT_FOUND, HTTPStatus.FORBIDDEN)


class Workload:
    def __init__(self, api: ApiClient, random: Random) -> None:
        self._api, self._random = api, random
        self._count = 0
        self._changing: dict[str, str] = {}  # the names of Pods, by their key in POD_RULES

    async def run(self) -> None:
        """Write until cancelled. Raises Violation."""
        await self._attempt(self._create("resourcequotas", "quota", QUOTA))
        writes = (self._replace_pod, self._replace_config_map, self._scale)
        while True:
            self._count += 1
            await self._attempt(self._random.choice(writes)(f"object-{self._random.randrange(NAMES)}"))
            await asyncio.sleep(self._random.choice(PAUSES_S))

    async def create_changing_pods(self) -> None:
        """No random write touches these Pods, because that would hide an outdated copy of one."""
        self._count += 1
        self._changing = {kind: f"{kind}-{self._count}" for kind in self._random.sample(list(POD_RULES), 2)}
        for kind, name in self._changing.items():
            await self._attempt(self._create("pods", name, _pod(name, kind)))

    async def delete_changing_pod(self) -> None:
        if name := self._changing.get("deleted"):
            await self._attempt(self._api.delete("pods", name, NAMESPACE))

    async def release_gated_pod(self) -> None:
        if name := self._changing.get("gated"):
            await self._attempt(self._api.patch("pods", name, {"spec": {"schedulingGates": None}}, NAMESPACE))

    async def write_new_object(self) -> bool:
        """Return whether the creation of a ConfigMap was acknowledged."""
        self._count += 1
        name = f"probe-{self._count}"
        return await self._attempt(self._create("configmaps", name, manifests.plain_object("configmaps")))

    async def _replace_pod(self, name: str) -> None:
        if not await self._create_unless_present("pods", name, _pod(name, self._random.choice(list(POD_RULES)))):
            await self._api.delete("pods", name, NAMESPACE)

    async def _replace_config_map(self, name: str) -> None:
        if not await self._create_unless_present("configmaps", name, manifests.plain_object("configmaps")):
            await self._api.delete("configmaps", name, NAMESPACE)

    async def _scale(self, name: str) -> None:
        replicas = self._random.randrange(NAMES)
        replica_set = manifests.controller("ReplicaSet", manifests.pod_template("web"), replicas=replicas)
        if not await self._create_unless_present("replicasets.apps", "web", replica_set):
            await self._api.patch("replicasets.apps", "web", {"spec": {"replicas": replicas}}, NAMESPACE)

    async def _create_unless_present(self, resource: str, name: str, content: Object) -> bool:
        try:
            await self._create(resource, name, content)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            return False
        return True

    async def _create(self, resource: str, name: str, content: Object) -> None:
        metadata = content.get("metadata", {}) | {"name": name, "namespace": NAMESPACE}
        await self._api.create(resource, content | {"metadata": metadata})

    async def _attempt(self, write: Awaitable[object]) -> bool:
        try:
            await write
        except (ApiError, BusError) as error:
            if isinstance(error, ApiError) and not is_transient(error) and error.code not in EXPECTED_CODES:
                raise Violation("valid-request-accepted", str(error)) from error
            return False
        return True


def _pod(name: str, kind: str) -> Object:
    template = manifests.pod_template(name, 0, POD_RULES[kind])
    template["spec"] |= {
        "restartPolicy": "Never" if kind == "finishing" else "Always",
        "schedulingGates": [{"name": "example.com/later"}] if kind == "gated" else [],
        "tolerations": [],  # an outage of the datastore must not evict it
    }
    return {"apiVersion": "v1", "kind": "Pod"} | template
