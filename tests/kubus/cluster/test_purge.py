"""Tests that a purge removes all of a cluster's resources and no others, mostly with synthetic surveys."""

import os
from contextlib import contextmanager
from pathlib import Path

import pytest

from kubus.api.machine.network import bridge_mac, metric_of, route_protocol, vxlan_name
from kubus.cluster.purge import leftovers
from kubus.cluster.purge.leftovers import Link, MachineResources, Process
from kubus.cluster.purge.purge import PurgeError, PurgeScope, build_purge_scope, is_cluster_process, plan_purge, purge
from kubus.cluster.purge.removal import ActionKind, PurgeAction, execute_actions
from kubus.containerd.paths import ContainerdPaths
from kubus.runtime.names import InvalidNameError
from kubus.runtime.system.deletion import NotOwnedError
from kubus.runtime.system.mountinfo import parse_mountinfo
from tests.actors.kubelet.containerd.node import own_network
from tests.support.real_tier import need_real

pytestmark = pytest.mark.processes

NOBODY = 65534
DATA = Path("/var/lib/kubus")
ID = "0a1b2c3d"
OURS = "kbr-" + ID
SCOPE = PurgeScope(DATA, ID, OURS, (ContainerdPaths(DATA, "m1", ID),), (Path("/run/kubus-" + ID),))
SOCKET = "/var/lib/kubus/nodes/m1/containerd/containerd.sock"
CONFIG = "/var/lib/kubus/nodes/m1/containerd/config.toml"
SHIM = ("/usr/bin/containerd-shim-runc-v2", "-namespace", "k8s.io", "-id", "c1", "-address")


def targets(found: MachineResources, verb: ActionKind) -> list[str]:
    return [action.target for action in plan_purge(SCOPE, found) if action.verb is verb]


def test_a_clean_machine_has_only_folders_to_remove():
    assert plan_purge(SCOPE, MachineResources()) == [
        PurgeAction(ActionKind.REMOVE_TREE, "/run/kubus-" + ID, Path("/run")),
        PurgeAction(ActionKind.REMOVE_DATA_DIR, "/var/lib/kubus"),
    ]


@pytest.mark.parametrize(
    ("argv", "ours"),
    [
        ((*SHIM, SOCKET), True),
        (("/usr/bin/containerd", "--config", CONFIG), True),
        ((*SHIM, "/run/containerd/containerd.sock"), False),
        ((*SHIM, "/var/lib/kubus2/nodes/m1/containerd/containerd.sock"), False),
        (("/usr/bin/mount", "/dev/sdb", "/var/lib/kubus/nodes/w1/pods/a/volumes/b", "-n"), True),
        (("/usr/bin/mount", "/dev/sdb", "/mnt"), False),
        (("/usr/bin/containerd",), False),
        (("/usr/bin/containerd", "--config"), False),
        (("vim", "--config", CONFIG), False),
        (("tail", "-f", SOCKET), False),
        ((), False),
    ],
)
def test_processes_are_known_by_our_own_paths_in_their_command_line(argv, ours):
    assert is_cluster_process(SCOPE, argv) is ours


def test_containerd_is_killed_first_and_no_process_twice():
    found = MachineResources(
        processes=[
            Process(10, (*SHIM, SOCKET)),
            Process(5, ("bash",)),
            Process(11, ("containerd", "--config", CONFIG)),
        ],
        pids_in_cgroups=[12, 10],
    )
    assert targets(found, ActionKind.KILL) == ["10", "11", "12"]


def test_inner_and_later_mounts_go_first_and_a_similar_name_is_not_ours():
    mounts = [
        "/",
        "/var/lib/kubus/a",
        "/var/lib/kubus/a/b/c",
        "/var/lib/kubus/d",
        "/var/lib/kubus2/a",
        "/run/kubus-" + ID + "/x",
    ]
    assert targets(MachineResources(mounts=mounts), ActionKind.UNMOUNT) == [
        "/var/lib/kubus/a/b/c",
        "/var/lib/kubus/d",
        "/var/lib/kubus/a",
        "/run/kubus-" + ID + "/x",
    ]


def test_links_tables_and_rules_are_known_by_the_instance():
    found = MachineResources(
        links=[Link("lo"), Link("veth1", OURS), Link("veth2", "docker0"), Link(OURS), Link("kbr-ffffffff")],
        tables=[("ip", f"kubus-{ID}"), ("ip", f"kubus-{ID}-cni"), ("ip", f"kubus-{ID}5"), ("ip", "nat")],
        iptables_rules=[
            f'filter -A FORWARD -i kbr-{ID} -m comment --comment kubus-{ID} -j ACCEPT',
            f'ip6tables filter -A FORWARD -i kbr-{ID} -m comment --comment kubus-{ID} -j ACCEPT',
            "filter -A FORWARD -i docker0 -j ACCEPT",
            'filter -A FORWARD -m comment --comment "kubus-ffffffff" -j ACCEPT',
        ],
    )  # fmt: skip
    assert targets(found, ActionKind.DELETE_LINK) == ["veth1", "kbr-" + ID]
    assert targets(found, ActionKind.DELETE_TABLE) == [f"ip kubus-{ID}", f"ip kubus-{ID}-cni"]
    assert len(targets(found, ActionKind.DELETE_RULE)) == 2


def test_cached_results_of_cni_are_known_by_network_or_sandbox():
    found = MachineResources(
        cni_results=[f"kubus-{ID}-m1-abc-eth0", "cni-loopback-abc-lo", "cni-loopback-xyz-lo", "bridge-xyz-eth0"],
        sandbox_ids=["abc"],
    )
    assert [Path(path).name for path in targets(found, ActionKind.REMOVE_FILE)] == [
        f"kubus-{ID}-m1-abc-eth0",
        "cni-loopback-abc-lo",
    ]


def test_the_order_is_processes_mounts_devices_cgroups_files():
    found = MachineResources(
        pids_in_cgroups=[9],
        mounts=["/var/lib/kubus/x"],
        links=[Link("kbr-" + ID)],
        cgroups=["/sys/fs/cgroup/kubus-x/m1", "/sys/fs/cgroup/kubus-x"],
        slices=["kubus_x.slice"],
        shim_sockets=["/run/containerd/s/1"],
    )
    verbs = [action.verb for action in plan_purge(SCOPE, found)]
    assert verbs == sorted(verbs, key=list(ActionKind).index)


def test_escaped_mount_points():
    line = r"36 35 98:0 / /mnt/a\040b\011c rw,noatime master:1 - ext3 /dev/root rw"
    assert [mount.point for mount in parse_mountinfo(line)] == ["/mnt/a b\tc"]


def test_a_mount_may_have_no_source_and_spaces_in_its_options():
    (mount,) = parse_mountinfo(r"36 35 0:9 / /\040-\040 ro shared:1 - fuse.sshfs  rw,upperdir=/a\040b")
    assert mount == ("0:9", "/", "/ - ", False, True, "fuse.sshfs", "", "rw,upperdir=/a b") and mount.is_share


def test_a_folder_that_is_not_a_data_dir_is_left_alone(tmp_path):
    (tmp_path / "thesis.txt").write_text("precious")
    with pytest.raises(PurgeError, match="not a Kubus data directory"):
        build_purge_scope(tmp_path, "kbr-x", "x")


@pytest.mark.parametrize("node", ["", "..", ".", "/", "/home", "w1/../.."])
def test_no_plan_is_made_for_a_node_whose_name_is_a_path(node):
    """With `..`, the plan would kill the processes of the root cgroup. Never execute a plan in this test."""
    with pytest.raises(InvalidNameError):
        plan_purge(PurgeScope(DATA, ID, OURS, node=node), MachineResources())


def test_the_survey_refuses_a_cgroup_outside_the_cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(leftovers, "CGROUP_ROOT", tmp_path)
    (tmp_path / f"kubus-{ID}").mkdir()
    with pytest.raises(NotOwnedError):
        leftovers.find_machine_resources(ID, (), "..")


def test_a_bridge_from_the_config_is_deleted_only_if_this_cluster_created_it():
    links = [Link("br", mac=bridge_mac("br")), Link("br1", mac="52:54:00:00:00:01"), Link("vnet0", "br1")]
    for instance, deleted in ((ID, ["br"]), ("ffffffff", [])):
        found = MachineResources(links=links, tables=[("ip", f"kubus-{ID}-cni"), ("ip", f"kubus-{ID}-1-cni")])
        plan = plan_purge(PurgeScope(DATA, instance, "br"), found)
        assert [action.target for action in plan if action.verb is ActionKind.DELETE_LINK] == deleted


def test_a_cluster_without_a_network_has_no_routes():
    assert targets(MachineResources(routes=[("10.244.1.0/24", route_protocol(ID))]), ActionKind.DELETE_ROUTE) == []


def test_failure_is_reported_and_other_actions_continue(tmp_path):
    (tmp_path / "file").touch()
    failures = execute_actions(
        [
            PurgeAction(ActionKind.REMOVE_FILE, str(tmp_path)),
            PurgeAction(ActionKind.REMOVE_FILE, str(tmp_path / "file")),
        ]
    )
    assert len(failures) == 1
    assert str(tmp_path) in failures[0]
    assert not (tmp_path / "file").exists()


def test_cgroups_that_systemd_made_are_found_too(tmp_path, monkeypatch):
    monkeypatch.setattr(leftovers, "CGROUP_ROOT", tmp_path)
    assert leftovers.find_machine_resources("0a1b", ()).slices == []
    pod = tmp_path / "kubus_0a1b.slice/kubus_0a1b-w1.slice/kubus_0a1b-w1-podx.slice"
    pod.mkdir(parents=True)
    (pod / "cgroup.procs").write_text("4000001\n")
    found = leftovers.find_machine_resources("0a1b", ())
    assert (found.slices, found.cgroups[0], found.pids_in_cgroups) == (["kubus_0a1b.slice"], str(pod), [4000001])


@contextmanager
def ordinary_user():
    """Run the enclosed code as the user `nobody`, because root can read every directory."""
    was = os.geteuid()
    os.seteuid(was or NOBODY)
    try:
        yield
    finally:
        os.seteuid(was)


def test_unreadable_directory_is_skipped_for_an_ordinary_user(tmp_path, monkeypatch):
    results = tmp_path / "cni" / "results"
    results.mkdir(parents=True)
    results.parent.chmod(0)
    monkeypatch.setattr(leftovers, "CNI_RESULTS_DIR", results)
    try:
        with ordinary_user():
            assert leftovers.find_machine_resources("ffffffff", ()).cni_results == []
    finally:
        results.parent.chmod(0o700)


def test_a_purge_of_a_cluster_that_never_came_up(tmp_path):
    data = tmp_path / "data"
    (data / "nodes" / "m1" / "containerd").mkdir(parents=True)
    (data / "kubus-data-dir").touch()
    scope = build_purge_scope(data, "kbr-none", "ffffffff")
    assert purge(scope) == []
    assert not data.exists()
    assert purge(scope) == []


def test_only_this_clusters_addresses_and_routes_are_removed():
    own = route_protocol(SCOPE.instance)
    found = MachineResources(
        links=[Link(vxlan_name(SCOPE.instance)), Link(vxlan_name("00000000"))],
        addresses=[
            ("127.0.0.1/8 dev lo", "lo"),
            ("10.96.0.10/32 dev lo", f"lo:{SCOPE.instance}"),
            ("10.96.0.10/32 dev lo", "lo:00000000"),
            ("10.0.0.200/32 dev lo", f"lo:{SCOPE.instance}-lb"),
            ("fd00::c8/128 dev eth0", str(metric_of(f"lo:{SCOPE.instance}-lb"))),
            ("fd00::c9/128 dev eth0", str(metric_of("lo:00000000-lb"))),
        ],
        routes=[("default", "dhcp"), ("10.244.1.0/24", own), ("10.244.2.0/24", str(int(own) - 1))],
    )
    assert targets(found, ActionKind.DELETE_LINK) == [vxlan_name(SCOPE.instance)]
    ours = ["10.96.0.10/32 dev lo", "10.0.0.200/32 dev lo", "fd00::c8/128 dev eth0"]
    assert targets(found, ActionKind.DELETE_ADDRESS) == ours
    assert targets(found, ActionKind.DELETE_ROUTE) == ["10.244.1.0/24"]


@pytest.mark.real
def test_only_a_resource_that_remains_is_a_failure():
    need_real()
    absent = {
        ActionKind.DELETE_LINK: "absent",
        ActionKind.DELETE_ADDRESS: "192.0.2.9/32 dev lo",
        ActionKind.DELETE_ROUTE: "192.0.2.0/24",
        ActionKind.DELETE_TABLE: "ip absent",
        ActionKind.DELETE_RULE: "filter -A FORWARD -i absent -j ACCEPT",
    }
    with own_network():
        assert execute_actions([PurgeAction(*action) for action in absent.items()]) == []
        (failure,) = execute_actions([PurgeAction(ActionKind.DELETE_LINK, "lo")])
    assert failure.startswith("delete link lo: ")
