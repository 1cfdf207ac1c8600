"""Selection of the OCI runtime, on fake machines."""

import os
import tomllib
from pathlib import Path

import pytest

from kubus.actors.kubelet.containerd.config import MachineFeatures, render_config
from kubus.actors.kubelet.containerd.oci.crun import (
    cgroup2_controllers,
    describe_crun_workarounds,
    has_shared_propagation,
    oci_version,
    probe_crun,
    self_test_container_spec,
)
from kubus.actors.kubelet.containerd.oci.crun_script import CrunWorkarounds
from kubus.containerd.handlers import (
    CrunSelfTestResult,
    HandlerMissingError,
    OciRuntime,
    OciRuntimes,
    choose_handlers,
    delete_seccomp_cache,
    load_handlers,
    save_handlers,
)
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from kubus.runtime.system.mountinfo import parse_mountinfo
from tests.support.real_tier import need_real

CRUN, RUNC = OciRuntime("crun", "/usr/bin/crun"), OciRuntime("runc")
WORKS = CrunSelfTestResult("/usr/bin/crun", "crun")
FAILS = CrunSelfTestResult(fault="crun is not installed")


@pytest.mark.parametrize(
    ("wanted", "found", "has_runc", "chosen", "why"),
    [
        ("", WORKS, True, (CRUN, RUNC), "crun"),
        ("", FAILS, True, (RUNC,), "runc, because crun is not installed"),
        ("", WORKS, False, (CRUN,), "crun"),
        ("runc", WORKS, True, (RUNC, CRUN), "runc, as configured"),
        ("runc", FAILS, True, (RUNC,), "runc, as configured"),
        ("crun", WORKS, True, (CRUN, RUNC), "crun, as configured"),
    ],
)
def test_crun_is_the_default_where_it_works(wanted, found, has_runc, chosen, why):
    assert choose_handlers(wanted, lambda: found, lambda: has_runc) == OciRuntimes(chosen, why)


@pytest.mark.parametrize(
    ("wanted", "found", "has_runc", "complaint"),
    [
        ("crun", FAILS, True, "runtime_handler is crun, but crun is not installed"),
        ("runc", WORKS, False, "runtime_handler is runc, but runc is not installed"),
        ("", FAILS, False, "runc is not installed, and crun is not installed"),
    ],
)
def test_unavailable_handler_is_rejected(wanted, found, has_runc, complaint):
    with pytest.raises(HandlerMissingError) as refused:
        choose_handlers(wanted, lambda: found, lambda: has_runc)
    assert str(refused.value) == complaint


def test_chosen_handlers_are_recorded_for_the_kubelet(tmp_path):
    chosen = choose_handlers("", lambda: WORKS, lambda: True)
    save_handlers(tmp_path / "handlers.json", chosen)
    assert load_handlers(tmp_path / "handlers.json") == chosen


@pytest.mark.parametrize("version", [(1, 6), (2, 0)])
def test_containerd_config_lists_all_handlers_and_the_default(version):
    machine = MachineFeatures(version, ("/opt/cni/bin",), may_lower_oom_score=True, handlers=OciRuntimes((CRUN, RUNC)))
    plugins = tomllib.loads(render_config(ContainerdPaths(Path("/data"), "w1", "0a1b2c3d"), machine))["plugins"]
    runtime = plugins["io.containerd.grpc.v1.cri" if version == (1, 6) else "io.containerd.cri.v1.runtime"]
    assert runtime["containerd"]["default_runtime_name"] == "crun"
    crun, runc = (runtime["containerd"]["runtimes"][name] for name in ("crun", "runc"))
    assert crun["runtime_type"] == runc["runtime_type"] == "io.containerd.runc.v2"
    state = "/data/nodes/w1/containerd/state"
    assert crun["options"] == {"SystemdCgroup": False, "Root": f"{state}/crun", "BinaryName": "/usr/bin/crun"}
    assert runc["options"] == {"SystemdCgroup": False, "Root": f"{state}/runc"}


def test_controllers_of_a_hierarchy(tmp_path):
    assert cgroup2_controllers(tmp_path / "unified") == ""
    (tmp_path / "cgroup.controllers").write_text("hugetlb misc\n")
    assert cgroup2_controllers(tmp_path) == "hugetlb misc"


def test_shared_mount_propagation_is_detected():
    private = parse_mountinfo("31 23 0:28 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755\n")
    shared = parse_mountinfo("31 23 0:28 / /sys/fs/cgroup rw,relatime shared:9 master:2 - tmpfs tmpfs rw,mode=755\n")
    assert not has_shared_propagation(Path("/sys/fs/cgroup"), private)
    assert has_shared_propagation(Path("/sys/fs/cgroup"), shared)
    assert not has_shared_propagation(Path("/sys/fs"), shared)
    assert has_shared_propagation(Path("/sys/fs/cgroup"), private + shared)
    assert not has_shared_propagation(Path("/sys/fs/cgroup"), shared + private)


def test_trial_spec_resembles_a_pod_container():
    specification = self_test_container_spec(
        Path("/bin/busybox"), Path("/kept"), "/kubus-0a1b2c3d/trial-w1", "1.2.1", is_unified=False
    )
    assert specification["ociVersion"] == "1.2.1"
    assert specification["linux"]["cgroupsPath"] == "/kubus-0a1b2c3d/trial-w1"
    assert {each["type"] for each in specification["linux"]["namespaces"]} >= {"pid", "mount", "network"}
    assert specification["process"]["args"][:2] == ["/busybox", "sh"]


def test_trial_spec_on_cgroup_v2_matches_containerd():
    linux = self_test_container_spec(Path("/bin/busybox"), Path("/kept"), "/kubus-x", "1.2.1", is_unified=True)["linux"]
    assert {"type": "cgroup"} in linux["namespaces"]
    assert linux["resources"]["unified"]["memory.oom.group"] == "1"


def program(place: Path, name: str, text: str) -> None:
    (place / name).write_text(f"#!/bin/sh\n{text}\n")
    (place / name).chmod(0o755)


@pytest.mark.processes
@pytest.mark.parametrize(("output", "version"), [('{"ociVersion": "1.2.1"}', "1.2.1"), ("no spec", "1.0.2")])
def test_oci_version_matches_the_local_containerd(tmp_path, monkeypatch, output, version):
    program(tmp_path, "ctr", f"[ \"$*\" = 'oci spec' ] && echo '{output}'")
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    assert oci_version() == version


@pytest.mark.real
def test_crun_that_rejects_the_oci_version_is_not_used(tmp_path, monkeypatch):
    need_real()
    program(tmp_path, "ctr", """echo '{"ociVersion": "1.2.1"}'""")
    program(
        tmp_path,
        "crun",
        """for word; do [ "$last" = --bundle ] && bundle=$word; last=$word; done
[ "$bundle" ] || exit 0
grep -q '"ociVersion":"1.0' "$bundle/config.json" && exit 67
echo unknown version specified >&2; exit 1""",
    )
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    assert probe_crun(containerd_paths(tmp_path, "w1")) == CrunSelfTestResult(
        fault="crun failed to run a test container: unknown version specified"
    )


@pytest.mark.real
@pytest.mark.parametrize(("status", "runs"), [(67, 1), (1, 2)])
def test_the_nodes_of_a_start_share_only_a_successful_trial(tmp_path, monkeypatch, status, runs):
    need_real()
    program(tmp_path, "crun", f"""case " $* " in *" run "*) echo >>{tmp_path}/runs; exit {status};; esac""")
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    for paths in (containerd_paths(tmp_path, name) for name in ("w1", "w2")):
        assert bool(probe_crun(paths).fault) == (status == 1)
        assert paths.crun_script.exists() == (status != 1)
    assert (tmp_path / "runs").read_text().count("\n") == runs


def test_crun_workarounds_are_described():
    assert describe_crun_workarounds(CrunWorkarounds(), "") == "crun"
    message = describe_crun_workarounds(
        CrunWorkarounds(hide_unified=True, keep_flags=True, set_home=True), "hugetlb misc"
    )
    assert message.startswith(
        "crun, which runs with /sys/fs/cgroup/unified hidden because it has controllers (hugetlb misc); "
    )
    assert "/dev/shm" in message
    assert "HOME" in message


DROPS = OciRuntime("crun", "/usr/bin/crun", keeps_flags=False)


@pytest.mark.parametrize(
    ("handlers", "wanted", "needs_flags", "handler"),
    [
        ((CRUN, RUNC), "", False, "crun"),
        ((CRUN, RUNC), "", True, "crun"),
        ((DROPS, RUNC), "", False, "crun"),
        ((DROPS, RUNC), "", True, "runc"),
        ((DROPS, RUNC), "crun", True, "crun"),
        ((DROPS, RUNC), "other", False, "other"),
        ((), "", True, ""),
    ],
)
def test_a_pod_whose_mounts_have_flags_gets_a_handler_that_keeps_them(handlers, wanted, needs_flags, handler):
    assert OciRuntimes(handlers).for_pod(wanted, needs_flags) == handler


def test_crun_that_drops_mount_flags_requires_runc():
    finding = CrunSelfTestResult("/usr/bin/crun", "crun", keeps_flags=False)
    assert choose_handlers("", lambda: finding, lambda: True).all == (DROPS, RUNC)
    with pytest.raises(HandlerMissingError, match="crun drops the mount flags"):
        choose_handlers("", lambda: finding, lambda: False)


def test_cached_seccomp_filters_are_deleted(tmp_path):
    places = containerd_paths(tmp_path, "w1")
    records = places.runtime_state_dir("crun") / "k8s.io"
    (records / "a-container").mkdir(parents=True)
    (records / ".cache" / "seccomp").mkdir(parents=True)
    (records / ".cache" / "seccomp" / "7f905db9").touch()
    delete_seccomp_cache(places)
    assert sorted(path.relative_to(records).as_posix() for path in records.rglob("*")) == [".cache", "a-container"]
    delete_seccomp_cache(places)  # nothing was there
