"""Reads fields of objects. The controllers have similar functions, but a bug in those must not blind the checks."""

from kubus.api.meta import Object, get_condition

# A stored change does not name its author. This annotation promises that no client deletes the object directly, so
# that the checks can attribute its deletion to a controller.
CONTROLLERS_ONLY = "simulation.kubus.dev/deleted-only-by-controllers"


def status_of(obj: Object | None) -> Object:
    return (obj or {}).get("status") or {}


def status_count(obj: Object | None, name: str) -> int:
    return status_of(obj).get(name) or 0


def replicas_of(obj: Object | None) -> int:
    return obj["spec"].get("replicas", 1) if obj else 0


def labels_of(obj: Object) -> dict[str, str]:
    return obj["metadata"].get("labels") or {}


def annotations_of(obj: Object) -> dict[str, str]:
    return obj["metadata"].get("annotations") or {}


def finalizers_of(obj: Object | None) -> list[str]:
    return (obj["metadata"].get("finalizers") or []) if obj else []


def owner_uids(obj: Object) -> list[str]:
    return [reference["uid"] for reference in obj["metadata"].get("ownerReferences") or ()]


def has_condition(obj: Object | None, kind: str) -> bool:
    condition = get_condition(status_of(obj).get("conditions"), kind)
    return condition is not None and condition["status"] == "True"


def is_terminating(obj: Object) -> bool:
    return bool(obj["metadata"].get("deletionTimestamp"))


def node_of(pod: Object | None) -> str:
    return pod["spec"].get("nodeName", "") if pod else ""


def phase_of(obj: Object | None) -> str:
    return status_of(obj).get("phase", "Pending")


def is_terminal(pod: Object) -> bool:
    return phase_of(pod) in ("Succeeded", "Failed")


def is_active(pod: Object) -> bool:
    return not is_terminal(pod) and not is_terminating(pod)


def is_healthy(pod: Object) -> bool:
    return has_condition(pod, "Ready") and not is_terminating(pod)


def must_keep_running(pod: Object) -> bool:
    """Return whether a Pod runs and has no reason to stop. Any other Pod may have stopped before its status says so."""
    restarts = pod["spec"].get("restartPolicy", "Always") == "Always" and "activeDeadlineSeconds" not in pod["spec"]
    return restarts and phase_of(pod) == "Running" and not is_terminating(pod)


def is_deleted_by_owner(pod: Object) -> bool:
    """Return whether only its controller, or the deletion of that or of the namespace, explains a Pod's deletion.

    Eviction and preemption set DisruptionTarget, and the Pod garbage collector makes a Pod terminal first. A Pod
    without a node is removed at once, so that no stored version shows the condition.
    """
    is_exempt = has_condition(pod, "DisruptionTarget") or is_terminal(pod) or not node_of(pod)
    return CONTROLLERS_ONLY in annotations_of(pod) and not is_exempt


def claim_names(pod: Object) -> list[str]:
    volumes = pod["spec"].get("volumes") or ()
    named = [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]
    return named + [f"{pod['metadata']['name']}-{volume['name']}" for volume in volumes if "ephemeral" in volume]


def scaled(amount: int | str, total: int, *, round_up: bool) -> int:
    """Resolve an integer or a percentage of `total`."""
    if isinstance(amount, int):
        return amount
    return (int(amount.removesuffix("%")) * total + (99 if round_up else 0)) // 100
