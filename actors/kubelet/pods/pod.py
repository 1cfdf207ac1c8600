"""The kubelet's accessors for Pods. The rules that other roles share are in `kubus.api.objects.pods`.

Pods are plain dicts that are shared with the informer's cache, so these functions never modify them.
"""

import functools
import hashlib
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.api.objects.pods import all_containers, container_statuses, is_helm_hook, is_sidecar

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import (
        Container,
        ContainerStatus,
        EphemeralContainer,
        LifecycleHandler,
        Pod,
        PodExtendedResourceClaimStatus,
    )

CONFIG_SOURCE = "kubernetes.io/config.source"  # "file" on static Pods
CONFIG_HASH = "kubernetes.io/config.hash"
FILE_CONFIG_SOURCE = "file"
DEFAULT_GRACE_PERIOD_S = 30
MAX_GRACE_PERIOD_S = 3e8  # about ten years; the API accepts any int64, but runtimes overflow beyond 292 years


def uid(pod: Pod) -> str:
    """Return the UID used in runtime labels. For a static Pod, this is its manifest hash."""
    metadata = pod["metadata"]
    own = metadata.get("annotations")
    if own and own.get(CONFIG_SOURCE) == FILE_CONFIG_SOURCE and CONFIG_HASH in own:
        return own[CONFIG_HASH]
    return metadata["uid"]


def name(pod: Pod) -> str:
    return pod["metadata"]["name"]


def namespace(pod: Pod) -> str:
    return pod["metadata"]["namespace"]


def key(pod: Pod) -> str:
    return f"{namespace(pod)}/{name(pod)}"


def containers(pod: Pod) -> list[Container]:
    return pod["spec"].get("containers") or []


def init_containers(pod: Pod) -> list[Container]:
    return pod["spec"].get("initContainers") or []


def ephemeral_containers(pod: Pod) -> list[EphemeralContainer]:
    return pod["spec"].get("ephemeralContainers") or []


def without_unused_volumes(pod: Pod) -> Pod:
    """Return the Pod without the volumes that no container uses. As in Kubernetes, the kubelet does not set them up."""
    used = set()
    for container in all_containers(pod["spec"]):
        used |= {mount["name"] for mount in container.get("volumeMounts") or ()}
        used |= {device["name"] for device in container.get("volumeDevices") or ()}
        sources = (variable.get("valueFrom") or {} for variable in container.get("env") or ())
        used |= {source["fileKeyRef"]["volumeName"] for source in sources if source.get("fileKeyRef")}
    volumes = [volume for volume in pod["spec"].get("volumes") or () if volume["name"] in used]
    return {**pod, "spec": {**pod["spec"], "volumes": volumes}}


def find_container(pod: Pod, wanted: str) -> Container | None:
    return next((container for container in all_containers(pod["spec"]) if container["name"] == wanted), None)


def post_start_hook(pod: Pod, container_name: str) -> LifecycleHandler | None:
    """Return a container's postStart hook."""
    container = find_container(pod, container_name) or {}
    return (container.get("lifecycle") or {}).get("postStart")


def restart_policy(pod: Pod) -> str:
    return pod["spec"].get("restartPolicy") or "Always"


def is_static(pod: Pod) -> bool:
    """Return whether a Pod comes from a static Pod manifest."""
    return annotations_of(pod).get(CONFIG_SOURCE) == FILE_CONFIG_SOURCE


def grace_period_s(pod: Pod) -> float:
    """Return a Pod's `deletionGracePeriodSeconds`, or else its `terminationGracePeriodSeconds`, with an upper bound."""
    grace = pod["metadata"].get("deletionGracePeriodSeconds")
    if grace is None:
        grace = pod["spec"].get("terminationGracePeriodSeconds")
    return min(MAX_GRACE_PERIOD_S, float(DEFAULT_GRACE_PERIOD_S if grace is None else grace))


def is_host_network(pod: Pod) -> bool:
    return bool(pod["spec"].get("hostNetwork"))


def pod_ips_or_host_ips(pod: Pod, of_sandbox: Sequence[str], of_node: Sequence[str]) -> tuple[str, ...]:
    """Return the IPs of a Pod's sandbox, or the node's IPs for a hostNetwork Pod. The Pod's status is not used."""
    return tuple(of_sandbox) or (tuple(of_node) if is_host_network(pod) else ())


def annotations_of(pod: Pod) -> dict[str, str]:
    return pod["metadata"].get("annotations") or {}


def container_hash(container: Container) -> str:
    """Return a hash of the container's name and image. A running container restarts when the hash changes."""
    return _hash_name_and_image(container["name"], container.get("image", ""))


@functools.lru_cache(maxsize=1024)
def _hash_name_and_image(container_name: str, image: str) -> str:
    return hashlib.sha256(f"{container_name}\0{image}".encode()).hexdigest()[:16]


def container_statuses_by_name(pod: Pod) -> dict[str, ContainerStatus]:
    """Return all container statuses in the Pod's status, by container name."""
    ephemeral = (pod.get("status") or {}).get("ephemeralContainerStatuses") or ()
    return {item["name"]: item for item in (*ephemeral, *container_statuses(pod))}


def extended_resource_claim_status(pod: Pod) -> PodExtendedResourceClaimStatus:
    """Return the Pod's extendedResourceClaimStatus, or an empty dict."""
    return (pod.get("status") or {}).get("extendedResourceClaimStatus") or {}


def dra_backed_resources(pod: Pod) -> set[str]:
    """Return the Pod's extended resources that are backed by DRA, which the Node does not need to advertise."""
    return {one["resourceName"] for one in extended_resource_claim_status(pod).get("requestMappings") or ()}


def runs_to_completion(pod: Pod, container: Container) -> bool:
    """Return whether a container is expected to exit by itself."""
    if container in init_containers(pod):
        return not is_sidecar(container)
    if is_helm_hook(pod) and pod["spec"].get("restartPolicy") in ("Never", "OnFailure"):
        return True
    return any(owner["kind"] == "Job" for owner in pod["metadata"].get("ownerReferences") or ())
