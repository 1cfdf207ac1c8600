"""Evicts Pods that use devices with NoExecute taints, immediately or when the toleration expires (KEP-5055).

A driver taints a device in its ResourceSlice, for example when the device is unhealthy. An administrator does so
with a DeviceTaintRule. The tolerations are read from the ResourceClaim's allocation.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, update_status_if_changed
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import namespace_of
from kubus.actors.controller_manager.nodes.taint_eviction import EvictorIdentity, evict_when_due
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.resource_claims.pods import CLAIMS, claim_names, requests_devices
from kubus.actors.controller_manager.resource_claims.taint_rule_status import RuleImpact, needs_status, rule_status
from kubus.api.meta import is_terminating, key_of
from kubus.api.objects.device_taints import TAINT_RULES, has_taint_rules, rule_selects
from kubus.api.objects.pods import NEVER, is_terminal
from kubus.api.objects.resource_claims import allocation_results
from kubus.api.objects.taints import EVICTING_EFFECTS, tolerates, with_effects
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.resource_v1 import (
        DeviceRequestAllocationResult,
        DeviceTaint,
        DeviceTaintRule,
        ResourceClaim,
        ResourceSlice,
    )


SLICES = "resourceslices.resource.k8s.io"
BY_POOL = "device pool"
DEVICE_TAINT_EVICTOR = EvictorIdentity(
    "DeviceTaintManagerEviction", "DeletionByDeviceTaintManager", "Device Taint manager"
)


def eviction_time(result: DeviceRequestAllocationResult, taints: Iterable[DeviceTaint]) -> float:
    """Return when a device's NoExecute taints evict its Pods, or NEVER if the claim tolerates them indefinitely."""
    due = NEVER
    for taint in taints:
        tolerated_s = [one.get("tolerationSeconds") for one in result.get("tolerations") or () if tolerates(one, taint)]
        limits_s = [seconds for seconds in tolerated_s if seconds is not None]
        if len(limits_s) == len(tolerated_s):
            due = min(due, to_epoch_seconds(taint.get("timeAdded")) + max(min(limits_s, default=0), 0))
    return due


def device_no_execute_taints(slices: Iterable[ResourceSlice], device: str) -> list[DeviceTaint]:
    """Return a device's NoExecute taints from the newest generation of its pool's ResourceSlices."""
    known = list(slices)
    newest = max((_pool_generation(one) for one in known), default=0)
    devices = [
        one for found in known if _pool_generation(found) == newest for one in found["spec"].get("devices") or ()
    ]
    return [
        taint for one in devices if one["name"] == device for taint in with_effects(one.get("taints"), EVICTING_EFFECTS)
    ]


class DeviceTaintEvictionController(Controller):
    """A Pod's key evicts the Pod. A rule's key, which has no namespace, updates the rule's status."""

    name = "device-taint-eviction"
    throttles_slow_keys = True

    def register_watches(self) -> None:
        self.rules = (
            self.watch(ResourceName["DeviceTaintRule"](TAINT_RULES), self._keys_affected_by_rule)
            if has_taint_rules()
            else None
        )
        self._evicted: Counter[str] = Counter()  # Pods, by the name of the rule
        self._evicting: dict[str, list[str]] = {}  # the key of a Pod that is being deleted -> the rules that cause it
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod)
        self.claims = self.watch(ResourceName["ResourceClaim"](CLAIMS), self._keys_affected_by_claim)
        self.slices = self.watch(ResourceName["ResourceSlice"](SLICES), self._keys_affected_by_slice)
        self.caches.index(
            self.claims, BY_POOL, lambda claim: {_pool_key_of_result(result) for result in allocation_results(claim)}
        )
        self.caches.index(self.slices, BY_POOL, lambda found: (_pool_key_of_slice(found),))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        now = self.clock.wall()
        if self.rules is not None and (rule := self.rules.get(key)) is not None and needs_status(rule):
            return update_status_if_changed(TAINT_RULES, rule, rule_status(rule, self._measure_impact(rule), now))
        pod = self.pods.get(key)
        if pod is None or not _is_evictable(pod):
            return []
        due_by_rule = {key_of(rule): self._eviction_time_by_rule(pod, rule) for rule in self._no_execute_rules()}
        if causes := [name for name, due in due_by_rule.items() if due <= now]:
            self._evicting[key] = causes
        due = min((*self._eviction_times_by_drivers(pod), *due_by_rule.values()), default=NEVER)
        return evict_when_due(pod, due, now, DEVICE_TAINT_EVICTOR)

    def _devices_of(self, pod: Pod) -> Iterator[DeviceRequestAllocationResult]:
        for name in claim_names(pod).values():
            claim = self.claims.get(f"{namespace_of(pod)}/{name}")
            if claim is not None and pod["metadata"]["uid"] in _reserving_pods(claim).values():
                yield from allocation_results(claim)

    def _eviction_times_by_drivers(self, pod: Pod) -> Iterator[float]:
        for result in self._devices_of(pod):
            slices = self.slices.by_index(BY_POOL, _pool_key_of_result(result))
            yield eviction_time(result, device_no_execute_taints(slices, result["device"]))

    def _eviction_time_by_rule(self, pod: Pod, rule: DeviceTaintRule) -> float:
        """Return when a rule evicts a Pod, or would do so if its effect were NoExecute."""
        taints: list[DeviceTaint] = [{**rule["spec"]["taint"], "effect": "NoExecute"}]
        return min((eviction_time(result, taints) for result in _selected(rule, self._devices_of(pod))), default=NEVER)

    def _no_execute_rules(self) -> list[DeviceTaintRule]:
        rules = () if self.rules is None else self.rules.list()
        return [rule for rule in rules if rule["spec"]["taint"]["effect"] == "NoExecute"]

    def _pods_with_selected_devices(self, rule: DeviceTaintRule) -> set[str]:
        claims = (claim for claim in self.claims.list() if _selected(rule, allocation_results(claim)))
        return {f"{namespace_of(claim)}/{name}" for claim in claims for name in _reserving_pods(claim)}

    def _measure_impact(self, rule: DeviceTaintRule) -> RuleImpact:
        specs = (resource_slice["spec"] for resource_slice in self.slices.list())
        published = {
            (spec["driver"], spec["pool"]["name"], device["name"])
            for spec in specs
            for device in spec.get("devices") or ()
        }
        pods = filter(None, map(self.pods.get, self._pods_with_selected_devices(rule)))
        return RuleImpact(
            sum(rule_selects(rule, *device) for device in published),
            sum(len(_selected(rule, allocation_results(claim))) for claim in self.claims.list()),
            [key_of(pod) for pod in pods if _is_evictable(pod) and self._eviction_time_by_rule(pod, rule) != NEVER],
            self._evicted[key_of(rule)],
        )

    def _keys_affected_by_rule(
        self, key: str, old: DeviceTaintRule | None, new: DeviceTaintRule | None
    ) -> Iterable[str]:
        if old is None or new is None:
            del self._evicted[key]
        if new is None or (old is not None and old["spec"] == new["spec"]):
            return (key,)
        return (key, *sorted(self._pods_with_selected_devices(new)))

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if _is_evictable(old) == _is_evictable(new):
            return ()
        self._evicted.update(self._evicting.pop(key, ()))
        return (key, *map(key_of, self._no_execute_rules()))

    def _keys_affected_by_claim(self, key: str, old: ResourceClaim | None, new: ResourceClaim | None) -> Iterable[str]:
        if new is None or (old is not None and old.get("status") == new.get("status")):
            return ()
        return [
            *(f"{namespace_of(new)}/{name}" for name in _reserving_pods(new)),
            *map(key_of, self._no_execute_rules()),
        ]

    def _keys_affected_by_slice(self, key: str, old: ResourceSlice | None, new: ResourceSlice | None) -> Iterable[str]:
        """Return the Pods that use devices from a changed ResourceSlice's pool, if a NoExecute taint is involved."""
        changed = [one for one in (old, new) if one is not None]
        devices = (device for resource_slice in changed for device in resource_slice["spec"].get("devices") or ())
        if not any(with_effects(device.get("taints"), EVICTING_EFFECTS) for device in devices):
            return ()
        claims = [claim for one in changed for claim in self.claims.by_index(BY_POOL, _pool_key_of_slice(one))]
        return {f"{namespace_of(claim)}/{name}" for claim in claims for name in _reserving_pods(claim)}


def _is_evictable(pod: Pod | None) -> bool:
    if pod is None or not requests_devices(pod):
        return False
    return bool(pod["spec"].get("nodeName")) and not is_terminating(pod) and not is_terminal(pod)


def _selected(
    rule: DeviceTaintRule, results: Iterable[DeviceRequestAllocationResult]
) -> list[DeviceRequestAllocationResult]:
    return [result for result in results if rule_selects(rule, result["driver"], result["pool"], result["device"])]


def _pool_generation(found: ResourceSlice) -> int:
    return found["spec"]["pool"].get("generation") or 0


def _reserving_pods(claim: ResourceClaim) -> dict[str, str]:
    """Return the Pods that a claim is reserved for, as a mapping from name to UID."""
    reserved = (claim.get("status") or {}).get("reservedFor") or ()
    return {one["name"]: one["uid"] for one in reserved if one["resource"] == "pods"}


def _pool_key_of_result(result: DeviceRequestAllocationResult) -> str:
    return f"{result['driver']}/{result['pool']}"


def _pool_key_of_slice(found: ResourceSlice) -> str:
    return f"{found['spec']['driver']}/{found['spec']['pool']['name']}"
