"""Tests for the device allocator, with table-driven and seeded random cases."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kubus.actors.scheduler.devices.requests import AllocationError
from tests.actors.scheduler.devices.offers import (
    DRIVER,
    Object,
    a_slice,
    allocate,
    allocator,
    claim,
    device,
    device_class,
    names,
    node,
    request,
    selectors,
    wanted,
)

MODEL = f"device.attributes['{DRIVER}'].model"


def model(name: str, kind: str, **more: object) -> Object:
    return device(name, attributes={"model": {"string": kind}}, **more)


FOUR = a_slice(model("a", "small"), model("b", "large"), model("c", "small"), model("d", "large"))
TAINTED = a_slice(
    device("sick", taints=[{"key": "health", "value": "bad", "effect": "NoExecute"}]),
    device("odd", taints=[{"key": "health", "value": "odd", "effect": "None"}]),
)
MEMORY = [{"name": "gpu", "counters": {"memory": {"value": "8Gi"}}}]


def part(name: str, memory: str) -> Object:
    return device(name, consumesCounters=[{"counterSet": "gpu", "counters": {"memory": {"value": memory}}}])


PARTITIONS = (
    a_slice(sharedCounters=MEMORY, name="counters", of=2),
    a_slice(part("whole", "8Gi"), part("half", "4Gi"), part("other-half", "4Gi"), name="parts", of=2),
)
ROOTS = a_slice(
    *(
        device(name, attributes={"root": {"ints": roots}})
        for name, roots in (("a", [1, 2]), ("b", [2, 3]), ("c", [3, 1]))
    ),
    device("d", attributes={"root": {"int": 2}}),
)
SMALL = selectors(f"{MODEL} == 'small'")


@pytest.mark.parametrize(
    ("slices", "claims", "expected"),
    [
        ([FOUR], [claim(request(count=2))], ["a", "b"]),
        ([FOUR], [claim(request(selectors=selectors(f"{MODEL} == 'large'")))], ["b"]),
        ([FOUR], [claim(request(selectors=SMALL, count=3))], []),
        ([FOUR], [claim(request(count=0, selectors=SMALL))], ["a", "c"]),
        ([FOUR], [claim(request(count=0, selectors=selectors("false")))], []),
        # a later request gets what it needs from an earlier one, which has others to choose from
        ([FOUR], [claim(request("any", count=2), request("small", selectors=SMALL, count=2))], ["b", "d", "a", "c"]),
        ([FOUR], [claim(request("one")), claim(request("two", selectors=SMALL, count=2), name="d")], ["b", "a", "c"]),
        ([FOUR], [claim(request("all", count=0)), claim(request("more"), name="d")], []),
        (
            [FOUR],
            [claim(request(count=2), constraints=[{"matchAttribute": f"{DRIVER}/model"}])],
            ["a", "c"],
        ),
        (
            [FOUR],
            [claim(request("x"), request("y"), constraints=[{"distinctAttribute": f"{DRIVER}/model"}])],
            ["a", "b"],
        ),
        ([FOUR], [claim(request(), constraints=[{"matchAttribute": "other.example.com/model"}])], []),
        ([ROOTS], [claim(request(count=3), constraints=[{"matchAttribute": f"{DRIVER}/root"}])], ["a", "b", "d"]),
        ([ROOTS], [claim(request(count=2), constraints=[{"distinctAttribute": f"{DRIVER}/root"}])], ["c", "d"]),
        (
            [ROOTS],
            [claim(request(count=0, selectors=selectors(f"device.attributes['{DRIVER}'].root.includes(2)")))],
            ["a", "b", "d"],
        ),
        ([TAINTED], [claim(request())], ["odd"]),
        ([TAINTED], [claim(request(count=2))], []),
        ([TAINTED], [claim(request(count=2, tolerations=[{"key": "health", "operator": "Exists"}]))], ["sick", "odd"]),
        ([TAINTED], [claim(request(count=2, tolerations=[{"key": "health", "value": "good"}]))], []),
        (PARTITIONS, [claim(request(count=2))], ["half", "other-half"]),
        (PARTITIONS, [claim(request(count=3))], []),
        ([PARTITIONS[1]], [claim(request())], []),  # a pool that is not complete
        ([a_slice(device("a")), a_slice(device("b"), name="newer", generation=2, of=2)], [claim(request())], []),
        ([a_slice(device("a")), a_slice(device("b"), name="newer", generation=2)], [claim(request())], ["b"]),
        ([a_slice(device("a"), device("a"))], [claim(request())], []),  # one that contradicts itself
        ([a_slice(device("a"), pool="n2")], [claim(request())], []),
        ([a_slice(device("a"), pool="all", allNodes=True)], [claim(request())], ["a"]),
    ],
)
def test_a_claim_gets_devices(slices: list[Object], claims: list[Object], expected: list[str]) -> None:
    assert names(allocate(allocator(device_class(), *slices), *claims)) == expected


def test_allocated_device_is_available_only_with_admin_access() -> None:
    made = allocator(device_class(), a_slice(device("a"), device("b")))
    assert names(allocate(made, claim(request(count=2)))) == ["a", "b"]
    assert allocate(made, claim(request(), name="d")) is None
    found = allocate(made, claim(request(adminAccess=True), name="admin"))
    assert found is not None and found.allocations["admin"]["devices"]["results"][0]["adminAccess"] is True
    assert made.in_use.set_allocation("admin", None)
    assert allocate(made, claim(request(), name="d")) is None  # what an administrator lets go was never theirs
    assert made.in_use.set_allocation("c", None)
    assert names(allocate(made, claim(request(), name="d"))) == ["a"]


def test_the_first_alternative_that_can_be_met_is_taken() -> None:
    made = allocator(device_class(), FOUR)
    first = {"name": "large", **wanted(selectors=selectors(f"{MODEL} == 'large'"), count=2)}
    either = {"name": "gpu", "firstAvailable": [first, {"name": "any", **wanted()}]}
    config = [
        {"requests": [name], "opaque": {"driver": DRIVER, "parameters": {"for": name}}} for name in ("gpu/any", "gpu")
    ]
    best, second = (allocate(made, claim(either, name=name, config=config)) for name in ("c", "d"))
    assert best is not None and second is not None
    assert [one["request"] for one in best.allocations["c"]["devices"]["results"]] == ["gpu/large"] * 2
    assert [one["request"] for one in second.allocations["d"]["devices"]["results"]] == ["gpu/any"]
    assert (best.preference, second.preference) == (8, 7)
    config_requests = [
        [one["opaque"]["parameters"]["for"] for one in made["devices"]["config"]]
        for found in (best, second)
        for made in found.allocations.values()
    ]
    assert config_requests == [["gpu"], ["gpu/any", "gpu"]]


def test_allocation_includes_config_and_node_selector() -> None:
    opaque = {"opaque": {"driver": DRIVER, "parameters": {"mode": "fast"}}}
    zone = {"key": "zone", "operator": "In", "values": ["a"]}
    place = {"nodeSelector": {"nodeSelectorTerms": [{"matchExpressions": [zone]}]}}
    made = allocator(device_class(config=[opaque]), a_slice(device("a"), device("b"), pool="zone-a", **place))
    pending = claim(request("x"), request("y"), config=[{**opaque, "requests": ["y"]}])
    assert allocate(made, pending, on=node(zone="b")) is None
    found = allocate(made, pending, on=node(zone="a"))
    assert found is not None
    result = {"driver": DRIVER, "pool": "zone-a"}
    assert found.allocations["c"] == {
        "devices": {
            "results": [{"request": "x", "device": "a", **result}, {"request": "y", "device": "b", **result}],
            "config": [{"source": "FromClass", **opaque}, {"source": "FromClaim", "requests": ["y"], **opaque}],
        },
        "nodeSelector": {"nodeSelectorTerms": [{"matchExpressions": [zone]}]},
    }


def test_per_device_node_selection_is_respected() -> None:
    spread = [device("a", nodeName="n1"), device("b", nodeName="n2"), device("c", allNodes=True)]
    made = allocator(device_class(), a_slice(*spread, pool="net", perDeviceNodeSelection=True))
    assert names(allocate(made, claim(request(count=0)), on=node("n2"))) == ["b", "c"]
    assert names(allocate(made, claim(request(), name="d"))) == ["a"]


@pytest.mark.parametrize(
    ("policy", "requested", "taken"),
    [
        (None, "3Gi", ["3Gi", "3Gi", "3Gi"]),
        (None, None, ["10Gi"]),
        ({"default": "4Gi"}, None, ["4Gi", "4Gi"]),
        ({"default": "4Gi", "validValues": ["4Gi", "6Gi"]}, "5Gi", ["6Gi"]),
        ({"default": "4Gi", "validValues": ["4Gi", "6Gi"]}, "7Gi", []),
        ({"default": "2Gi", "validRange": {"min": "2Gi", "step": "2Gi"}}, "3Gi", ["4Gi", "4Gi"]),
        ({"default": "2Gi", "validRange": {"min": "2Gi", "max": "4Gi"}}, "5Gi", []),
    ],
)
def test_claims_share_a_device_as_long_as_it_has_capacity(
    policy: Object | None, requested: str | None, taken: list[str]
) -> None:
    memory = {"value": "10Gi"} | ({"requestPolicy": policy} if policy else {})
    shared = device("a", allowMultipleAllocations=True, capacity={"memory": memory})
    made = allocator(device_class(), a_slice(shared))
    capacity = {"capacity": {"requests": {f"{DRIVER}/memory": requested}}} if requested else {}
    found = [allocate(made, claim(request(**capacity), name=f"c{i}")) for i in range(5)]
    results = [one["devices"]["results"][0] for each in found if each for one in each.allocations.values()]
    assert [result["consumedCapacity"]["memory"] for result in results] == taken
    assert len({result["shareID"] for result in results}) == len(taken)


@pytest.mark.parametrize(
    ("pending", "why"),
    [
        (claim(request(device_class="none")), "request gpu: device class none does not exist"),
        (
            claim(request(selectors=selectors(f"device.attributes['{DRIVER}'].nothing == 1"))),
            f"claim c: selector #0 on device {DRIVER}/n1/a: CEL runtime error: no such key: nothing",
        ),
        (claim(request(selectors=selectors("device.driver"))), "claim c: selector #0 on device .* converted to bool"),
        (claim(request(count=33)), "claim c: number of requested devices 33 exceeds the claim limit of 32"),
    ],
)
def test_unsatisfiable_claim_raises_error(pending: Object, why: str) -> None:
    with pytest.raises(AllocationError, match=why):
        allocate(allocator(device_class(), FOUR), pending)


def test_allocation_mode_all_fails_while_pool_is_incomplete() -> None:
    made = allocator(device_class(), a_slice(device("a"), of=2))
    with pytest.raises(
        AllocationError, match=f"asks for all devices, but resource pool {DRIVER}/n1 is currently being updated"
    ):
        allocate(made, claim(request(count=0)))


STEPS = st.lists(st.tuples(st.integers(0, 5), st.integers(0, 3), st.sampled_from(["n1", "n2"])), max_size=25)


@settings(max_examples=200)
@given(STEPS)
def test_no_device_is_allocated_twice(steps: list[tuple[int, int, str]]) -> None:
    """Claims come and go in any order; partitions of a device never take more than it has."""
    own = a_slice(device("own-0"), device("own-1"), pool="own", nodeName="n1")
    shared = a_slice(device("net-0"), device("net-1"), pool="net", allNodes=True)
    made = allocator(device_class(), own, shared, *PARTITIONS)
    held: dict[str, list[str]] = {}
    for number, count, at in steps:
        name = f"c{number}"
        if held.pop(name, None):
            made.in_use.set_allocation(name, None)
        elif found := allocate(made, claim(request(count=count), name=name), on=node(at)):
            held[name] = names(found)
        given = [one for each in held.values() for one in each]
        assert len(set(given)) == len(given)
        assert sum({"whole": 8, "half": 4, "other-half": 4}.get(one, 0) for one in given) <= 8
