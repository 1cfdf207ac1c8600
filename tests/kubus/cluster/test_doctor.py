"""Tests of `kubus doctor` with synthetic machine facts."""

import dataclasses
import json
import subprocess

import pytest
from click.testing import CliRunner

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cli import root
from kubus.cli.lifecycle import doctor_sandbox
from kubus.cluster.machine.doctor import CAP_SYS_RESOURCE, Verdict, can_run_containers, evaluate_machine, table_rows
from kubus.cluster.machine.install import PREREQUISITES, apt_error_message, format_missing_prerequisites, packages_of
from kubus.cluster.machine.machine_facts import KERNEL_FEATURES, MachineFacts, cgroup_state, gather_facts
from kubus.cluster.machine.sandbox_check import remedy_for
from kubus.cluster.rootless.prerequisites import RootlessFacts
from kubus.containerd.handlers import CrunSelfTestResult

pytestmark = pytest.mark.processes

HEALTHY = MachineFacts(
    kernel=(6, 1),
    capabilities=frozenset(range(41)),
    kernel_features=dict.fromkeys(KERNEL_FEATURES, True),
    cgroup_controllers=frozenset({"cpu", "memory", "pids", "io"}),
    programs={need.name: True for need in PREREQUISITES},
    versions={"containerd": "containerd containerd.io 1.7.27 05044ec"},
    crun=CrunSelfTestResult("/usr/bin/crun", "crun"),
    resolver="/etc/resolv.conf",
    name_servers=("192.0.2.53",),
    free_bytes=50 << 30,
    memory_bytes=8 << 30,
    data_dir="/var/lib/kubus",
    kubectl_path="/usr/bin/kubectl",
    kubectl_minor=36,
)
ROOTLESS_PROGRAMS = ("rootlesskit", "slirp4netns", "newuidmap")
USER_FACTS = RootlessFacts("ada", 1000, [("ada", 100000, 65536)], [("1000", 100000, 65536)])
ORDINARY_USER = {
    "root": False,
    "capabilities": frozenset(),
    "programs": {**HEALTHY.programs, **dict.fromkeys(ROOTLESS_PROGRAMS, True)},
    "rootless": USER_FACTS,
}


def verdicts(**changes) -> dict[str, Verdict]:
    checks = evaluate_machine(dataclasses.replace(HEALTHY, **changes))
    return {check.name: check.verdict for check in checks if check.verdict is not Verdict.OK}


def test_healthy_machine_passes_all_checks():
    assert verdicts() == {}
    assert can_run_containers(evaluate_machine(HEALTHY))


@pytest.mark.parametrize(
    ("changes", "found"),
    [
        (ORDINARY_USER, {}),
        (ORDINARY_USER | {"programs": HEALTHY.programs}, dict.fromkeys(ROOTLESS_PROGRAMS, Verdict.MISSING)),
        (ORDINARY_USER | {"delegation_obstacle": "this machine does not use cgroup v2"}, {"cgroups": Verdict.MISSING}),
        (ORDINARY_USER | {"delegation_obstacle": "none", "allows_no_cgroups": True}, {"cgroups": Verdict.DEGRADED}),
        (
            ORDINARY_USER | {"rootless": dataclasses.replace(USER_FACTS, restricted_program="/bin/rootlesskit")},
            {"AppArmor": Verdict.MISSING},
        ),
        ({"is_read_only": True}, {"cgroups": Verdict.MISSING}),
        ({"can_mount_overlay": False}, {"snapshotter": Verdict.DEGRADED}),
        ({"kernel": (4, 19)}, {"kernel": Verdict.DEGRADED}),
        ({"capabilities": frozenset(range(41)) - {CAP_SYS_RESOURCE}}, {"CAP_SYS_RESOURCE": Verdict.DEGRADED}),
        ({"capabilities": frozenset({CAP_SYS_RESOURCE})}, {"capabilities": Verdict.MISSING}),
        ({"kernel_features": {**HEALTHY.kernel_features, "veth": False}}, {"veth": Verdict.MISSING}),
        ({"cgroup_version": 0}, {"cgroups": Verdict.MISSING}),
        ({"cgroup_controllers": frozenset({"cpu"})}, {"cgroups": Verdict.DEGRADED}),
        ({"versions": {"containerd": "containerd 1.5.9"}}, {"containerd version": Verdict.MISSING}),
        ({"versions": {"containerd": "containerd 1.6.20~ds1"}}, {"containerd version": Verdict.DEGRADED}),
        ({"versions": {"containerd": "containerd v1.7.2"}}, {"containerd version": Verdict.DEGRADED}),
        ({"versions": {"containerd": "containerd 1.6.22"}}, {}),
        ({"versions": {"containerd": "containerd v2.0.0"}}, {}),
        ({"crun": CrunSelfTestResult(fault="crun is not installed")}, {"runtime handler": Verdict.DEGRADED}),
        ({"forward_policy_drop": True}, {"forwarding": Verdict.DEGRADED}),
        ({"name_servers": ["127.0.0.53"]}, {"name servers": Verdict.DEGRADED}),
        ({"name_servers": []}, {"name servers": Verdict.DEGRADED}),
        ({"name_servers": ["127.0.0.1"], "resolver": ""}, {}),
        ({"free_bytes": 1 << 20}, {"disk": Verdict.DEGRADED}),
        ({"memory_bytes": 1 << 20}, {"memory": Verdict.DEGRADED}),
        ({"open_files_limit": 4096}, {"open files": Verdict.DEGRADED}),
        ({"inotify_instances": (120, 128)}, {"inotify": Verdict.DEGRADED}),
        ({"inotify_instances": (20, 128)}, {}),
        ({"process_limit": 100}, {"process limit": Verdict.DEGRADED}),
        ({"kubectl_path": "", "kubectl_minor": None}, {"kubectl": Verdict.DEGRADED}),
        ({"kubectl_minor": None}, {"kubectl": Verdict.DEGRADED}),
        ({"kubectl_minor": 35}, {"kubectl": Verdict.DEGRADED}),
        ({"kubectl_minor": 36}, {}),
        ({"kubectl_minor": 38}, {}),
        ({"kubectl_minor": 39}, {"kubectl": Verdict.DEGRADED}),
        ({"ports_taken": [6443]}, {"ports": Verdict.MISSING}),
        ({"expressions": "cel 9 does not work: install 8"}, {"expressions": Verdict.DEGRADED}),
    ],
)
def test_one_problem_fails_exactly_one_check(changes, found):
    assert verdicts(**changes) == found


@pytest.mark.parametrize(
    ("files", "found"),
    [
        ({"cgroup.controllers": "cpu memory", "cgroup.procs": "1"}, (2, {"cpu", "memory"})),
        ({"cgroup.controllers": "cpu memory", "cgroup.type": "domain", "cgroup.procs": ""}, (2, {"cpu", "memory"})),
        (
            {
                "cgroup.controllers": "cpu memory",
                "cgroup.type": "domain",
                "cgroup.procs": "1",
                "cgroup.subtree_control": "",
            },
            (2, {"cpu", "memory"}),  # `kubus up` moves the processes into a child cgroup
        ),
        ({"memory/x": "", "unified/x": ""}, (1, {"memory", "unified"})),
        ({"x": ""}, (0, set())),
    ],
)
def test_cgroup_state_reports_controllers_available_to_pods(tmp_path, files, found):
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    assert cgroup_state(tmp_path) == found


def test_colors_can_be_disabled():
    for environment, has_colours in (({}, True), ({"NO_COLOR": "1"}, False)):
        done = CliRunner(env={"NO_COLOR": None} | environment).invoke(root.kubus, ["doctor"], color=True)
        assert ("\x1b[" in done.output) is has_colours


def test_missing_program_is_reported_with_a_fix():
    programs = {**HEALTHY.programs, "runc": False, "a static busybox": False}
    checks = {check.name: check for check in evaluate_machine(dataclasses.replace(HEALTHY, programs=programs))}
    assert checks["runc"].verdict is Verdict.MISSING
    assert checks["runc"].cure == "apt-get install runc"
    assert checks["a static busybox"].verdict is Verdict.DEGRADED


def test_missing_ipv6_is_reported_only_for_dual_stack():
    assert verdicts(ipv6=False) == {}
    assert verdicts(dual_stack=True) == {}
    assert verdicts(ipv6=False, dual_stack=True) == {"IPv6": Verdict.MISSING}


def test_every_failed_check_suggests_a_fix():
    bad = MachineFacts(root=False, cgroup_version=0, ports_taken=[1], forward_policy_drop=True, process_limit=1)
    for check in evaluate_machine(bad):
        assert check.why
        assert check.cure or check.verdict is Verdict.OK, check.name


def test_non_linux_system_gets_a_single_check():
    checks = evaluate_machine(MachineFacts(system="Darwin"))
    assert [check.verdict for check in checks] == [Verdict.MISSING]
    assert "simulated" in checks[0].cure


def test_checks_can_be_printed_and_serialized():
    checks = evaluate_machine(HEALTHY)
    assert all(len(row) == 4 for row in table_rows(checks))
    assert json.loads(json.dumps([check.to_json() for check in checks]))[0]["verdict"] == "ok"


def test_facts_of_this_machine_can_be_gathered(tmp_path):
    facts = gather_facts(tmp_path / "not" / "there", [("127.0.0.1", 0)])
    assert facts.free_bytes > 0
    assert facts.ports_taken == []
    assert evaluate_machine(facts)


def test_message_lists_missing_prerequisites():
    needs = [need for need in PREREQUISITES if need.package in ("containerd", "runc")]
    assert packages_of(needs) == ["containerd", "runc"]
    line = format_missing_prerequisites(needs, root=True, manager="apt-get")
    assert "\n" not in line
    assert "kubus up --install-missing" in line
    assert "apt-get install containerd runc" in line
    assert format_missing_prerequisites(needs, root=False, manager="apt-get").endswith(
        "`sudo apt-get install " + " ".join(packages_of(needs)) + "`"
    )
    assert "--install-missing" not in format_missing_prerequisites(needs, root=True, manager="")
    assert format_missing_prerequisites([], root=False, manager="apt-get") == ""
    assert format_missing_prerequisites([], root=True, manager="apt-get") == ""


def test_apt_error_message_is_passed_on():
    assert (
        apt_error_message("Reading...\n", "W: x\nE: Unable to locate package foo\n")
        == "E: Unable to locate package foo"
    )
    assert apt_error_message("last line\n", "") == "last line"
    assert apt_error_message("", "") == "no reason given"


def test_a_temporary_cluster_that_hangs_is_a_failure(monkeypatch, tmp_path):
    def hang(runtime):
        raise subprocess.TimeoutExpired("kubus", 90)

    monkeypatch.setattr(doctor_sandbox, "_check_temporary_cluster", hang)
    monkeypatch.setattr(doctor_sandbox, "record_path", lambda node, data_dir: tmp_path / "missing")
    config = ClusterConfig(nodes={"w1": NodeConfig(roles=["kubelet"], runtime="containerd")})
    assert [check.verdict for check in doctor_sandbox.check_machine(config, tmp_path)] == [Verdict.MISSING]


@pytest.mark.parametrize(
    ("underlined", "advice"),
    [("fib daddr type", "CONFIG_NFT_FIB_IPV4"), ("masquerade", "modprobe -a nft_masq"), ("ip", "package nftables")],
)
def test_the_remedy_names_the_part_of_nftables_that_the_kernel_lacks(underlined, advice):
    rule = "    ip daddr 10.0.0.1 fib daddr type local masquerade"
    marks = " " * rule.index(underlined) + "^" * len(underlined)
    error = "nft -f -: /dev/stdin:3:5-6: Error: Could not process rule: No such file or directory"
    assert advice in remedy_for(f"{error}\n{rule}\n{marks}")
