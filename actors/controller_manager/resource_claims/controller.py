"""The ResourceClaim control loop. Its queue keys are `pod NAMESPACE/NAME` and `claim NAMESPACE/NAME`."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import BY_CONTROLLER, index_by_controller, namespace_of
from kubus.actors.controller_manager.resource_claims.claims import reconcile_claim
from kubus.actors.controller_manager.resource_claims.pods import (
    CLAIMS,
    TEMPLATES,
    claim_names,
    reconcile_pod,
    requests_devices,
)
from kubus.api.meta import controller_of, key_of
from kubus.runtime.objects import ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.resource_v1 import ResourceClaim, ResourceClaimTemplate

POD, CLAIM = "pod ", "claim "
BY_CLAIM, BY_TEMPLATE = "resource claim", "resource claim template"


class ResourceClaimController(Controller):
    name = "resourceclaim"
    component = "resource_claim"

    def register_watches(self) -> None:
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod)
        self.claims = self.watch(ResourceName["ResourceClaim"](CLAIMS), self._keys_affected_by_claim)
        self.templates = self.watch(ResourceName["ResourceClaimTemplate"](TEMPLATES), self._keys_affected_by_template)
        index_by_controller(self.caches, self.claims)
        self.caches.index(self.pods, BY_CLAIM, lambda pod: _namespaced_keys(pod, claim_names(pod).values()))
        self.caches.index(self.pods, BY_TEMPLATE, lambda pod: _namespaced_keys(pod, _claim_template_names(pod)))

    def object_of_key(self, key: str) -> ResourceClaim | Pod | None:
        return self.claims.get(key.removeprefix(CLAIM)) or self.pods.get(key.removeprefix(POD))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if key.startswith(CLAIM):
            claim = self.claims.get(key.removeprefix(CLAIM))
            if claim is None:
                return []
            return reconcile_claim(claim, lambda name: self.pods.get(f"{namespace_of(claim)}/{name}"))
        pod = self.pods.get(key.removeprefix(POD))
        return [] if pod is None or not requests_devices(pod) else self._actions_for_pod(pod)

    def _actions_for_pod(self, pod: Pod) -> list[Action]:
        namespace = namespace_of(pod)
        named = [self.claims.get(f"{namespace}/{name}") for name in claim_names(pod).values()]
        owned = self.claims.by_index(BY_CONTROLLER, pod["metadata"]["uid"])
        templates = [self.templates.get(f"{namespace}/{name}") for name in _claim_template_names(pod)]
        return reconcile_pod(pod, _index_by_name([*named, *owned]), _index_by_name(templates))

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        pod = new or old
        if pod is None or not requests_devices(pod):
            return ()
        names = {name for one in (old, new) if one is not None for name in claim_names(one).values()}
        return [POD + key, *(f"{CLAIM}{namespace_of(pod)}/{name}" for name in sorted(names))]

    def _keys_affected_by_claim(self, key: str, old: ResourceClaim | None, new: ResourceClaim | None) -> Iterable[str]:
        keys = [CLAIM + key, *self._pod_keys_by_index(BY_CLAIM, key)]
        owner = controller_of(new or old or {"metadata": {}})
        return [*keys, f"{POD}{key.partition('/')[0]}/{owner['name']}"] if owner is not None else keys

    def _keys_affected_by_template(
        self, key: str, old: ResourceClaimTemplate | None, new: ResourceClaimTemplate | None
    ) -> Iterable[str]:
        return self._pod_keys_by_index(BY_TEMPLATE, key) if new is not None else ()

    def _pod_keys_by_index(self, index: str, value: str) -> list[str]:
        return [POD + key_of(pod) for pod in self.pods.by_index(index, value)]


def _namespaced_keys(pod: Pod, names: Iterable[str]) -> list[str]:
    return [f"{namespace_of(pod)}/{name}" for name in names]


def _claim_template_names(pod: Pod) -> list[str]:
    pod_claims = pod["spec"].get("resourceClaims") or ()
    return [one["resourceClaimTemplateName"] for one in pod_claims if one.get("resourceClaimTemplateName")]


def _index_by_name[ObjectT: ReadOnlyObject](found: Iterable[ObjectT | None]) -> dict[str, ObjectT]:
    return {one["metadata"]["name"]: one for one in found if one is not None}
