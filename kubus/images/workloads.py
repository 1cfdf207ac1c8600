"""Finds the workloads that still run an earlier build of an image, and restarts them."""

import datetime
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, NamedTuple

from kubus.api.meta import controller_of
from kubus.api.objects.pods import is_active
from kubus.node.images.image_names import LOCAL_REGISTRY, full_name_of, split_reference
from kubus.runtime.objects import Object

if TYPE_CHECKING:
    from kubus.api.client import ApiClient

RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"  # the annotation that `kubectl rollout restart` sets
RESOURCE_BY_KIND = {
    "Deployment": "deployments.apps",
    "StatefulSet": "statefulsets.apps",
    "DaemonSet": "daemonsets.apps",
}


class Workload(NamedTuple):
    """The controller of some Pods, or a Pod that has no controller."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"


def latest_tag_warning(image: str) -> str:
    """Return a warning if the default pull policy makes Pods ignore the local copy of an image, or an empty string."""
    name = full_name_of(image)
    if split_reference(name)[1] != "latest" or name.startswith(LOCAL_REGISTRY):
        return ""
    return (
        f"Warning: Pods pull {name} from its registry instead of using this image, because the default imagePullPolicy "
        "for the tag `latest` is Always. Use another tag, or set imagePullPolicy to IfNotPresent."
    )


def outdated_workloads(pods: Collection[Object], image: str, image_id: str) -> tuple[list[Workload], list[Workload]]:
    """Return the workloads with Pods that run another build of `image`, and those that always pull it instead."""
    name, outdated, pulling = full_name_of(image), set[Workload](), set[Workload]()
    for pod in pods:
        if not is_active(pod):
            continue
        for container, status in _containers_with_status(pod):
            if full_name_of(container.get("image", "")) != name:
                continue
            if container.get("imagePullPolicy") == "Always" and not name.startswith(LOCAL_REGISTRY):
                pulling.add(_workload_of_pod(pod))
            elif not status.get("imageID", "").endswith(image_id):
                outdated.add(_workload_of_pod(pod))
    return sorted(outdated), sorted(pulling)


def _containers_with_status(pod: Object) -> Iterator[tuple[Object, Object]]:
    for containers, statuses in (("initContainers", "initContainerStatuses"), ("containers", "containerStatuses")):
        by_name = {status["name"]: status for status in pod["status"].get(statuses) or ()}
        yield from ((each, by_name.get(each["name"], {})) for each in pod["spec"].get(containers) or ())


def _workload_of_pod(pod: Object) -> Workload:
    metadata = pod["metadata"]
    owner = controller_of(pod)
    if owner is None:
        return Workload("Pod", metadata["namespace"], metadata["name"])
    suffix = f"-{(metadata.get('labels') or {}).get('pod-template-hash')}"  # a Deployment adds it to its ReplicaSets
    if owner["kind"] == "ReplicaSet" and owner["name"].endswith(suffix):
        return Workload("Deployment", metadata["namespace"], owner["name"].removesuffix(suffix))
    return Workload(owner["kind"], metadata["namespace"], owner["name"])


async def restart_workload(api: ApiClient, workload: Workload) -> None:
    """Start a rolling restart of a workload whose kind is in RESOURCE_BY_KIND. Raises ApiError."""
    now = datetime.datetime.now(datetime.UTC).isoformat()  # with microseconds, because builds can be that frequent
    patch = {"spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: now}}}}}
    await api.patch(RESOURCE_BY_KIND[workload.kind], workload.name, patch, workload.namespace)
