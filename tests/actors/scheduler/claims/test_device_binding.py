"""Tests for reserving ResourceClaims and waiting for device binding conditions."""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

import pytest

from kubus.actors.scheduler.binding import BindingError
from kubus.actors.scheduler.claims.device_binding import BINDING_CONDITIONS_TIMEOUT_S, ResourceClaimBinder
from kubus.actors.scheduler.claims.device_claims import RESOURCE_CLAIMS_RESOURCE
from kubus.actors.scheduler.claims.pod_devices import ClaimReservation
from kubus.runtime.clock import ManualClock
from tests.actors.scheduler.devices.offers import claim, request
from tests.actors.scheduler.objects import Object, pod
from tests.simulated.faults import device_world

CONDITIONS = {"bindingConditions": ["attached"], "bindingFailureConditions": ["broken"]}
RESULT = {"request": "gpu", "driver": "d", "pool": "n1", "device": "a"}


class Claims:
    """A store of one claim, and a binding that knows what is in it at once."""

    def __init__(self) -> None:
        self.store = device_world.Store(Random(1))
        self.store.fault_rate = 0.0
        self.clock = ManualClock()
        self.pods = {"default/p": pod("p")}
        self.binding = ResourceClaimBinder(
            self.store, lambda key: self.claim, self.pods.get, lambda key, obj: None, lambda: None, self.clock
        )
        self.store.put(device_world.CLAIMS, claim(request()))

    @property
    def claim(self) -> Object:
        return self.store.objects[device_world.CLAIMS, "default/c"]

    def set_conditions(self, **conditions: str) -> None:
        """Set a device condition as its driver would."""
        reported = [{"type": name, "status": status, "reason": "Told"} for name, status in conditions.items()]
        devices = [{**RESULT, "conditions": reported}]
        self.store.put(device_world.CLAIMS, {**self.claim, "status": {**self.claim["status"], "devices": devices}})
        self.binding.changes.notify(RESOURCE_CLAIMS_RESOURCE, "default/c")

    async def reserve(self, **result: object) -> None:
        allocation = {"devices": {"results": [{**RESULT, **result}]}}
        await self.binding.reserve(pod("p"), [ClaimReservation("default/c", allocation)])


def run(scenario: Callable[[Claims], Awaitable[None]]) -> None:
    async def main() -> None:
        await scenario(Claims())

    asyncio.run(main())


def test_reservation_writes_allocation_and_pod_to_claim() -> None:
    async def scenario(claims: Claims) -> None:
        await claims.reserve()
        assert claims.claim["metadata"]["finalizers"] == ["resource.kubernetes.io/delete-protection"]
        status = claims.claim["status"]
        assert status["reservedFor"] == [{"resource": "pods", "name": "p", "uid": "uid-p"}]
        assert status["allocation"]["allocationTimestamp"] == "2023-11-14T22:13:20Z"
        written = len(claims.store.log)
        await claims.reserve()
        assert len(claims.store.log) == written
        with pytest.raises(BindingError, match="claim default/c got allocated elsewhere in the meantime"):
            await claims.reserve(device="b")

        await claims.binding.release(pod("p"), ["default/c"])
        assert claims.claim["status"].keys() == {"allocation"}
        await claims.binding.release(pod("p"), ["default/c"], deallocate=True)
        assert claims.claim["status"] == {}

    run(scenario)


def test_a_pod_waits_until_its_devices_are_ready() -> None:
    async def scenario(claims: Claims) -> None:
        calls: list[int] = []
        await claims.reserve(**CONDITIONS)
        waits = asyncio.create_task(
            claims.binding.wait_for_binding_conditions(
                pod("p"), [ClaimReservation("default/c", None)], lambda: calls.append(1)
            )
        )
        for conditions in ({"other": "True"}, {"attached": "False"}):
            claims.set_conditions(**conditions)
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            assert not waits.done()
        claims.set_conditions(attached="True")
        await waits
        assert calls == [1]

    run(scenario)


ENDS: dict[str, tuple[Callable[[Claims], object], str]] = {
    "the driver says so": (lambda claims: claims.set_conditions(broken="True"), "claim c binding failed: reason=Told"),
    "the pod is gone": (lambda claims: claims.pods.clear(), "pod default/p is gone"),
    "it takes too long": (lambda claims: claims.clock.advance(BINDING_CONDITIONS_TIMEOUT_S), "device binding timeout"),
}


@pytest.mark.parametrize("name", ENDS)
def test_binding_fails_if_devices_do_not_become_ready(name: str) -> None:
    async def scenario(claims: Claims) -> None:
        await claims.reserve(**CONDITIONS)
        do, expected = ENDS[name]
        do(claims)
        with pytest.raises(BindingError, match=expected):
            await claims.binding.wait_for_binding_conditions(
                pod("p"), [ClaimReservation("default/c", None)], lambda: None
            )

    run(scenario)
