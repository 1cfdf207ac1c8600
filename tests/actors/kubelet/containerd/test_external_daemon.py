"""An existing containerd: its reported configuration, and cgroups that systemd manages."""

import asyncio
import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest

from kubus.actors.kubelet.containerd import external_daemon
from kubus.actors.kubelet.containerd.child import check_external_containerd
from kubus.actors.kubelet.containerd.external_daemon import ExternalContainerdInfo
from kubus.actors.kubelet.runtime.runtime import Resources, RuntimeRejectedError
from kubus.actors.kubelet.runtime.slices import SystemdCgroups, unit_properties
from kubus.actors.kubelet.stats.cgroups import CgroupReader
from kubus.containerd.paths import containerd_paths
from kubus.containerd.proto import cri_pb2 as cri
from kubus.node.paths import slice_path
from tests.actors.kubelet.containerd.node import POD_CIDR, container, running_node, sandbox

PLACE = "/var/lib/containerd/io.containerd.snapshotter.v1."


class Containerd:
    """A fake containerd. Version 1.x returns `config`, and version 2 reports its cgroup driver."""

    def __init__(
        self, config: Any = None, driver: Any = None, name: str = "containerd", snapshotter: str = "overlayfs"
    ):
        self._config, self._driver, self._name, self._snapshotter = config, driver, name, snapshotter

    async def call(self, method: str, request: Any, timeout_s: float | None) -> Any:
        if method == "Version":
            return cri.VersionResponse(runtime_name=self._name, runtime_version="1.30.1")
        if method == "ImageFsInfo":
            place = cri.FilesystemIdentifier(mountpoint=PLACE + self._snapshotter)
            return cri.ImageFsInfoResponse(image_filesystems=[cri.FilesystemUsage(fs_id=place)])
        if method == "Status" and request.verbose:
            return cri.StatusResponse(info={"config": json.dumps(self._config)})
        if method == "RuntimeConfig" and self._driver is not None:
            return cri.RuntimeConfigResponse(linux=cri.LinuxRuntimeConfiguration(cgroup_driver=self._driver))
        raise RuntimeRejectedError(f"unknown method {method} for service runtime.v1.RuntimeService")


def configured(uses_systemd_driver: bool, name: str = "runc") -> dict[str, Any]:
    runtimes = {
        name: {"options": {"SystemdCgroup": uses_systemd_driver}},
        "other": {"options": {"SystemdCgroup": True}},
    }
    return {"containerd": {"defaultRuntimeName": name, "runtimes": runtimes}}


@pytest.mark.parametrize(
    ("containerd", "found"),
    [
        (Containerd(driver=cri.SYSTEMD), ExternalContainerdInfo(Path(PLACE + "overlayfs"), uses_systemd_driver=True)),
        (Containerd(driver=cri.CGROUPFS), ExternalContainerdInfo(Path(PLACE + "overlayfs"))),
        (Containerd(configured(True)), ExternalContainerdInfo(Path(PLACE + "overlayfs"), uses_systemd_driver=True)),
        (Containerd(configured(False, "crun")), ExternalContainerdInfo(Path(PLACE + "overlayfs"))),
        (
            Containerd({"containerd": {"runtimes": {"runc": {"options": None}}}}),
            ExternalContainerdInfo(Path(PLACE + "overlayfs")),
        ),
        (Containerd({}, snapshotter="zfs"), ExternalContainerdInfo(Path(PLACE + "zfs"), snapshotter="zfs")),
    ],
)
def test_external_containerd_settings_are_detected(containerd, found):
    assert asyncio.run(external_daemon.query_containerd_settings(containerd.call)) == found


def test_other_cri_runtime_is_rejected():
    with pytest.raises(RuntimeRejectedError, match=r"cri-o 1\.30\.1 listens .*, and Kubus works with containerd only"):
        asyncio.run(external_daemon.query_containerd_settings(Containerd(name="cri-o").call))


def test_a_cluster_does_not_start_on_another_runtime(tmp_path):
    check_external_containerd(tmp_path / "crio.sock")  # not there yet: its node waits for it
    answer = cri.VersionResponse(runtime_name="cri-o", runtime_version="1.33.0")
    version = grpc.unary_unary_rpc_method_handler(
        lambda request, context: answer, cri.VersionRequest.FromString, cri.VersionResponse.SerializeToString
    )
    server = grpc.server(ThreadPoolExecutor(1))
    server.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler("runtime.v1.RuntimeService", {"Version": version})]
    )
    server.add_insecure_port(f"unix://{tmp_path}/crio.sock")
    server.start()
    try:
        with pytest.raises(RuntimeRejectedError, match=r"cri-o 1\.33\.0 listens at containerd_socket"):
            check_external_containerd(tmp_path / "crio.sock")
    finally:
        server.stop(None).wait(10)


def test_slice_names_include_their_parents():
    expected = "/kubus_0a1b.slice/kubus_0a1b-w_1.slice/kubus_0a1b-w_1-podab_cd.slice"
    assert slice_path(["kubus-0a1b", "w-1", "podab-cd"]) == expected


def test_limits_become_systemd_properties():
    bounded = Resources(cpu_shares=1024, cpu_quota_us=50_000, memory_limit_bytes=4096)
    unified = [("CPUWeight", "t", "100"), ("CPUQuotaPerSecUSec", "t", "500000"), ("MemoryMax", "t", "4096")]
    assert unit_properties(bounded, unified=True)[:3] == unified
    assert [name for name, _, _ in unit_properties(bounded, unified=False)] == [
        "CPUShares", "CPUQuotaPerSecUSec", "MemoryLimit", "TasksMax",
    ]  # fmt: skip
    assert {value for _, _, value in unit_properties(Resources(), unified=True)[1:]} == {str(2**64 - 1)}


@pytest.fixture
def systemd(tmp_path, monkeypatch):
    """A systemd that makes and removes folders of a unified hierarchy, and its busctl."""
    root = tmp_path / "cgroup"
    root.mkdir()
    (root / "cgroup.controllers").touch()
    (tmp_path / "busctl").write_text(f"""#!/bin/sh
echo "$6 $8" >> {tmp_path}/asked
path= name=; for part in $(echo "${{8%.slice}}" | tr - ' '); do name=$name${{name:+-}}$part path=$path/$name.slice; done
case $6 in
  StartTransientUnit) mkdir {root}$path || {{ echo "Unit $8 already exists." >&2; exit 1; }} ;;
  StopUnit) rm -r {root}$path ;;
  GetUnit) test -e {root}$path ;;
  SetUnitProperties) test -d {root}$path ;;
esac
""")
    (tmp_path / "busctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    return root


@pytest.mark.processes
def test_a_loaded_slice_is_updated_whatever_systemd_calls_the_conflict(systemd, tmp_path, monkeypatch):
    slices = SystemdCgroups("/kubus-x", systemd)
    monkeypatch.setattr(slices, "_cgroup_exists", lambda cgroup: False)
    (systemd / "loaded.slice").mkdir()
    slices._create_or_update_slice("/loaded.slice", Resources())
    assert (tmp_path / "asked").read_text().endswith("SetUnitProperties loaded.slice\n")
    with pytest.raises(OSError, match="rejected StartTransientUnit"):
        slices._create_or_update_slice("/no.slice/no-parent.slice", Resources())


@pytest.mark.processes
def test_a_pods_slice_lives_as_long_as_the_pod(systemd, tmp_path):
    slices = SystemdCgroups("/kubus-x/w1", systemd)
    parent = slices.ensure_pod_cgroup("a-b", Resources())
    assert parent == "/kubus_x.slice/kubus_x-w1.slice/kubus_x-w1-poda_b.slice"
    assert slices.container_cgroup_path("a-b", "c1") == f"{parent}/cri-containerd-c1.scope"
    assert slices.pod_uids() == {"a-b"}
    slices.resize_pod("a-b", Resources(memory_limit_bytes=4096))
    slices.resize_pod("gone", Resources(memory_limit_bytes=4096))
    busy = systemd / parent.lstrip("/") / "cgroup.procs"
    busy.write_text("17\n")
    assert not slices.remove_pod("a-b")
    busy.write_text("")
    assert slices.remove_pod_cgroup_or_kill_processes("a-b")
    assert slices.pod_uids() == set()
    assert (tmp_path / "asked").read_text().splitlines() == [
        "StartTransientUnit kubus_x.slice",
        "StartTransientUnit kubus_x-w1.slice",
        "StartTransientUnit kubus_x-w1-poda_b.slice",
        "SetUnitProperties kubus_x-w1-poda_b.slice",
        "StopUnit kubus_x-w1-poda_b.slice",
    ]


@pytest.mark.processes
def test_slices_are_named_as_kubernetes_names_them(systemd, tmp_path):
    slices = SystemdCgroups("/kubus-x/w1", systemd)
    parent = slices.ensure_pod_cgroup("a-b", Resources(), "Burstable")
    assert parent.endswith("/kubus_x-w1-kubepods-burstable.slice/kubus_x-w1-kubepods-burstable-poda_b.slice")
    assert SystemdCgroups("/kubus-x/w1", systemd).pod_uids() == {"a-b"}
    assert SystemdCgroups("/kubus-x/w1", systemd).pod_cgroup_path("a-b") == parent
    assert slices.remove_pod("a-b")
    assert slices.pod_uids() == set()


@pytest.mark.processes
def test_concurrent_pods_create_shared_slices_once(systemd, tmp_path):
    slices = SystemdCgroups("/kubus-x/w1", systemd)
    uids = [f"u{number}" for number in range(6)]
    with ThreadPoolExecutor(len(uids)) as threads:
        list(threads.map(lambda uid: slices.ensure_pod_cgroup(uid, Resources()), uids))
    assert slices.pod_uids() == set(uids)
    calls = (tmp_path / "asked").read_text().splitlines()
    assert [line for line in calls if "pod" not in line] == [
        "StartTransientUnit kubus_x.slice",
        "StartTransientUnit kubus_x-w1.slice",
    ]


@pytest.mark.processes
def test_systemd_error_is_reported(systemd):
    slices = SystemdCgroups("/kubus-x/w1", systemd)
    (systemd / "kubus_x.slice").write_text("in the way")
    with pytest.raises(OSError, match="systemd rejected SetUnitProperties of kubus_x.slice"):
        slices.ensure_pod_cgroup("a", Resources())


@pytest.mark.real
def test_pods_run_in_an_external_containerd():
    with running_node() as node:
        socket = str(containerd_paths(node.data_dir, "m1").socket)
        check_external_containerd(Path(socket))

        async def main() -> None:
            async with node.driver() as owner:  # gives it a network, as an owner has to
                await owner.ensure_network([POD_CIDR])
            async with node.driver(socket) as driver:
                await driver.ensure_network([POD_CIDR])
                assert driver.images_dir.name == "io.containerd.snapshotter.v1.overlayfs"
                assert driver.images_dir.is_dir()
                sandbox_id = await driver.run_sandbox(sandbox(node, "p"))
                made = await driver.create_container(sandbox_id, container("p", "c", "sleep", "60"))
                await driver.start_container(made)
                usage = CgroupReader().read(driver.cgroup_of("uid-p", made))
                assert usage is not None
                assert usage.processes == 1
                await driver.stop_sandbox(sandbox_id)
                await driver.remove_sandbox(sandbox_id)

        asyncio.run(main())
