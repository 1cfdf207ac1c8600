"""Extended resources that are backed by DeviceClasses (KEP-5004).

If a node advertises the resource through a device plugin, the Pod uses that. Otherwise the scheduler creates a
ResourceClaim for devices of the class and maps its requests to containers in the Pod's status. The claim's name is
derived from the Pod, so a new leader finds an existing claim.
"""

import hashlib
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.devices.device_classes import DeviceClasses
from kubus.actors.scheduler.pod_info.pod_requests import pod_requests
from kubus.api.meta import is_controlled_by, owner_reference
from kubus.api.objects.pods import init_and_regular_containers, is_sidecar
from kubus.api.quantity import to_integer

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, ContainerExtendedResourceRequest, Pod, PodExtendedResourceClaimStatus
    from kubus.api_types.meta_v1 import ObjectMeta
    from kubus.api_types.resource_v1 import DeviceRequest, ExactDeviceRequest, ResourceClaim, ResourceClaimSpec

EXTENDED_CLAIM_ANNOTATION = "resource.kubernetes.io/extended-resource-claim"
CLAIM_STATUS_FIELD = "extendedResourceClaimStatus"  # field in the Pod's status
MAX_CLAIM_NAME_PREFIX_LENGTH = 57  # of the claim's name, leaving space for a five-character suffix


class ContainerDeviceRequest(NamedTuple):
    """A request for devices on behalf of one container. Init containers may reuse the same devices."""

    name: str
    amount: int


def device_classes_by_resource(pod: Pod, classes: DeviceClasses) -> dict[str, str]:
    """Map the extended resources that a Pod requests to the DeviceClasses that provide them."""
    if not len(classes):
        return {}
    requests = (pair for one in init_and_regular_containers(pod["spec"]) for pair in _container_requests(one).items())
    requested = {name for name, amount in requests if "/" in name and to_integer(amount)}
    found = ((name, classes.class_for_resource(name)) for name in sorted(requested))
    return {name: of for name, of in found if of is not None}


def extended_claim_name(pod: Pod) -> str:
    metadata = pod["metadata"]
    suffix = hashlib.sha256(metadata["uid"].encode()).hexdigest()[:5]
    return (
        f"{metadata['name'][: MAX_CLAIM_NAME_PREFIX_LENGTH - len('-extended-resources-')]}-extended-resources-{suffix}"
    )


def is_claim_created_for_pod(pod: Pod, claim: ResourceClaim) -> bool:
    """Return whether a ResourceClaim is the one that the scheduler created for a Pod's extended resources."""
    return claim["metadata"]["name"] == extended_claim_name(pod) and is_controlled_by(claim, pod)


def extended_claim_status(pod: Pod) -> PodExtendedResourceClaimStatus | None:
    """Return the Pod's `status.extendedResourceClaimStatus`."""
    return (pod.get("status") or {}).get("extendedResourceClaimStatus")


class ExtendedResources:
    """The extended resources that a Pod requests and that can be allocated as devices through a ResourceClaim."""

    def __init__(
        self, pod: Pod, classes: Mapping[str, str], existing: ResourceClaim | None, arrays: NodeArrays
    ) -> None:
        self.claim_exists = existing is not None
        self._pod, self._classes, self._arrays = pod, classes, arrays
        self._existing_requests = (
            _summarize_requests((existing["spec"].get("devices") or {}).get("requests") or ())
            if existing is not None
            else None
        )
        requests = pod_requests(pod["spec"])
        self._amounts = {resource: requests.get(resource, 0) for resource in classes}

    def is_allocatable_on_any_node(self) -> bool:
        """Return whether any Node lists one of the Pod's extended resources in `status.allocatable`."""
        arrays = self._arrays
        columns = [arrays.resources[name] for name in self._amounts if name in arrays.resources]
        return bool(arrays.allocatable[columns].any())

    def pod_without_extended_requests(self, pod: Pod) -> Pod:
        """Return a copy of the Pod without its requests for the extended resources that DeviceClasses provide."""
        spec = pod["spec"].copy()
        spec["initContainers"] = list(map(self._strip_extended_requests, spec.get("initContainers") or ()))
        spec["containers"] = list(map(self._strip_extended_requests, spec.get("containers") or ()))
        return {**pod, "spec": spec}

    def resources_needing_dra(self, row: int) -> frozenset[str] | None:
        """Return the Pod's extended resources that a node must provide through DRA, or None if it does not fit."""
        arrays, lacking = self._arrays, set[str]()
        for resource, amount in self._amounts.items():
            column = arrays.resources.get(resource)
            offered = 0 if column is None else arrays.allocatable.item(column, row)
            if column is None or not offered:
                lacking.add(resource)
            elif offered - arrays.requested.item(column, row) < amount:
                return None
        if self._existing_requests is not None and self._existing_requests != _summarize_requests(
            self.build_device_requests(lacking)[0]
        ):
            return None
        return frozenset(lacking)

    def build_claim(self, lacking: frozenset[str]) -> ResourceClaim:
        metadata: ObjectMeta = {
            "name": extended_claim_name(self._pod),
            "namespace": self._pod["metadata"]["namespace"],
            "annotations": {EXTENDED_CLAIM_ANNOTATION: "true"},
            "ownerReferences": [owner_reference({"apiVersion": "v1", "kind": "Pod", **self._pod})],
        }
        spec: ResourceClaimSpec = {"devices": {"requests": self.build_device_requests(lacking)[0]}}
        return {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": metadata, "spec": spec}

    def build_claim_status(self, lacking: frozenset[str]) -> PodExtendedResourceClaimStatus | None:
        """Return the Pod's status.extendedResourceClaimStatus, or None if the Pod needs no ResourceClaim."""
        if not lacking:
            return None
        return {
            "requestMappings": self.build_device_requests(lacking)[1],
            "resourceClaimName": extended_claim_name(self._pod),
        }

    def build_device_requests(
        self, lacking: set[str] | frozenset[str]
    ) -> tuple[list[DeviceRequest], list[ContainerExtendedResourceRequest]]:
        """Return the device requests for the Pod's extended resources, and which container uses each request."""
        requests: list[DeviceRequest] = []
        mappings: list[ContainerExtendedResourceRequest] = []
        for resource in sorted(lacking):
            for part in self._requests_for_resource(resource, mappings):
                requested: ExactDeviceRequest = {
                    "deviceClassName": self._classes[resource],
                    "allocationMode": "ExactCount",
                    "count": part.amount,
                }
                requests.append({"name": part.name, "exactly": requested})
        return sorted(requests, key=lambda one: str(one["name"])), mappings

    def _requests_for_resource(
        self, resource: str, mappings: list[ContainerExtendedResourceRequest]
    ) -> list[ContainerDeviceRequest]:
        """Return the device requests that provide one extended resource to the Pod's containers.

        Init containers reuse the devices of later containers, and share one more request if they need more devices.
        """
        long_running, init_requests = dict[int, ContainerDeviceRequest](), list[tuple[str, ContainerDeviceRequest]]()
        containers = init_and_regular_containers(self._pod["spec"])
        initial = len(self._pod["spec"].get("initContainers") or ())
        for i, container in enumerate(containers):
            count = to_integer(_container_requests(container).get(resource, 0))
            if count and not _runs_to_completion(container, i < initial):
                long_running[i] = ContainerDeviceRequest(_device_request_name(i, container, resource), count)
                mappings.append(_container_request_mapping(container, resource, long_running[i]))
        for i, container in enumerate(containers):
            if not _runs_to_completion(container, i < initial):
                continue
            count = to_integer(_container_requests(container).get(resource, 0))
            for part in (part for later, part in long_running.items() if later > i):
                if count > 0:
                    mappings.append(_container_request_mapping(container, resource, part))
                    count -= part.amount
            if count > 0:
                init_requests.append(
                    (container["name"], ContainerDeviceRequest(_device_request_name(i, container, resource), count))
                )
        if not init_requests:
            return [*long_running.values()]
        largest = max((part for _, part in init_requests), key=lambda part: part.amount)
        mappings += [_container_request_mapping({"name": name}, resource, largest) for name, _ in init_requests]
        return [largest, *long_running.values()]

    def _strip_extended_requests(self, container: Container) -> Container:
        left = {name: amount for name, amount in _container_requests(container).items() if name not in self._classes}
        return {**container, "resources": {**(container.get("resources") or {}), "requests": left}}


def _container_requests(container: Container) -> dict[str, str]:
    return (container.get("resources") or {}).get("requests") or {}


def _runs_to_completion(container: Container, is_initial: bool) -> bool:
    return is_initial and not is_sidecar(container)


def _device_request_name(i: int, container: Container, resource: str) -> str:
    return f"container-{i}-request-{sorted(_container_requests(container)).index(resource)}"


def _container_request_mapping(
    container: Container, resource: str, part: ContainerDeviceRequest
) -> ContainerExtendedResourceRequest:
    return {"containerName": container["name"], "resourceName": resource, "requestName": part.name}


def _summarize_requests(requests: Iterable[DeviceRequest]) -> list[tuple[str, str, int]]:
    """Return the name, DeviceClass and count of each device request, so that two ResourceClaims can be compared."""
    requested = ((one["name"], one.get("exactly") or {}) for one in requests)
    return [(name, one.get("deviceClassName") or "", one.get("count") or 0) for name, one in requested]
