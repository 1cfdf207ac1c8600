"""Maintains the Unused condition of PersistentVolumeClaims, whose transition time shows how long one has been idle.

A claim is in use while a Pod that has not finished references it, even if that Pod is not scheduled.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, conditional_patch
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.volumes.persistent_volume.controller import BY_CLAIM, index_pods_by_claim
from kubus.api.meta import is_terminating, rfc3339, set_condition
from kubus.api.objects.pods import is_terminal
from kubus.api.objects.volume_matching import claim_keys_of_pod
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PersistentVolumeClaim, Pod

CLAIMS = "persistentvolumeclaims"
_UNUSED = ("True", "NoPodsUsingPVC", "No pods are currently referencing this PVC")
_IN_USE = ("False", "PodUsingPVC", "A pod is currently referencing this PVC")


def reconcile(claim: PersistentVolumeClaim, pods: Iterable[Pod], now_s: float) -> list[Action]:
    before = (claim.get("status") or {}).get("conditions")
    status, reason, message = _UNUSED if all(map(is_terminal, pods)) else _IN_USE
    conditions = set_condition(before, "Unused", status, reason, message, rfc3339(now_s))
    if conditions == before or is_terminating(claim) or (claim.get("status") or {}).get("phase") != "Bound":
        return []
    return [conditional_patch(CLAIMS, claim, {"status": {"conditions": conditions}}, "status")]


class UnusedClaimController(Controller):
    name = "persistentvolumeclaim-unused"
    workers = 2

    def register_watches(self) -> None:
        self.claims = self.watch(ResourceName["PersistentVolumeClaim"](CLAIMS))
        self.pods = self.watch(
            ResourceName["Pod"]("pods"), lambda key, old, new: _used_claims(old) ^ _used_claims(new), after_sync=True
        )
        index_pods_by_claim(self, self.pods)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        claim = self.claims.get(key)
        return [] if claim is None else reconcile(claim, self.pods.by_index(BY_CLAIM, key), self.clock.wall())


def _used_claims(pod: Pod | None) -> set[str]:
    return set() if pod is None or is_terminal(pod) else set(claim_keys_of_pod(pod))
