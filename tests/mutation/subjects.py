"""The parts of Kubus whose mistakes cost the most, each with the tests that are meant to notice them."""

from typing import NamedTuple


class Subject(NamedTuple):
    sources: str  # files and directories, separated by white space
    tests: str


SUBJECTS = {
    "raft": Subject("actors/state/raft", "tests/actors/state/raft"),
    "log": Subject("actors/state/wal actors/state/committer.py", "tests/actors/state"),
    "store": Subject("actors/state/mvcc actors/state/state_machine actors/state/core.py", "tests/actors/state"),
    "bus": Subject("bus", "tests/bus"),
    "supervisor": Subject("runtime/supervisor/core.py runtime/supervisor/child.py", "tests/runtime"),
    "kubelet": Subject("actors/kubelet/pods/kuberuntime/compute.py", "tests/actors/kubelet/pods"),
    "chaos": Subject("kubus/chaos/history kubus/chaos/verdict.py kubus/chaos/steady_state.py", "tests/kubus/chaos"),
}
