"""Storage Object in Use Protection, which delays the deletion of claims and volumes that are in use.

Every claim and volume gets a finalizer, which is removed when the object is terminating and unused. A claim is in use
while a scheduled Pod references it. A volume is in use while it is bound.
"""

from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, conditional_patch, remove_finalizer
from kubus.api.meta import is_controlled_by, is_terminating
from kubus.api.objects.volume_matching import BOUND, phase_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolume, PersistentVolumeClaim, Pod
    from kubus.api_types.storage_v1 import VolumeAttributesClass

CLAIM_FINALIZER = "kubernetes.io/pvc-protection"
VOLUME_FINALIZER = "kubernetes.io/pv-protection"


def reconcile_finalizer(
    resource: str, obj: PersistentVolume | PersistentVolumeClaim | VolumeAttributesClass, finalizer: str, in_use: bool
) -> list[Action]:
    present = obj["metadata"].get("finalizers") or []
    if is_terminating(obj):
        return [remove_finalizer(resource, obj, finalizer)] if finalizer in present and not in_use else []
    if finalizer in present:
        return []
    return [conditional_patch(resource, obj, {"metadata": {"finalizers": [*present, finalizer]}})]


def holds_claim(pod: Pod, claim: PersistentVolumeClaim) -> bool:
    """Return whether a Pod keeps a claim that it references from being removed.

    A Pod in foreground deletion waits for the claims that it owns, so it must release them when it has shut down.
    Kubernetes makes this exception for ephemeral volumes. A scaled-down Pod of a StatefulSet can own its claims too.
    """
    has_shut_down = is_terminating(pod) and pod["metadata"].get("deletionGracePeriodSeconds") == 0
    return bool(pod["spec"].get("nodeName")) and not (has_shut_down and is_controlled_by(claim, pod))


def awaits_release(claim: PersistentVolumeClaim) -> bool:
    return is_terminating(claim) and CLAIM_FINALIZER in (claim["metadata"].get("finalizers") or ())


def is_volume_in_use(volume: PersistentVolume) -> bool:
    return phase_of(volume) == BOUND
