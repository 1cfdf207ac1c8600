"""Which Pods a fault affects while they come and go, and which of their packets."""

import pytest

from kubus.actors.kubelet.faults.messages import EVERY_ADDRESS, DropPackets, EmulateNetwork
from kubus.chaos.faults import PodFault, PodSelection
from kubus.chaos.faults.pod_selection import Members, assign, service_backends, uid_of

ALL = PodSelection(("default",))


def pod(name: str) -> dict:
    metadata = {"name": name, "uid": name, "namespace": "default", "labels": {"app": name[0], "name": name}}
    return {"metadata": metadata, "spec": {}, "status": {"phase": "Running", "podIP": f"ip-{name}"}}


A1, A2, A3, B1, B2 = map(pod, ("a1", "a2", "a3", "b1", "b2"))


def test_a_fault_stays_with_its_pod_when_the_label_moves():
    members = Members(ALL, [A1], [A1, A2])
    members.update([A2], [A1, A2])
    assert members.pods == [A1]


def test_a_new_pod_joins_only_if_there_is_a_vacancy():
    everyone, one = Members(ALL, [A1], [A1]), Members(PodSelection(("default",), count=1), [A1], [A1])
    for members in (everyone, one):
        members.update([A1, A2], [A1, A2])
    assert (everyone.pods, one.pods) == ([A1, A2], [A1])
    one.update([A2], [A2])
    assert one.pods == [A2]


def test_one_peer_is_not_the_pod_itself():
    for seed in range(10):
        assert Members(PodSelection(("default",), count=1, seed=seed), [A1, A2], (), opposite=[A1]).pods == [A2]


def test_the_seed_chooses_the_pods_and_a_percentage_is_rounded_up():
    def choose(seed: int) -> tuple[str, ...]:
        return tuple(map(uid_of, Members(PodSelection(("default",), percent=34, seed=seed), [A1, A2, A3], ()).pods))

    assert list(map(choose, range(20))) == list(map(choose, range(20)))
    assert set(map(choose, range(20))) == {("a1", "a2"), ("a1", "a3"), ("a2", "a3")}


@pytest.mark.parametrize(("part", "sizes"), [("minority", [1, 1, 1, 1, 2]), ("majority", [1, 2, 2, 3, 3])])
def test_a_part_and_the_others_divide_the_pods(part, sizes):
    for count, size in enumerate(sizes, 1):
        pods = [A1, A2, A3, B1, B2][:count]
        own = Members(PodSelection(("default",), part=part), pods, pods)
        others = Members(PodSelection(("default",), part="others"), pods, pods, own.pods)
        assert len(own.pods) == size and sorted(own.pods + others.pods, key=uid_of) == pods
        pods[pods.index(own.pods[0])] = replacement = pod("c1")
        own.update(pods, pods)
        others.update(pods, pods, own.pods)
        assert replacement in own.pods and replacement not in others.pods


@pytest.mark.parametrize(
    ("effect", "direction", "expected"),
    [
        (DropPackets(), "to", {"a1": (("ip-b1",), ()), "b1": ((), ("ip-a1",))}),
        (DropPackets(), "from", {"a1": ((), ("ip-b1",)), "b1": (("ip-a1",), ())}),
        (EmulateNetwork(5), "to", {"a1": (("ip-b1",), ())}),
        (EmulateNetwork(5), "both", {"a1": (("ip-b1",), ()), "b1": (("ip-a1",), ())}),
    ],
)
def test_only_a_partition_applies_at_both_ends(effect, direction, expected):
    found = assign(PodFault(ALL, effect, peers=ALL, direction=direction), [A1], [B1])
    assert {uid_of(each.pod): (each.destinations, each.sources) for each in found} == expected


def test_peers_that_are_gone_do_not_mean_all_addresses():
    assert assign(PodFault(ALL, DropPackets(), peers=ALL), [A1], []) == []
    assert assign(PodFault(ALL, DropPackets(), peers=ALL), [A1], [A1]) == []
    assert assign(PodFault(ALL, DropPackets()), [A1], [])[0].destinations == EVERY_ADDRESS


def test_a_service_is_included_only_if_all_of_its_pods_are_peers():
    services = [
        {"metadata": {"namespace": "default"}, "spec": {"selector": selector, "clusterIPs": [name]}}
        for name, selector in {
            "both": {"app": "b"},
            "one": {"name": "b1"},
            "none": {"app": "c"},
            "manual": None,
        }.items()
    ]
    backends = service_backends(services, [A1, B1, B2])
    (found,) = assign(PodFault(ALL, EmulateNetwork(5), peers=ALL), [A1], [B1], services=backends)
    assert found.destinations == ("ip-b1", "one")
