"""The node's cgroups (in a fake cgroup file system), CNI configuration and nftables rules."""

import asyncio
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import grpc
import pytest

from kubus.actors.kubelet.network import network, podnetwork
from kubus.actors.kubelet.network.podnetwork import HostPort, PodNetwork, host_ports_of
from kubus.actors.kubelet.runtime.cgroups import (
    Cgroups,
    cpu_weight,
    cpu_weight_to_shares,
    pod_cgroup_settings,
    total_pod_memory_limit,
)
from kubus.actors.kubelet.runtime.runtime import PortMapping, Resources
from kubus.actors.kubelet.runtime.slices import SYSTEMD_INFINITY, unit_properties
from kubus.api.config import KubeletConfig, NodeConfig
from kubus.cluster.purge import purge
from kubus.cluster.purge.purge import PurgeScope
from kubus.runtime.system.command import find_program
from tests.actors.kubelet.containerd.node import own_network
from tests.support.real_tier import need_real

GRPC_THREADS = ("event_engine\n", "lifeguard\n")  # as the kernel names them
NETWORK = PodNetwork("kubus-x-m1", "kbr-x", ("10.244.1.0/24",), ("10.244.0.0/16",), "/data/cni/addresses")
BOTH = ("10.244.1.0/24", "fd00:1::/64"), ("10.244.0.0/16", "fd00:1::/56")
DUAL_STACK = PodNetwork("kubus-x-m1", "kbr-x", *BOTH, "/data/cni/addresses")


def test_cpu_weight_covers_the_range_of_shares():
    assert [cpu_weight(shares) for shares in (0, 2, 102, 512, 1024, 2048, 262_144, 10**9)] == [
        1, 1, 17, 59, 100, 174, 10_000, 10_000,
    ]  # fmt: skip


def test_pod_limits_are_rendered_for_cgroup_v1_and_v2():
    bounded = Resources(cpu_shares=512, cpu_quota_us=50_000, memory_limit_bytes=1 << 20)
    assert pod_cgroup_settings(bounded, unified=True) == [
        ("cpu", "cpu.weight", "59"),
        ("cpu", "cpu.max", "50000 100000"),
        ("memory", "memory.max", "1048576"),
        ("pids", "pids.max", "max"),
    ]
    assert pod_cgroup_settings(Resources(), unified=False) == [
        ("cpu", "cpu.shares", "2"),
        ("cpu", "cpu.cfs_period_us", "100000"),
        ("cpu", "cpu.cfs_quota_us", "-1"),
        ("memory", "memory.limit_in_bytes", "-1"),
        ("pids", "pids.max", "max"),
    ]


@pytest.fixture
def v1(tmp_path):
    for controller in ("cpu", "memory", "pids"):
        (tmp_path / controller).mkdir()
    (tmp_path / "cpuacct").symlink_to("cpu")
    return Cgroups("/kubus-x/m1", tmp_path)


def test_cgroup_v1_gets_a_pods_limits(v1, tmp_path):
    pod = tmp_path / "memory/kubus-x/m1/podu1"
    assert v1.ensure_pod_cgroup("u1", Resources()) == "/kubus-x/m1/podu1"
    assert (tmp_path / "cpu/kubus-x/m1/podu1").is_dir()
    (pod / "memory.limit_in_bytes").write_text("")
    v1.ensure_pod_cgroup("u1", Resources(memory_limit_bytes=4096))
    assert (pod / "memory.limit_in_bytes").read_text() == "4096"
    (pod / "memory.limit_in_bytes").unlink()  # in a real cgroup the files go with the folder
    assert v1.pod_uids() == {"u1"}
    (pod / "c1").mkdir()
    assert v1.remove_pod("u1")
    assert v1.pod_uids() == set()
    assert v1.remove_pod("u1")


def test_a_pods_cgroup_is_also_removed_from_a_hierarchy_that_only_the_oci_runtime_knows(v1, tmp_path):
    pod = tmp_path / "misc" / v1.ensure_pod_cgroup("u1", Resources(), "BestEffort").lstrip("/")
    (pod / "c1").mkdir(parents=True)
    assert v1.remove_pod("u1") and not pod.exists() and v1.pod_uids() == set()


@pytest.mark.parametrize(("limit", "written"), [(0, "max"), (100, "100")])
def test_pod_pid_limit_is_set(tmp_path, limit, written):
    for controller in ("cpu", "memory", "pids"):
        (tmp_path / controller).mkdir()
    pod = tmp_path / "pids/kubus-x/m1/podu1"
    pod.mkdir(parents=True)
    (pod / "pids.max").write_text("17")
    Cgroups("/kubus-x/m1", tmp_path, pod_pids=limit).ensure_pod_cgroup("u1", Resources())
    assert (pod / "pids.max").read_text() == written
    assert ("pids", "pids.max", written) in pod_cgroup_settings(Resources(pids_limit=limit), unified=True)
    assert ("TasksMax", "t", str(limit or SYSTEMD_INFINITY)) in unit_properties(
        Resources(pids_limit=limit), unified=True
    )


def test_pod_cgroups_use_the_upstream_layout(v1, tmp_path):
    """The burstable cgroup has the sum of its Pods' weights, and cgroups of an earlier release stay in place."""
    weights = tmp_path / "cpu/kubus-x/m1/kubepods"

    def made(uid, qos_class, shares):
        folder = weights / {"Guaranteed": "", "Burstable": "burstable", "BestEffort": "besteffort"}[qos_class]
        for path in (weights, folder, folder / f"pod{uid}"):
            path.mkdir(parents=True, exist_ok=True)
            (path / "cpu.shares").touch()  # as the kernel does
        return v1.ensure_pod_cgroup(uid, Resources(cpu_shares=shares), qos_class)

    assert made("g", "Guaranteed", 1024) == "/kubus-x/m1/kubepods/podg"
    assert made("b1", "Burstable", 100) == "/kubus-x/m1/kubepods/burstable/podb1"
    assert made("b2", "Burstable", 200) == v1.pod_cgroup_path("b2") == "/kubus-x/m1/kubepods/burstable/podb2"
    assert made("e", "BestEffort", 2) == "/kubus-x/m1/kubepods/besteffort/pode"
    assert [(weights / name / "cpu.shares").read_text() for name in ("burstable", "besteffort")] == ["300", "2"]
    (tmp_path / "memory/kubus-x/m1/podold").mkdir()
    later = Cgroups("/kubus-x/m1", tmp_path)
    assert later.pod_uids() == {"g", "b1", "b2", "e", "old"}
    assert (
        later.ensure_pod_cgroup("old", Resources(), "Burstable") == later.pod_cgroup_path("old") == "/kubus-x/m1/podold"
    )
    assert later.container_cgroup_path("b1", "c1") == "/kubus-x/m1/kubepods/burstable/podb1/c1"
    (weights / "burstable/podb2/cpu.shares").unlink()
    assert later.remove_pod("b2")
    assert (weights / "burstable/cpu.shares").read_text() == "100"


@pytest.mark.parametrize("shares", [2, 10, 102, 1024, 5000, 262_144])
def test_cpu_weight_converts_back_to_shares(shares):
    assert cpu_weight(cpu_weight_to_shares(cpu_weight(shares))) == pytest.approx(cpu_weight(shares), abs=1)


def test_cgroup_v2_enables_controllers_for_children(tmp_path):
    def level(path):
        path.mkdir(parents=True, exist_ok=True)
        (path / "cgroup.controllers").write_text("cpu memory rdma")
        (path / "cgroup.subtree_control").write_text("")

    for path in (tmp_path, tmp_path / "kubus-x", tmp_path / "kubus-x/m1"):
        level(path)
    cgroups = Cgroups("/kubus-x/m1", tmp_path)
    assert cgroups.unified
    cgroups.ensure_pod_cgroup("u1", Resources())
    assert (tmp_path / "kubus-x/m1/podu1").is_dir()
    assert (tmp_path / "kubus-x/m1/cgroup.subtree_control").read_text() == "+memory"  # the last that was written


@pytest.fixture
def v2(tmp_path):
    """Two levels of a unified hierarchy, and a pod that holds 1,000 bytes beyond its page cache."""
    for path in (tmp_path, tmp_path / "kubus-x", tmp_path / "kubus-x/m1", tmp_path / "kubus-x/m1/podu1"):
        path.mkdir(exist_ok=True)
        (path / "cgroup.controllers").write_text("cpu memory")
        (path / "cgroup.subtree_control").write_text("cpu memory")
        (path / "cpu.stat").write_text("usage_usec 5\n")
        (path / "memory.stat").write_text("anon 1000\ninactive_file 500\n")
        (path / "memory.current").write_text("1500\n")
        (path / "memory.max").write_text("max")
    return Cgroups("/kubus-x/m1", tmp_path, memory_bytes=900)


def test_cgroup_v2_rejects_a_memory_limit_below_usage(v2, tmp_path):
    """The kernel would kill for it, where that of version 1 refuses."""
    limit = tmp_path / "kubus-x/m1/podu1/memory.max"
    v2.resize_pod("u1", Resources(memory_limit_bytes=1000))
    assert limit.read_text() == "1000"
    with pytest.raises(OSError, match="busy"):
        v2.resize_pod("u1", Resources(memory_limit_bytes=999))
    assert limit.read_text() == "1000"
    v2.ensure_pod_cgroup("u1", Resources())
    assert limit.read_text() == "max"
    assert (tmp_path / "kubus-x/m1/memory.max").read_text() == "max"
    (tmp_path / "kubus-x/m1/memory.current").write_text("1300\n")
    v2.ensure_pod_cgroup("u1", Resources())
    assert (tmp_path / "kubus-x/m1/memory.max").read_text() == "900"


def test_oom_group_and_swap_settings_apply_if_supported(v1, tmp_path):
    assert v1.container_settings("u1") == {}
    (tmp_path / "cgroup.controllers").write_text("memory")
    cgroups = Cgroups("/kubus-x/m1", tmp_path)
    assert cgroups.container_settings("u1") == {}
    (tmp_path / "kubus-x/m1/podu1").mkdir(parents=True)
    (tmp_path / "kubus-x/m1/podu1/memory.oom.group").touch()
    assert cgroups.container_settings("u1") == {"memory.oom.group": "1"}


@pytest.mark.parametrize(("bound", "written"), [(4096, "4096"), (0, "-1")])
def test_memory_of_all_pods_together_is_limited(v1, tmp_path, bound, written):
    v1.ensure_pod_cgroup("u1", Resources())
    limit = tmp_path / "memory/kubus-x/m1/memory.limit_in_bytes"
    limit.write_text("77")  # as an earlier kubelet left it
    cgroups = Cgroups("/kubus-x/m1", tmp_path, memory_bytes=bound)
    cgroups.ensure_pod_cgroup("u2", Resources())
    assert limit.read_text() == written


def test_system_reserved_memory_is_subtracted():
    kept = KubeletConfig(system_reserved={"memory": "1Gi"})
    assert total_pod_memory_limit(NodeConfig(roles=[], capacity={"memory": "4Gi"}, kubelet=kept)) == 3 << 30
    assert total_pod_memory_limit(NodeConfig(roles=[], capacity={"memory": "4Gi"})) == 0


@pytest.mark.processes
def test_leftover_processes_in_a_pod_cgroup_are_killed(v1, tmp_path):
    v1.ensure_pod_cgroup("a", Resources())
    v1.ensure_pod_cgroup("b", Resources())
    with subprocess.Popen(["sleep", "1000"]) as left:
        processes = tmp_path / "pids/kubus-x/m1/poda/c1/cgroup.procs"
        processes.parent.mkdir()
        processes.write_text(f"0\n{left.pid}\n")
        assert not v1.remove_pod_cgroup_or_kill_processes("a")
        assert left.wait(10) == -signal.SIGKILL
    assert not v1.remove_pod_cgroup_or_kill_processes("a"), "who has just ended is still there"
    processes.unlink()  # in a real cgroup the files go with the folder
    assert v1.remove_pod_cgroup_or_kill_processes("a")
    assert v1.pod_uids() == {"b"}


def test_the_cni_configuration_has_bridge_and_ranges():
    tree = json.loads(podnetwork.render_cni_conflist(NETWORK))
    assert [plugin["type"] for plugin in tree["plugins"]] == ["bridge"]
    bridge = tree["plugins"][0]
    assert (bridge["bridge"], bridge["isGateway"], bridge["hairpinMode"], bridge["ipMasq"]) == (
        "kbr-x",
        True,
        True,
        False,
    )
    assert bridge["ipam"]["ranges"] == [[{"subnet": "10.244.1.0/24"}]]
    assert "mtu" not in bridge


def test_a_dual_stack_network_has_two_ranges():
    network = PodNetwork("n", "b", ("10.1.0.0/24", "fd00::/64"), ("10.1.0.0/16", "fd00::/48"), "/a", mtu=1400)
    tree = json.loads(podnetwork.render_cni_conflist(network))["plugins"][0]
    assert tree["ipam"]["routes"] == [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}]
    assert tree["mtu"] == 1400
    rules = podnetwork.render_nftables_tables("x", network, ())
    assert "ip6 saddr { fd00::/64 } ip6 daddr != { fd00::/48, ff00::/8 } masquerade fully-random" in rules
    assert rules.count("masquerade") == rules.count("masquerade fully-random") == 4
    assert podnetwork.gateway_address("fd00::/64") == "fd00::1/64"


def test_without_masquerading_pods_keep_their_addresses():
    network = PodNetwork("n", "b", ("10.1.0.0/24",), ("10.1.0.0/16",), "/a", masquerade=False)
    assert "saddr { 10.1.0.0/24 } ip daddr" not in podnetwork.render_nftables_tables("x", network, ())


def test_host_ports_become_nftables_rules():
    mappings = [
        PortMapping("TCP", 80, 8080),
        PortMapping("UDP", 53, 5353, "127.0.0.1"),
        PortMapping("TCP", 81, 0),
        PortMapping("TCP", 82, 8082, "fd00::1"),
        PortMapping("TCP", 83, 8083, "0.0.0.0"),
    ]
    ports = host_ports_of(mappings, ["10.244.1.2"])
    assert ports == [
        HostPort("tcp", 8080, "10.244.1.2", 80),
        HostPort("udp", 5353, "10.244.1.2", 53, "127.0.0.1"),
        HostPort("tcp", 8083, "10.244.1.2", 83),
    ]
    added = podnetwork.add_host_ports_commands("x", ports).splitlines()
    assert added[0] == "create element ip kubus-x-cni ports { tcp . 8080 : 10.244.1.2 . 80 }"
    assert added[1] == "add element ip kubus-x-cni ports_keys { tcp . 8080 }"
    assert added[2] == "create element ip kubus-x-cni address_ports { 127.0.0.1 . udp . 5353 : 10.244.1.2 . 53 }"
    assert podnetwork.delete_host_ports_commands("x", ports[:1]).splitlines() == [
        "delete element ip kubus-x-cni ports { tcp . 8080 }",
        "delete element ip kubus-x-cni ports_keys { tcp . 8080 }",
    ]


def test_no_rule_matches_against_a_map():
    """Debian 12's kernel rejects that."""
    rules = podnetwork.render_nftables_tables("x", DUAL_STACK, [])
    assert set(re.findall(r"(?<!map) @(\w+)", rules)) == set(re.findall(r"\bset (\w+) {", rules)) != set()


def test_host_port_forwards_to_the_pod_ip_of_the_same_family():
    def ports_at(host_ip: str) -> list[HostPort]:
        return host_ports_of([PortMapping("TCP", 80, 8080, host_ip)], ["10.244.1.2", "fd00:1::2"])

    by_ipv4, by_ipv6 = HostPort("tcp", 8080, "10.244.1.2", 80), HostPort("tcp", 8080, "fd00:1::2", 80)
    assert ports_at("") == [by_ipv4, by_ipv6]
    assert (ports_at("0.0.0.0"), ports_at("::")) == ([by_ipv4], [by_ipv6])
    assert ports_at("fd00::1") == [HostPort("tcp", 8080, "fd00:1::2", 80, "fd00::1")]
    added = podnetwork.add_host_ports_commands("x", [by_ipv6, *ports_at("fd00::1")]).splitlines()
    assert added[0] == "create element ip6 kubus-x-cni ports { tcp . 8080 : fd00:1::2 . 80 }"
    assert added[2] == "create element ip6 kubus-x-cni address_ports { fd00::1 . tcp . 8080 : fd00:1::2 . 80 }"


@pytest.mark.real
def test_nft_accepts_the_rules():
    need_real()
    mappings = [PortMapping("TCP", 2, 1), PortMapping("UDP", 2, 1, "fd00::1"), PortMapping("TCP", 2, 1, "127.0.0.1")]
    ports = host_ports_of(mappings, ["10.244.1.2", "fd00:1::2"])
    rules = podnetwork.render_nftables_tables("x", DUAL_STACK, ports) + podnetwork.delete_host_ports_commands(
        "x", ports
    )
    command = ["unshare", "--net", shutil.which("nft", path="/usr/sbin:/sbin:/usr/bin"), "--check", "-f", "-"]
    checked = subprocess.run(command, input=rules, capture_output=True, text=True, timeout=20)
    assert (checked.returncode, checked.stderr) == (0, "")


@pytest.mark.real
@pytest.mark.parametrize(("program", "node"), [("iptables", NETWORK), ("ip6tables", DUAL_STACK)])
def test_forward_drop_policy_gets_bridge_rules_that_purge_removes(program, node, tmp_path):
    need_real()
    iptables = find_program(program)
    if iptables is None:
        pytest.skip(f"real tier: {program} is missing")

    def rules() -> list[str]:
        printed = subprocess.run([iptables, "-S", "FORWARD"], capture_output=True, text=True, timeout=20).stdout
        return [line for line in printed.splitlines() if line.startswith("-A")]

    with own_network():
        subprocess.run([iptables, "-P", "FORWARD", "DROP"], check=True, timeout=20)
        subprocess.run([iptables, "-A", "FORWARD", "-i", "docker0", "-j", "ACCEPT"], check=True, timeout=20)
        for _ in range(2):
            asyncio.run(network.ensure_pod_network("0a1b2c3d", node, (), tmp_path, tables="0a1b2c3d"))
            assert [line.split()[3] for line in rules()] == ["kbr-x", "kbr-x", "docker0"]
        scope = PurgeScope(tmp_path / "data", "0a1b2c3d", "kbr-x")
        assert purge.purge(scope) == []
        assert [line.split()[3] for line in rules()] == ["docker0"]
        links = json.loads(subprocess.run(["ip", "-j", "link"], capture_output=True, text=True, timeout=20).stdout)
        assert [link["ifname"] for link in links] == ["lo"]


@pytest.mark.real
def test_grpc_threads_stay_outside_the_test_network_namespace():
    """A channel that outlives the test keeps gRPC's threads, and later tests are served by them."""
    need_real()
    with own_network():
        left = grpc.insecure_channel("127.0.0.1:9")
    with contextlib.closing(left):
        assert networks_of_grpc() == {os.readlink("/proc/thread-self/ns/net")}


def networks_of_grpc() -> set[str]:
    """Return the namespaces that gRPC's threads are in, of which some may end meanwhile."""
    found = set()
    for thread in Path("/proc/self/task").iterdir():
        with contextlib.suppress(OSError):
            if (thread / "comm").read_text() in GRPC_THREADS:
                found.add(os.readlink(thread / "ns/net"))
    return found


def test_forward_rules_carry_the_instance_id():
    for rule in podnetwork.iptables_forward_accept_rules("x", "kbr-x"):
        assert "kbr-x" in rule
        assert "kubus-x" in rule


ROUTES = """Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t0000FEA9\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0
eth1\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\t0\t0
"""


def test_default_route_device_is_parsed():
    assert podnetwork.default_route_device(ROUTES) == "eth1"
    assert podnetwork.default_route_device(re.sub("eth1.*\n", "", ROUTES)) is None
