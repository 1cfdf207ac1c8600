"""containerd's configuration and places, without a containerd."""

import contextlib
import subprocess
import sys
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest

from kubus.actors.kubelet.containerd.child import containerd_env, containerd_version
from kubus.actors.kubelet.containerd.config import DISABLED_PLUGINS, MachineFeatures, render_config
from kubus.actors.kubelet.runtime import pause_profile
from kubus.containerd.handlers import OciRuntimes
from kubus.containerd.installed_runtimes import InstalledRuntime
from kubus.containerd.paths import SOCKET_PATH_MAX, ContainerdPaths, containerd_paths
from kubus.containerd.toml import to_toml_value
from kubus.node.images.image_names import PAUSE_IMAGE
from kubus.node.machine import CAP_SYS_RESOURCE, has_capability, parse_version
from tests.support.containerd_config import ignored_keys
from tests.support.programs import system_programs
from tests.support.real_tier import need_real

PLACES = ContainerdPaths(Path("/data"), "w1", "0a1b2c3d")
V16 = MachineFeatures((1, 6), ("/usr/lib/cni",), may_lower_oom_score=False, apparmor=False)
V20 = MachineFeatures((2, 0), ("/opt/cni/bin",), may_lower_oom_score=True)


def test_version_2_of_the_format_for_containerd_1():
    tree = tomllib.loads(render_config(PLACES, V16))
    assert tree["version"] == 2
    assert tree["root"] == "/data/nodes/w1/containerd/root"
    assert tree["state"] == "/data/nodes/w1/containerd/state"
    assert tree["grpc"]["address"] == str(PLACES.socket)
    assert tree["disabled_plugins"] == list(DISABLED_PLUGINS)
    cri = tree["plugins"]["io.containerd.grpc.v1.cri"]
    assert cri["sandbox_image"] == PAUSE_IMAGE
    assert cri["restrict_oom_score_adj"] is True
    assert cri["netns_mounts_under_state_dir"] is True
    assert cri["cni"] == {"bin_dir": "/usr/lib/cni", "conf_dir": "/data/nodes/w1/cni/net.d", "max_conf_num": 1}
    runc = cri["containerd"]["runtimes"]["runc"]["options"]
    assert runc == {"SystemdCgroup": False, "Root": "/data/nodes/w1/containerd/state/runc"}


def test_only_kata_gets_annotations_of_pods():
    shims = [InstalledRuntime(name, f"/bin/{name}", f"io.containerd.{name}.v2") for name in ("kata-qemu", "spin")]
    tree = tomllib.loads(render_config(PLACES, replace(V16, handlers=OciRuntimes(installed=tuple(shims)))))
    runtimes = tree["plugins"]["io.containerd.grpc.v1.cri"]["containerd"]["runtimes"]
    passed = {name: each["pod_annotations"] for name, each in runtimes.items() if "pod_annotations" in each}
    assert passed == {"kata-qemu": ["io.katacontainers.*"]}


@pytest.mark.parametrize("machine", [V16, V20])
def test_only_a_private_node_also_reads_the_standard_directory_of_registries(machine: MachineFeatures):
    assert "/etc/containerd" not in render_config(PLACES, machine)
    private = render_config(PLACES, replace(machine, has_private_root=True))
    assert f'config_path = "{PLACES.registry_hosts}:/etc/containerd/certs.d"' in private


def test_containerd_2_1_gets_a_list_of_cni_directories_and_pulls_without_the_transfer_service():
    plugins = tomllib.loads(render_config(PLACES, MachineFeatures((2, 1), ["/usr/lib/cni"], True)))["plugins"]
    cni = plugins["io.containerd.cri.v1.runtime"]["cni"]
    assert cni["bin_dirs"] == ["/usr/lib/cni"] and "bin_dir" not in cni
    assert plugins["io.containerd.cri.v1.images"]["use_local_image_pull"] is True


def test_version_3_of_the_format_for_containerd_2():
    tree = tomllib.loads(render_config(PLACES, V20))
    assert tree["version"] == 3
    plugins = tree["plugins"]
    assert plugins["io.containerd.cri.v1.images"]["pinned_images"] == {"sandbox": PAUSE_IMAGE}
    runtime = plugins["io.containerd.cri.v1.runtime"]
    assert runtime["restrict_oom_score_adj"] is False
    assert runtime["cni"]["bin_dir"] == "/opt/cni/bin"
    assert runtime["containerd"]["runtimes"]["runc"]["runtime_type"] == "io.containerd.runc.v2"


def test_version_4_of_the_format_moves_both_sockets_into_plugins():
    tree = tomllib.loads(render_config(PLACES, MachineFeatures((2, 3), ["/usr/lib/cni"], True)))
    assert tree["version"] == 4 and tree.keys().isdisjoint({"grpc", "ttrpc", "metrics"})
    assert tree["plugins"]["io.containerd.server.v1.grpc"] == {"address": str(PLACES.socket)}
    assert tree["plugins"]["io.containerd.server.v1.ttrpc"] == {"address": f"{PLACES.socket}.ttrpc"}
    assert tree["plugins"]["io.containerd.cri.v1.runtime"]["cni"]["bin_dirs"] == ["/usr/lib/cni"]


@pytest.mark.real
@pytest.mark.parametrize("selection", [contextlib.nullcontext, system_programs])
def test_the_installed_containerd_ignores_only_a_planted_key(tmp_path, selection):
    need_real()
    with selection():
        machine = MachineFeatures(containerd_version("containerd"), ["/usr/lib/cni"], True, cgroups=False)
        text = render_config(PLACES, machine).replace("disable_apparmor", "planted = true\ndisable_apparmor")
        (tmp_path / "config.toml").write_text(text)
        assert [key[-1] for key in ignored_keys(tmp_path / "config.toml")] == ["planted"]


@pytest.mark.parametrize("text", ['a"b', "back\\slash", "tab\tnewline\n", "ümläut", "\x7f", "{}[]#="])
def test_strings_round_trip_through_toml(text):
    assert tomllib.loads(f"x = {to_toml_value(text)}")["x"] == text


@pytest.mark.parametrize(
    ("printed", "version"),
    [
        ("containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+deb12u3", (1, 6)),
        ("containerd github.com/containerd/containerd/v2 v2.0.1 88aa2f531d6c2922003cc7929e51daf1c14caa0a", (2, 0)),
        ("containerd containerd.io 1.7.27 05044ec0a9a75232cad458027ca83437aae3f4da", (1, 7)),
        ("no version here", (0, 0)),
    ],
)
def test_distribution_version_strings_are_parsed(printed, version):
    assert parse_version(printed) == version


def test_a_capability_is_a_bit_of_the_effective_set():
    assert has_capability(CAP_SYS_RESOURCE, "CapPrm:\t0\nCapEff:\t0000000001000000\n")
    assert not has_capability(CAP_SYS_RESOURCE, "CapEff:\tfffffffffeffffff\n")
    assert not has_capability(CAP_SYS_RESOURCE, "Name:\tx\n")


def test_sockets_move_to_run_when_their_path_would_be_too_long(tmp_path):
    near = containerd_paths(Path("/data"), "w1")
    assert near.socket == Path("/data/nodes/w1/containerd/containerd.sock")
    far = containerd_paths(tmp_path / ("deep" * 25), "w1")
    assert far.socket == Path(f"/run/kubus-{far.instance}/w1/containerd.sock")
    for places in (near, far):
        assert len(f"{places.socket}.ttrpc") <= SOCKET_PATH_MAX


def test_two_data_dirs_share_nothing(tmp_path):
    one, other = containerd_paths(tmp_path / "a", "m1"), containerd_paths(tmp_path / "b", "m1")
    assert one.cgroup != other.cgroup
    assert not {one.root, one.state_dir, one.cni_conf, one.socket} & {
        other.root,
        other.state_dir,
        other.cni_conf,
        other.socket,
    }


def test_system_directories_are_in_containerd_path(monkeypatch):
    monkeypatch.setenv("PATH", "/home/me/bin:/usr/bin")
    path = containerd_env()["PATH"].split(":")
    assert path[:2] == ["/home/me/bin", "/usr/bin"]
    assert "/usr/sbin" in path
    assert path.count("/usr/bin") == 1


@pytest.mark.processes
def test_the_driver_can_be_imported_before_a_fork():
    """grpcio has threads, which do not survive a fork: it must not come in with the module of the driver."""
    script = "import sys, kubus.actors.kubelet.containerd.driver; sys.exit('grpc' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], timeout=30).returncode == 0


@pytest.mark.processes
def test_simulated_node_does_not_import_driver_messages():
    """Nor does the process that every actor is forked from: they took 2 MB there."""
    script = "import sys, kubus.actors.kubelet.actor; sys.exit('google.protobuf' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], timeout=30).returncode == 0


@pytest.mark.processes
def test_supervisor_starts_containerd_without_protobuf_or_prometheus():
    script = "import sys, kubus.actors.kubelet.containerd.child; "
    script += "sys.exit('google.protobuf' in sys.modules or 'prometheus_client' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], timeout=30).returncode == 0


def test_pause_profile_denies_networking_file_changes_and_namespaces():
    written = pause_profile.build_seccomp_profile()
    assert written["defaultAction"] == "SCMP_ACT_ERRNO"
    assert "architectures" not in written, "the machine's own alone"
    allowed = {name for rule in written["syscalls"] if rule["action"] == "SCMP_ACT_ALLOW" for name in rule["names"]}
    assert not allowed & {"socket", "connect", "unlinkat", "rename", "chmod", "mount", "ptrace", "setns", "bpf"}
    (clone,) = (rule for rule in written["syscalls"] if rule["names"] == ["clone"])
    assert clone["args"] == [{"index": 0, "value": 0x7E020000, "valueTwo": 0, "op": "SCMP_CMP_MASKED_EQ"}]


def test_socket_paths_of_every_length_fit_the_limit_of_containerd():
    sockets = [containerd_paths(Path("/" + "d" * length), "w1").socket for length in range(50, 80)]
    assert max(len(f"{socket}.ttrpc") for socket in sockets) == 104
