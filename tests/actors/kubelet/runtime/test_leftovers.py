"""What counts as left over, and how a container's cgroup shows that its processes are gone."""

import pytest

from kubus.actors.kubelet.runtime.cgroups import Cgroups
from kubus.actors.kubelet.runtime.leftovers import Inventory, find_leftovers
from kubus.actors.kubelet.runtime.runtime import Container, ContainerState, PodSandbox, RuntimeState
from kubus.actors.kubelet.runtime.slices import SystemdCgroups


@pytest.mark.parametrize(
    ("is_ready", "state", "stopped", "expected"),
    [
        (True, "RUNNING", "", ""),
        (True, "UNKNOWN", "", ""),
        (True, "CREATED", "", ""),
        (True, "EXITED", "", "container"),
        (True, "RUNNING", "container", "container"),
        (True, "RUNNING", "container sandbox", "container sandbox"),
        (False, "RUNNING", "", ""),
        (False, "UNKNOWN", "", ""),
        (False, "CREATED", "", "container sandbox"),
        (False, "EXITED", "", "container sandbox"),
    ],
)
def test_only_what_no_pod_needs_is_left_over(is_ready: bool, state: str, stopped: str, expected: str):
    sandbox = PodSandbox("sandbox", "uid", "p", "default", 0, is_ready, 0)
    container = Container("container", "sandbox", "uid", "p", "default", "c", 0, ContainerState[state], "", "", 0)
    existing = Inventory({"sandbox", "container", "lost", "new"}, {"new"}, {"cni-used": "sandbox", "cni-lost": ""})
    leftovers = find_leftovers(existing, RuntimeState([sandbox], [container]), stopped.split())
    assert leftovers.owners == {"lost", *expected.split()}
    assert leftovers.network_namespaces == {"cni-lost"}


@pytest.mark.parametrize("driver", [Cgroups, SystemdCgroups])
@pytest.mark.parametrize("hierarchy", ["", "freezer"], ids=["v2", "v1"])
def test_a_cgroup_that_cannot_be_removed_is_in_use_although_it_shows_no_pid(tmp_path, driver, hierarchy: str):
    if not hierarchy:
        (tmp_path / "cgroup.controllers").touch()
    cgroups, (empty, busy, needed) = driver("/kubus-test/w1", tmp_path), (digit * 64 for digit in "abc")
    paths = {key: tmp_path / hierarchy / cgroups.container_cgroup_path("u-1", key)[1:] for key in (empty, busy, needed)}
    for path in paths.values():
        path.mkdir(parents=True)
    (paths[busy] / "cgroup.procs").write_text("0\n")
    assert cgroups.kill_containers("u-1", [empty, busy]) == {busy: set()}
    assert cgroups.container_ids("u-1") == {busy, needed}
