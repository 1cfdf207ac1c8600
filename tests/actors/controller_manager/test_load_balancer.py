"""Tests for the allocation and release of addresses for Services of type LoadBalancer."""

import itertools
import json
from typing import Any

import pytest

from kubus.actors.controller_manager.load_balancer import controller
from kubus.actors.controller_manager.load_balancer.backends import MAX_ADDRESSES
from kubus.actors.controller_manager.load_balancer.controller import ServiceController
from kubus.actors.controller_manager.load_balancer.pool import AddressPool, AddressUnavailableError
from kubus.actors.controller_manager.load_balancer.reconcile import FINALIZER, ingress_ips
from kubus.api.config import ClusterConfig, LoadBalancerConfig, NodeConfig
from kubus.api.load_balancer import ANNOUNCED_BY
from tests.actors.controller_manager.api_server import Faults, FaultyApiServer
from tests.actors.controller_manager.simulation import Simulation
from tests.support import port_claims

Object = dict[str, Any]

AT_NODES, POOL = LoadBalancerConfig(), LoadBalancerConfig(addresses=["10.0.0.200-10.0.0.201"])
SLICES = "endpointslices.discovery.k8s.io"


def cluster(config: LoadBalancerConfig = AT_NODES, nodes: int = 2, **faults: float) -> Simulation:
    simulation = Simulation(0, [ServiceController], **faults)
    master = NodeConfig(roles=["apiserver"], address="10.0.0.1")
    simulation.config = ClusterConfig(nodes={"m1": master}, load_balancer=config)
    for number in range(1, nodes + 1):
        put_node(simulation.world, f"w{number}", f"10.0.0.{number}")
    return simulation


def put_node(world: FaultyApiServer, name: str, *addresses: str, **labels: str) -> None:
    status = {
        "conditions": [{"type": "Ready", "status": "True"}],
        "addresses": [{"type": "InternalIP", "address": address} for address in addresses],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
    }
    world.put("nodes", {"metadata": {"name": name, "labels": labels}, "spec": {}, "status": status})


def put_service(world: FaultyApiServer, name: str, port: int = 80, **spec: Any) -> None:
    spec = {"type": "LoadBalancer", "ports": [{"port": port, "protocol": "TCP"}], "selector": {"app": name}} | spec
    world.put("services", {"metadata": {"name": name, "namespace": "default"}, "spec": spec, "status": {}})


def put_endpoint(world: FaultyApiServer, service: str, node: str, ready: bool = True) -> None:
    metadata = {"name": f"{service}-{node}", "namespace": "default", "labels": {"kubernetes.io/service-name": service}}
    endpoint = {"addresses": ["10.244.0.5"], "nodeName": node, "conditions": {"ready": ready}}
    world.put(SLICES, {"metadata": metadata, "addressType": "IPv4", "endpoints": [endpoint]})


def silence(world: FaultyApiServer, node: str, status: str = "Unknown") -> None:
    world.edit("nodes", node, {"status": {"conditions": [{"type": "Ready", "status": status}]}}, "status")


def service(world: FaultyApiServer, name: str) -> Object:
    return world.objects["services"][f"default/{name}"]


def addresses(simulation: Simulation, name: str) -> list[str]:
    """What a Service shows once all is done."""
    simulation.run()
    status = service(simulation.world, name)["status"]
    return [point["ip"] for point in (status.get("loadBalancer") or {}).get("ingress") or ()]


def announcer(simulation: Simulation, name: str) -> str:
    simulation.run()
    return service(simulation.world, name)["status"]["conditions"][0]["message"]


def test_service_uses_node_addresses_without_pool():
    simulation = cluster()
    put_service(simulation.world, "web")
    assert addresses(simulation, "web") == ["10.0.0.1", "10.0.0.2"]
    assert service(simulation.world, "web")["metadata"]["finalizers"] == [FINALIZER]
    put_node(simulation.world, "w3", "10.0.0.3")
    put_node(simulation.world, "w4", "10.0.0.4", **{"node.kubernetes.io/exclude-from-external-load-balancers": ""})
    silence(simulation.world, "w1")
    assert addresses(simulation, "web") == ["10.0.0.2", "10.0.0.3"]
    for node in ("w2", "w3"):
        silence(simulation.world, node)
    assert addresses(simulation, "web") == ["10.0.0.2", "10.0.0.3"], "nobody is better, so it stays"


def test_node_addresses_are_limited_and_failed_node_is_replaced():
    simulation = cluster(nodes=30)
    put_service(simulation.world, "web")
    before = addresses(simulation, "web")
    assert len(before) == MAX_ADDRESSES
    simulation.check = lambda: silence(simulation.world, "w1")
    after = addresses(simulation, "web")
    assert len(after) == MAX_ADDRESSES and set(before) - set(after) == {"10.0.0.1"}


def test_node_port_is_exclusive_until_released():
    simulation = cluster()
    put_service(simulation.world, "a")
    assert addresses(simulation, "a")
    put_service(simulation.world, "b")
    assert addresses(simulation, "b") == service(simulation.world, "b")["spec"]["clusterIPs"]
    assert announcer(simulation, "b") == "none"
    assert any(
        "port 80/TCP of the nodes belongs to Service default/a" in message
        for _, _, message in simulation.recorder.events
    )
    simulation.world.edit("services", "default/a", {"spec": {"ports": [{"port": 81, "protocol": "TCP"}]}})
    assert addresses(simulation, "b") == addresses(simulation, "a") == ["10.0.0.1", "10.0.0.2"]


def test_first_service_keeps_the_node_addresses_under_a_new_leader():
    simulation = cluster()
    for name in "bac":  # each run starts a new controller
        put_service(simulation.world, name)
        simulation.run()
    assert addresses(simulation, "b") == ["10.0.0.1", "10.0.0.2"]
    for later in (service(simulation.world, name) for name in "ac"):
        assert later["status"]["loadBalancer"]["ingress"] == [{"ip": later["spec"]["clusterIP"], "ipMode": "Proxy"}]


def test_service_has_its_cluster_ip_while_the_nodes_have_only_loopback():
    simulation = cluster(nodes=0)
    put_service(simulation.world, "web")
    assert addresses(simulation, "web") == []
    put_node(simulation.world, "w1", "127.0.0.1")
    assert addresses(simulation, "web") == service(simulation.world, "web")["spec"]["clusterIPs"]
    put_node(simulation.world, "w2", "10.0.0.2")
    assert addresses(simulation, "web") == ["10.0.0.2"]


def test_later_service_that_requests_a_node_address_gets_no_other():
    simulation = cluster()
    put_service(simulation.world, "a")
    assert addresses(simulation, "a")
    put_service(simulation.world, "b", loadBalancerIP="10.0.0.1")
    assert addresses(simulation, "b") == []


@pytest.mark.parametrize("port", [22, 6443, 10250, 10256])
def test_reserved_node_ports_are_not_allocated(port: int):
    simulation = cluster()
    put_service(simulation.world, "web", port)
    assert addresses(simulation, "web") == []
    assert "SyncLoadBalancerFailed" in {reason for _, reason, _ in simulation.recorder.events}


def test_node_with_conflicting_host_port_is_skipped():
    def put_pod(name: str, node: str, app: str) -> None:
        ports = [{"containerPort": 80, "hostPort": 80, "protocol": "TCP"}]
        spec = {"nodeName": node, "containers": [{"name": "c", "image": "c:1", "ports": ports}]}
        metadata = {"name": name, "namespace": "default", "labels": {"app": app}}
        simulation.world.put("pods", {"metadata": metadata, "spec": spec})

    simulation = cluster()
    put_service(simulation.world, "web")
    put_pod("behind-it", "w1", "web")
    put_pod("another", "w2", "other")
    assert addresses(simulation, "web") == ["10.0.0.1"]


@pytest.mark.parametrize(
    ("policy", "expected"), [({"restartPolicy": "Always"}, ["10.0.0.1"]), ({}, ["10.0.0.1", "10.0.0.2"])]
)
def test_host_port_of_an_init_container_conflicts_only_if_it_is_a_sidecar(policy, expected):
    init = {"name": "i", "image": "c:1", "ports": [{"containerPort": 80, "hostPort": 80}], **policy}
    spec = {"nodeName": "w2", "initContainers": [init], "containers": [{"name": "c", "image": "c:1"}]}
    simulation = cluster()
    put_service(simulation.world, "web")
    simulation.world.put("pods", {"metadata": {"name": "another", "namespace": "default"}, "spec": spec})
    assert addresses(simulation, "web") == expected


def test_local_traffic_policy_uses_nodes_with_endpoints():
    simulation = cluster(nodes=3)
    put_service(simulation.world, "web", externalTrafficPolicy="Local")
    assert len(addresses(simulation, "web")) == 3
    put_endpoint(simulation.world, "web", "w1", ready=False)
    put_endpoint(simulation.world, "web", "w2")
    assert addresses(simulation, "web") == ["10.0.0.2"]


def test_pool_assigns_unique_addresses_until_exhausted():
    simulation = cluster(POOL)
    for name in "abc":
        put_service(simulation.world, name)
    found = {name: addresses(simulation, name) for name in "abc"}
    assert sorted(sum(found.values(), [])) == ["10.0.0.200", "10.0.0.201"]
    (waiting,) = (name for name in "abc" if not found[name])
    gone = "a" if waiting != "a" else "b"
    simulation.world.remove("services", service(simulation.world, gone))
    assert addresses(simulation, waiting) == found[gone]
    assert f"default/{gone}" not in simulation.world.objects["services"], "its finalizer is gone, too"


def test_service_can_request_pool_address():
    simulation = cluster(POOL)
    put_service(simulation.world, "a", loadBalancerIP="10.0.0.201")
    assert addresses(simulation, "a") == ["10.0.0.201"]
    put_service(simulation.world, "b", loadBalancerIP="10.0.0.201")
    put_service(simulation.world, "c", loadBalancerIP="192.0.2.1")
    assert addresses(simulation, "b") == addresses(simulation, "c") == []
    simulation.world.edit("services", "default/a", {"spec": {"loadBalancerIP": "10.0.0.200"}})
    assert (addresses(simulation, "a"), addresses(simulation, "b")) == (["10.0.0.200"], ["10.0.0.201"])


def test_announcer_fails_over_to_another_node():
    simulation = cluster(POOL)
    put_service(simulation.world, "web")
    first = announcer(simulation, "web")
    lost, other = ("w1", "10.0.0.2") if first == "10.0.0.1" else ("w2", "10.0.0.1")
    silence(simulation.world, lost)
    assert announcer(simulation, "web") == other
    silence(simulation.world, lost, "True")
    assert announcer(simulation, "web") == other, "it stays: connections would break"


def test_changing_service_type_releases_address():
    simulation = cluster(POOL)
    put_service(simulation.world, "web")
    assert addresses(simulation, "web")
    simulation.world.edit("services", "default/web", {"spec": {"type": "ClusterIP"}})
    assert addresses(simulation, "web") == []
    metadata = service(simulation.world, "web")["metadata"]
    assert not metadata.get("finalizers") and not metadata.get("annotations")
    assert [reason for _, reason, _ in simulation.recorder.events] == ["EnsuredLoadBalancer", "DeletedLoadBalancer"]


def test_load_balancer_class_selects_controller():
    simulation = cluster()
    put_service(simulation.world, "others", loadBalancerClass="example.org/lb")
    assert addresses(simulation, "others") == []
    simulation = cluster(LoadBalancerConfig(class_name="example.org/lb"))
    put_service(simulation.world, "ours", loadBalancerClass="example.org/lb")
    put_service(simulation.world, "others")
    assert addresses(simulation, "ours") and not addresses(simulation, "others")


def give(world: FaultyApiServer, name: str, address: str) -> None:
    """Set a Service's load balancer address, as another controller would."""
    ingress = [{"ip": address, "ipMode": "VIP"}]
    world.edit("services", f"default/{name}", {"status": {"loadBalancer": {"ingress": ingress}}}, "status")


@pytest.mark.parametrize("config", [POOL, AT_NODES])
def test_externally_managed_service_is_ignored(config: LoadBalancerConfig):
    simulation = cluster(config)
    for name in ("before", "later"):
        put_service(simulation.world, name, port=80 if name == "before" else 81)
    give(simulation.world, "before", "192.0.2.7")
    assert addresses(simulation, "before") == ["192.0.2.7"]
    assert "finalizers" not in service(simulation.world, "before")["metadata"]
    simulation.check = lambda: give(
        simulation.world, "later", "192.0.2.8"
    )  # another controller keeps setting its address
    assert addresses(simulation, "later") == ["192.0.2.8"]
    metadata = service(simulation.world, "later")["metadata"]
    assert not metadata.get("finalizers") and not metadata.get("annotations")
    assert ("later", "LoadBalancerHandedOver") in {event[:2] for event in simulation.recorder.events}


@pytest.mark.parametrize("config", [POOL, AT_NODES])
@pytest.mark.parametrize(
    "status",
    [
        {"loadBalancer": {"ingress": None}},  # as MetalLB does without a pool
        {"loadBalancer": {"ingress": None}, "conditions": None},
        {"loadBalancer": {"ingress": [{"ip": "OWN", "ipMode": "Proxy"}]}},
    ],
)
def test_controller_backs_off_while_another_overwrites_its_addresses(config: LoadBalancerConfig, status: Object):
    simulation, written_at = cluster(config), []
    world = simulation.world
    status = json.loads(json.dumps(status).replace("OWN", "10.0.0.200" if config.addresses else "10.0.0.1"))

    def overwrite() -> None:
        found = service(world, "web")
        ingress = (found["status"].get("loadBalancer") or {}).get("ingress")
        if ingress and ingress[0]["ipMode"] == "VIP" and len(written_at) < 7:
            written_at.append(simulation.clock.monotonic())
            world.edit("services", "default/web", {"status": status}, "status")

    put_service(world, "web")
    simulation.check = overwrite
    simulation.run()
    delays = [later - earlier for earlier, later in itertools.pairwise(written_at)]
    assert delays == pytest.approx([1, 5, 30, 120, 300, 300])
    assert [reason for _, reason, _ in simulation.recorder.events].count("LoadBalancerContested") == 7
    assert addresses(simulation, "web"), "the controller resumes when the other one has gone"


def test_service_has_no_finalizer_during_the_backoff():
    simulation, seen = cluster(), []
    world = simulation.world

    def clear_once() -> None:
        found = service(world, "web")
        if not seen and found["status"].get("conditions"):
            seen.append(True)
            world.edit("services", "default/web", {"status": {"loadBalancer": None, "conditions": None}}, "status")
        elif seen and seen[-1] != (has_finalizer := bool(found["metadata"].get("finalizers"))):
            seen.append(has_finalizer)

    put_service(world, "web")
    simulation.check = clear_once
    simulation.run()
    assert seen == [True, False, True]


def test_own_changes_cause_no_backoff():
    simulation, world = (made := cluster()), made.world
    changes = [
        lambda: put_node(world, "w3", "10.0.0.3"),
        lambda: world.edit("services", "default/web", {"spec": {"ports": [{"port": 22, "protocol": "TCP"}]}}),
        lambda: world.edit("services", "default/web", {"spec": {"ports": [{"port": 81, "protocol": "TCP"}]}}),
        lambda: world.edit("services", "default/web", {"spec": {"type": "NodePort"}}),
    ]
    writes = world.writes + 1

    def change_after_each_write() -> None:
        nonlocal writes
        if changes and world.writes > writes:
            changes.pop(0)()
            writes = world.writes

    put_service(world, "web")
    simulation.check = change_after_each_write
    assert addresses(simulation, "web") == changes == []
    assert "LoadBalancerContested" not in {reason for _, reason, _ in simulation.recorder.events}


def test_service_without_annotation_stays_managed():
    simulation = cluster(POOL)
    put_service(simulation.world, "web")
    given = addresses(simulation, "web")
    simulation.world.edit("services", "default/web", {"metadata": {"annotations": None, "finalizers": None}})
    assert addresses(simulation, "web") == given
    assert service(simulation.world, "web")["metadata"]["finalizers"] == [FINALIZER]


def test_disabled_controller_releases_addresses():
    simulation = cluster()
    put_service(simulation.world, "web")
    assert addresses(simulation, "web")
    simulation.config = ClusterConfig(nodes={}, load_balancer=LoadBalancerConfig(enabled=False))
    assert addresses(simulation, "web") == []
    assert not service(simulation.world, "web")["metadata"].get("finalizers")


@pytest.mark.parametrize("config", [POOL, AT_NODES])
def test_allocation_converges_after_crashes_without_duplicates(config: LoadBalancerConfig):
    simulation = cluster(config, conflict=0.1, lost_request=0.1, lost_answer=0.1, crash=0.05)
    world = simulation.world

    def check() -> None:
        served = [found for found in world.all("services") if found["status"].get("loadBalancer", {}).get("ingress")]
        held = [point["ip"] if config.addresses else found["spec"]["ports"][0]["port"]
                for found in served for point in found["status"]["loadBalancer"]["ingress"][:1]
                if point["ip"] != found["spec"]["clusterIP"]]  # fmt: skip
        assert len(held) == len(set(held)), held

    simulation.check = check
    for name in "abcd":
        put_service(world, name, port=80 if name in "ab" else 81)
    for gone in ("a", "c"):
        simulation.run_long(100)
        world.remove("services", service(world, gone))
    world.faults = Faults(simulation.rng)
    assert addresses(simulation, "b") and addresses(simulation, "d")
    assert addresses(simulation, "b") != addresses(simulation, "d") or not config.addresses
    writes = world.writes
    simulation.run()
    assert (len(world.all("services")), world.writes) == (2, writes)


def test_pool_assigns_unusual_addresses_only_on_request():
    pool = AddressPool(["10.0.0.255-10.0.1.1", "192.0.2.8/31"])
    assert [pool.allocate(name) for name in "abc"] == [("10.0.1.1",), ("192.0.2.8",), ("192.0.2.9",)]
    with pytest.raises(AddressUnavailableError, match="all IPv4 addresses"):
        pool.allocate("d")
    assert pool.allocate("d", requested="10.0.1.0") == ("10.0.1.0",)
    pool.release("b")
    assert pool.allocate("e") == ("192.0.2.8",)


DUAL_STACK = {"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "PreferDualStack"}
BOTH_POOLS = LoadBalancerConfig(addresses=["10.0.0.200-10.0.0.201", "fd00::c8-fd00::ca"])


def test_dual_stack_service_gets_both_node_addresses():
    simulation = cluster(nodes=1)
    put_service(simulation.world, "web", **DUAL_STACK)
    assert addresses(simulation, "web") == ["10.0.0.1"], "no node has another one yet"
    put_node(simulation.world, "w2", "10.0.0.2", "fd00::2")
    put_node(simulation.world, "w3", "10.0.0.3", "fd00::3")
    assert addresses(simulation, "web") == ["10.0.0.1", "10.0.0.2", "10.0.0.3", "fd00::2", "fd00::3"]
    simulation.world.edit("services", "default/web", {"spec": {"loadBalancerIP": "fd00::2"}})
    assert addresses(simulation, "web") == ["10.0.0.2", "fd00::2"]
    put_service(simulation.world, "by-ipv6", port=81, ipFamilies=["IPv6"])
    assert addresses(simulation, "by-ipv6") == ["fd00::2", "fd00::3"]
    for node in ("w1", "w2", "w3"):
        silence(simulation.world, node)
    assert addresses(simulation, "web") == ["10.0.0.2", "fd00::2"], "nobody is better, so it stays"


def test_a_pool_of_both_families_gives_a_service_one_of_each():
    simulation = cluster(BOTH_POOLS)
    put_service(simulation.world, "web", **DUAL_STACK)
    assert addresses(simulation, "web") == ["10.0.0.200", "fd00::c8"]
    put_service(simulation.world, "by-ipv6", ipFamilies=["IPv6"])
    assert addresses(simulation, "by-ipv6") == ["fd00::c9"]
    simulation.world.edit("services", "default/web", {"spec": {"loadBalancerIP": "fd00::ca"}})
    assert addresses(simulation, "web") == ["10.0.0.200", "fd00::ca"]
    simulation.world.edit(
        "services", "default/web", {"spec": {"ipFamilyPolicy": "SingleStack", "loadBalancerIP": None}}
    )
    assert addresses(simulation, "web") == ["10.0.0.200"]
    put_service(simulation.world, "asks", ipFamilies=["IPv6"], loadBalancerIP="fd00::ca")
    assert addresses(simulation, "asks") == ["fd00::ca"], "it was given back"


def test_a_service_that_requires_both_families_gets_both_or_none():
    simulation = cluster(POOL)
    required = DUAL_STACK | {"ipFamilyPolicy": "RequireDualStack"}
    put_service(simulation.world, "requires", **required)
    put_service(simulation.world, "prefers", **DUAL_STACK)
    assert (addresses(simulation, "requires"), addresses(simulation, "prefers")) == ([], ["10.0.0.200"])
    assert any("no IPv6 load balancer address is available" in message for _, _, message in simulation.recorder.events)


def test_waiting_dual_stack_service_holds_no_address():
    pool = AddressPool(["10.0.0.1", "fd00::1", "fd00::2"])
    assert pool.allocate("a", ["IPv6", "IPv4"]) == ("fd00::1", "10.0.0.1")
    with pytest.raises(AddressUnavailableError, match="all IPv4 addresses"):
        pool.allocate("b", ["IPv6", "IPv4"])
    assert pool.allocated_to("b") == frozenset()
    assert pool.allocate("c", ["IPv6"]) == ("fd00::2",)


@pytest.mark.parametrize("config", [AT_NODES, POOL])
def test_annotation_of_an_earlier_release_is_removed_and_its_announcer_kept(config: LoadBalancerConfig):
    simulation = cluster(config)
    put_service(simulation.world, "web")
    by = "10.0.0.2" if config.addresses else "nodes"
    simulation.world.edit("services", "default/web", {"metadata": {"annotations": {ANNOUNCED_BY: by}}})
    assert announcer(simulation, "web") == by
    assert not service(simulation.world, "web")["metadata"].get("annotations")


process_of = port_claims.process_of  # a fixture


@pytest.fixture
def on_one_machine(process_of, monkeypatch):
    monkeypatch.setattr(controller, "local_addresses", lambda: {"10.0.0.1"})

    def start(instance: str, config, **spec):
        simulation = cluster(config, nodes=1)
        simulation.port_claims = process_of(instance)
        put_service(simulation.world, "web", **spec)
        return simulation

    return start


def published(simulation, name: str) -> list[str]:
    """A Service that waits for another cluster is tried again for ever."""
    simulation.run_long(100)
    return ingress_ips(service(simulation.world, name))


def test_the_second_cluster_publishes_its_cluster_ip_until_the_port_is_free(on_one_machine):
    first, second = on_one_machine("a", AT_NODES), on_one_machine("b", AT_NODES)
    assert published(first, "web") == ["10.0.0.1"]
    assert published(second, "web") == service(second.world, "web")["spec"]["clusterIPs"]
    assert any("80/TCP of 10.0.0.1 belongs to another cluster" in text for _, _, text in second.recorder.events)
    first.world.edit("services", "default/web", {"spec": {"ports": [{"port": 81, "protocol": "TCP"}]}})
    assert published(first, "web") == ["10.0.0.1"]
    assert published(second, "web") == ["10.0.0.1"]


def test_clusters_with_the_same_pool_get_different_addresses(on_one_machine):
    clusters = [
        on_one_machine("a", POOL),
        on_one_machine("b", POOL, loadBalancerIP="10.0.0.200"),
        on_one_machine("c", POOL),
        on_one_machine("d", POOL),
    ]
    assert [published(each, "web") for each in clusters] == [["10.0.0.200"], [], ["10.0.0.201"], []]
    assert all(any("another cluster" in text for _, _, text in clusters[n].recorder.events) for n in (1, 3))
