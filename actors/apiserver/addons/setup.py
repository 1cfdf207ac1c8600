"""Writes the objects of the built-in add-ons. Several API servers may do so concurrently.

As with kubeadm, the system workloads are created once, because scripts delete them to install their own. The ConfigMap
kubeadm-config is written last, and records that this has happened.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable

from kubus.actors.apiserver.addons import objects
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.resources.bootstrap.rbac_reconciliation import reconcile_rbac_object
from kubus.actors.apiserver.resources.bootstrap.system_objects import is_dns_enabled
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api.addons import KUBEADM_ADDONS, SIMULATED_DNS_IMAGE
from kubus.api.addresses import Address, connectable_address
from kubus.api.cluster_dns import is_created_by_kubus
from kubus.api.config import ClusterConfig
from kubus.api.meta import Object
from kubus.runtime.problems import set_problem

RETRY_DELAY_S = 5.0  # a webhook can reject these writes until its Pods run, which they cannot before the API server

# Sends (method, path, body) as the API server, logs a failure, and returns the HTTP status and the response.
WriteFunction = Callable[[str, str, Object], Awaitable[tuple[int, str]]]  # returns the status and its message


def permanent_objects(config: ClusterConfig) -> list[Object]:
    """Return the objects that are recreated after a deletion. As in kind, its clusters get the Corefile only once."""
    if not is_dns_enabled(config):
        return []
    return objects.build_dns_access() + ([] if config.kind_name else [objects.build_dns_config_map(config)])


class AddonSetup:
    def __init__(self, deps: Dependencies, address: tuple[str, int], write: WriteFunction) -> None:
        self._deps, self._address, self._write = deps, connectable_address(Address(*address)), write
        self.is_complete = False
        self._failures: list[str] = []  # of the last attempt

    async def run_once(self) -> None:
        self._failures = []
        dns = permanent_objects(self._deps.config)
        roles = [obj for obj in dns if obj["kind"] == "Role"]
        self.is_complete = all(
            await asyncio.gather(self._create_missing(dns), self._ensure_workloads(), *map(self._extend_role, roles))
        )

    async def run_until_complete(self) -> None:
        while not self.is_complete:
            set_problem("cannot write an object of a built-in add-on", *self._failures)
            await asyncio.sleep(RETRY_DELAY_S)
            await self.run_once()

    async def _ensure_workloads(self) -> bool:
        config = self._deps.config
        last = objects.build_kubeadm_config(config, self._address)
        if outdated := self._outdated_workloads():
            for obj in (last, *outdated):
                if not await self._delete(obj):
                    return False
            await self._deps.barrier.wait_until_fresh()
        if not (config.kind_name or config.system_workloads):
            return True
        others = objects.build_addon_objects(config, self._address)
        if self._stored(last) is not None:
            return all(await asyncio.gather(*map(self._update_description, [*others, last])))
        for group in (objects.build_namespaces(config), others, [last]):
            if not await self._create_missing(group):
                return False
        return True

    def _outdated_workloads(self) -> list[Object]:
        """Return the workloads of an earlier config, or of another type of nodes, which would never be ready again."""
        config = self._deps.config
        if config.kind_name or (config.mirror_pods and not config.system_workloads):
            return []
        images = {SIMULATED_DNS_IMAGE, *(addon.image for addon in KUBEADM_ADDONS)}
        images -= set(map(_image, objects.build_workloads(config)))
        stored = (self._stored(objects.build_workload(addon, addon.image)) for addon in KUBEADM_ADDONS)
        return [obj for obj in stored if obj and is_created_by_kubus(obj) and _image(obj) in images]

    async def _delete(self, obj: Object) -> bool:
        stored, name = self._stored(obj), obj["metadata"]["name"]
        if stored is None or not is_created_by_kubus(stored):
            return True
        options = {"preconditions": {"uid": stored["metadata"]["uid"]}}  # another API server may have replaced it
        status, message = await self._write("DELETE", f"{_collection_path(obj)}/{name}", options)
        if not (is_gone := status in (200, 404, 409)):
            self._failures.append(f"{obj['kind']} {name}: {message}")
        return is_gone

    async def _create_missing(self, wanted: Iterable[Object]) -> bool:
        missing = (obj for obj in wanted if self._stored(obj) is None)
        return all(
            await asyncio.gather(*(self._send("POST", _collection_path(obj), obj, (201, 409)) for obj in missing))
        )

    async def _send(self, method: str, path: str, obj: Object, accepted: Collection[int]) -> bool:
        status, message = await self._write(method, path, obj)
        if status not in accepted:
            self._failures.append(f"{obj['kind']} {obj['metadata']['name']}: {message}")
        return status in accepted

    async def _extend_role(self, role: Object) -> bool:
        """Add the permissions that a Role of an earlier release lacks."""
        stored = self._stored(role)
        if stored is None or (wanted := reconcile_rbac_object(stored, role)) is None:
            return True
        return await self._send("PUT", f"{_collection_path(role)}/{role['metadata']['name']}", wanted, (200, 409))

    async def _update_description(self, obj: Object) -> bool:
        """Rewrite a descriptive ConfigMap if the cluster has changed, as in a fork. Otherwise, users' edits stay."""
        stored = self._stored(obj)
        if stored is None or _digest(stored) in ("", _digest(obj)):
            return True
        return await self._send("PUT", f"{_collection_path(obj)}/{obj['metadata']['name']}", obj, (200, 404))

    def _stored(self, obj: Object) -> Object | None:
        resource, metadata = _resource_of(obj), obj["metadata"]
        key = resource.key(metadata.get("namespace"), metadata["name"])
        entry = self._deps.cache.for_resource(resource).entries.get(key)
        return None if entry is None else entry.decode()


def _image(workload: Object) -> str:
    return str(workload["spec"]["template"]["spec"]["containers"][0].get("image"))


def _digest(obj: Object) -> str:
    return str((obj["metadata"].get("annotations") or {}).get(objects.DIGEST_ANNOTATION, ""))


def _resource_of(obj: Object) -> Resource:
    resource = REGISTRY.by_kind(obj["apiVersion"], obj["kind"])
    assert resource is not None, f"{obj['kind']} is missing from the registry"
    return resource


def _collection_path(obj: Object) -> str:
    version, namespace = obj["apiVersion"], obj["metadata"].get("namespace")
    base = f"/apis/{version}" if "/" in version else f"/api/{version}"
    return f"{base}{f'/namespaces/{namespace}' if namespace else ''}/{_resource_of(obj).plural}"
