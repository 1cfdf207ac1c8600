"""Which nodes get namespaces, and what their file trees contain. tests/containers/nodes/ runs such nodes."""

from pathlib import Path

import msgspec
import pytest

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes.shared_host_paths import record_written_host_paths
from kubus.api.config import ClusterConfig, MountConfig
from kubus.cluster.compose import compose
from kubus.cluster.node_namespaces import layout
from kubus.cluster.node_namespaces.layout import Copy, Link, MachineFiles, Mount
from kubus.cluster.node_namespaces.lifecycle import create_identity
from kubus.cluster.node_namespaces.machine_files import links_along
from kubus.cluster.purge.purge import PurgeScope, is_cluster_process
from kubus.cluster.up.readiness import NO_PLUGIN_REASON, ready_nodes
from kubus.containerd.paths import containerd_paths
from kubus.runtime.names import parse_node_name
from tests.actors.kubelet.sample_pods import container, pod

WORKER = {"roles": ["kubelet"]}


def inside_nodes(data_dir: Path, nodes: dict, **settings: object) -> list[str]:
    config = msgspec.convert({"nodes": nodes} | settings, ClusterConfig)
    return sorted(spec.name for spec in compose(config, data_dir, data_dir / "run").specs if spec.init_record)


@pytest.mark.parametrize(
    ("own", "other", "settings", "expected"),
    [
        ({}, {"roles": []}, {}, False),
        ({}, {"own_network": True}, {}, False),
        ({"address": "192.0.2.1"}, {"address": "192.0.2.2"}, {}, False),
        ({"runtime": "simulated"}, {}, {"private_host_paths": True}, False),
        ({"containerd_socket": "/run/external.sock"}, {}, {"private_host_paths": True}, False),
        ({}, {}, {}, True),
        ({"own_network": True}, {"roles": []}, {}, True),
        ({}, {"roles": []}, {"private_host_paths": True}, True),
        ({}, {"roles": []}, {"network": {"builtin_cni": False}}, True),
    ],
)
def test_which_new_nodes_get_namespaces(tmp_path: Path, own: dict, other: dict, settings: dict, expected: bool):
    names = inside_nodes(tmp_path, {"w1": WORKER | own, "w2": WORKER | other}, **settings)
    assert [name for name in names if name.endswith("@w1")] == (["containerd@w1", "kubelet@w1"] if expected else [])


def test_a_node_keeps_the_choice_of_its_first_start(tmp_path: Path):
    create_identity(tmp_path, "new")
    for name in ("old", "new"):
        containerd_paths(tmp_path, name).base_dir.mkdir(parents=True)
        containerd_paths(tmp_path, name).config.touch()
    assert inside_nodes(tmp_path, {"old": WORKER}, private_host_paths=True) == []
    assert inside_nodes(tmp_path, {"new": WORKER}) == ["containerd@new", "kubelet@new"]


def test_a_purge_recognizes_only_its_own_init_processes(tmp_path: Path):
    argv = [str(containerd_paths(tmp_path / "a", "w1").init_program), "1"]
    scopes = [(tmp_path / "a", None), (tmp_path / "a", "w1"), (tmp_path / "a", "w10"), (tmp_path / "ab", None)]
    found = [
        is_cluster_process(PurgeScope(path, "id", "", node=node and parse_node_name(node)), argv)
        for path, node in scopes
    ]
    assert found == [True, True, False, False]


def test_a_shared_tree_changes_only_the_directories_of_the_node(tmp_path: Path):
    links = [Link(Path("/var/run"), "/run"), Link(Path("/run/current"), "next")]
    machine = MachineFiles([Path("/srv/data"), Path("/run/kubus-1")], [Path("/opt/python")], links)
    changed = {step.path for step in layout.shared_layout(containerd_paths(tmp_path, "w1"), machine)}
    assert {Path("/run/kubus-1"), Path("/run/current"), Path("/var/log")} <= changed
    assert changed.isdisjoint(map(Path, ("/var/run", "/srv/data", "/opt/python")))


def test_nothing_is_written_into_a_configured_mount(tmp_path: Path):
    (tmp_path / "bridge").touch()
    paths, machine = containerd_paths(tmp_path, "w1"), MachineFiles(cni_dir=tmp_path)
    assert Copy(Path("/opt/cni/bin/bridge"), tmp_path / "bridge") in layout.private_layout(paths, machine, [])
    steps = layout.private_layout(paths, machine, [MountConfig(str(tmp_path), "/opt/cni/bin")])
    assert [step for step in steps if step.path.is_relative_to("/opt/cni")] == [Mount(Path("/opt/cni/bin"), tmp_path)]
    with pytest.raises(layout.LayoutError, match="needs its own /var/run;"):
        layout.private_layout(paths, machine, [MountConfig("/run", "/var/run")])


def test_another_socket_replaces_the_standard_one(tmp_path: Path):
    paths = containerd_paths(tmp_path, "w1")
    steps = layout.private_layout(paths, MachineFiles(), [], Path("/run/k3s/cri.sock"))
    assert {Mount(Path("/run/k3s"), paths.socket_dir), Link(Path("/run/k3s/cri.sock"), "containerd.sock")} <= set(steps)
    assert not any(step.path.is_relative_to("/run/containerd") for step in steps)
    for directory in ("/run", "/var/lib", "/tmp", "/var/lib/kubelet", "/usr/bin"):
        with pytest.raises(layout.LayoutError, match=f"{directory} has other files"):
            layout.private_layout(paths, MachineFiles(), [], Path(directory, "cri.sock"))


def test_every_link_on_the_way_to_a_file_is_found(tmp_path: Path):
    (tmp_path / "real/bin").mkdir(parents=True)
    links = [Link(tmp_path / "current", str(tmp_path / "real/bin")), Link(tmp_path / "real/bin/tool", "../tool")]
    for link in (*links, Link(tmp_path / "loop", "loop")):
        link.path.symlink_to(link.target)
    assert list(links_along(tmp_path / "current/tool"))[-2:] == links
    assert Link(tmp_path / "loop", "loop") in links_along(tmp_path / "loop")


@pytest.mark.parametrize(
    ("path", "mount", "is_warned"),
    [
        ("/srv/state", {}, True),
        ("/srv/state", {"readOnly": True}, False),
        ("/var/lib/kubelet/plugins", {}, False),
        ("/dev", {}, False),
    ],
)
def test_a_second_node_that_writes_to_a_host_path_is_warned_once(
    tmp_path: Path, path: str, mount: dict, is_warned: bool
):
    writer = container("writer", volumeMounts=[{"name": "v", "mountPath": "/v"} | mount])
    spec = pod(writer, volumes=[{"name": "v", "hostPath": {"path": path}}])
    counts = [len(record_written_host_paths(KubeletPaths(tmp_path / node), spec)) for node in ("w1", "w2", "w2")]
    assert counts == [0, int(is_warned), 0]


def test_without_the_builtin_cni_a_start_accepts_only_a_missing_plugin():
    messages = {"w1": "network not ready: NetworkPluginNotReady", "w2": "container runtime is down"}
    items = [
        {"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": "False", "message": text}]}}
        for name, text in messages.items()
    ]
    body = msgspec.json.encode({"items": items})
    assert (ready_nodes(body), ready_nodes(body, [NO_PLUGIN_REASON])) == (set(), {"w1"})
