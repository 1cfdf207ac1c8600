"""The features that a Node declares in its status, and those that a Pod needs from its Node (KEP-5328).

They keep a Pod away from a kubelet that would ignore a part of its spec, for example during an upgrade. Each feature
has the name of its feature gate.
"""

from typing import TYPE_CHECKING

from kubus.api import features
from kubus.api.meta import Object
from kubus.api.objects.pods import init_and_regular_containers, is_sidecar

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PodSpec, ResourceRequirements

GATE = "NodeDeclaredFeatures"
RESIZE_POD = "InPlacePodLevelResourcesVerticalScaling"
RESIZE_INIT_CONTAINERS = "InPlacePodVerticalScalingInitContainers"
RESTART_ALL_CONTAINERS = "RestartAllContainersOnContainerExits"
SKIP_NODE_OPERATIONS = "DRAOptionalNodeOperations"  # needed by allocated devices, not by a Pod's spec
WEBSOCKETS = "ExtendWebSocketsToKubelet"  # no Pod needs it; the API server serves these streams for every node of Kubus


def kubelet_features() -> list[str]:
    """Return the features that Kubus' kubelet declares, in alphabetical order."""
    supported = (RESIZE_POD, RESIZE_INIT_CONTAINERS, RESTART_ALL_CONTAINERS, SKIP_NODE_OPERATIONS, WEBSOCKETS)
    return sorted(filter(features.enabled, supported)) if features.enabled(GATE) else []


def required_for_scheduling(spec: PodSpec | Object) -> frozenset[str]:
    containers = init_and_regular_containers(spec)
    actions = (rule.get("action") for container in containers for rule in container.get("restartPolicyRules") or ())
    return frozenset([RESTART_ALL_CONTAINERS] if "RestartAllContainers" in actions and features.enabled(GATE) else ())


def required_for_resize(spec: PodSpec | Object, old_spec: PodSpec | Object) -> list[str]:
    if not features.enabled(GATE):
        return []
    required = [RESIZE_POD] if spec.get("resources") != old_spec.get("resources") else []
    if _init_container_resources(spec) != _init_container_resources(old_spec):
        required.append(RESIZE_INIT_CONTAINERS)
    return required


def _init_container_resources(spec: PodSpec | Object) -> list[ResourceRequirements]:
    containers = spec.get("initContainers") or ()
    return [container.get("resources") or {} for container in containers if not is_sidecar(container)]
