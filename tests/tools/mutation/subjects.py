"""The parts of Kubus whose mistakes cost the most, each with the tests that are meant to notice them."""

from typing import NamedTuple


class Subject(NamedTuple):
    sources: str  # files and directories, separated by white space
    tests: str


def in_directory(directory: str, modules: str) -> str:
    return "".join(f"{directory}/{module}.py " for module in modules.split())


SUBJECTS = {
    "raft": Subject("actors/state/raft", "tests/actors/state/raft"),
    "group": Subject(
        in_directory("actors/state/group", "admission membership incarnations peers"), "tests/actors/state/group"
    ),
    "log": Subject(
        "actors/state/wal " + in_directory("actors/state", "committer reads snapshots/snapshots snapshots/snapshot"),
        "tests/actors/state",
    ),
    "store": Subject(
        "actors/state/mvcc actors/state/state_machine " + in_directory("actors/state", "core snapshots/image"),
        "tests/actors/state",
    ),
    "bus": Subject("bus", "tests/bus"),
    "supervisor": Subject(in_directory("runtime/supervisor", "core child silence"), "tests/runtime/supervisor"),
    "kubelet": Subject(
        in_directory("actors/kubelet/pods", "admission")
        + in_directory("actors/kubelet/pods/kuberuntime", "compute backoff restart_rules observed"),
        "tests/actors/kubelet/pods/kuberuntime tests/actors/kubelet/pods/test_admission.py",
    ),
    "chaos": Subject(
        in_directory("kubus/chaos/history", "checks linearizability operations")
        + in_directory("kubus/chaos/checks", "verdict observations")
        + in_directory("kubus/chaos/observing", "steady_state custom_actors")
        + in_directory("kubus", "verdict"),
        "tests/kubus/chaos tests/kubus/test_verdict.py",
    ),
}
