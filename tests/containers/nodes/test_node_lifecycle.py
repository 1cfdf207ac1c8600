"""Nodes with their own namespaces through a purge, a snapshot, a fork, faults, an upgrade and a rollback."""

import json
import shutil
import uuid
from pathlib import Path

import psutil
import pytest

from kubus.containerd.paths import containerd_paths
from tests import releases
from tests.containers.e2e.node_pools import WAIT_S, until_settled
from tests.containers.nodes.node_agents import PRIVILEGED, agent, config, in_node, in_pod, init_of, running, start
from tests.containers.nodes.workloads import Object, create, pod_spec, until_ready
from tests.support import traces
from tests.support.cluster import Cluster
from tests.support.forks import forked_cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]


def with_claim(cluster: Cluster, spec: Object, **claim: str) -> Object:
    """Add a volume at /claim, by default of the default StorageClass."""
    size = {"requests": {"storage": "1Mi"}}
    create(
        cluster,
        "v1",
        "PersistentVolumeClaim",
        "data",
        spec={"accessModes": ["ReadWriteOnce"], "resources": size} | claim,
    )
    spec["volumes"].append({"name": "claim", "persistentVolumeClaim": {"claimName": "data"}})
    spec["containers"][0]["volumeMounts"].append({"name": "claim", "mountPath": "/claim"})
    return spec


def until_output(cluster: Cluster, script: str, expected: str) -> None:
    eventually(lambda: in_pod(cluster, "app", script) == expected, f"`{script}` prints {expected}", WAIT_S)


@pytest.mark.parametrize("state", ["running", "stopped", "without the node's directory"])
def test_a_purge_leaves_nothing_of_a_private_node(tmp_path: Path, state: str):
    need_real()
    mark = f"agent-{uuid.uuid4().hex}"
    files = [f"{parent}/{mark}" for parent in ("/etc", "/opt/cni/bin", "/run", "/tmp", "/var/log", "/dev/shm")]
    mounts = [{"host_path": str(tmp_path), "node_path": "/shared"}]
    cluster = Cluster(real=True, config=config({"mounts": mounts}, private_host_paths=True))
    try:
        cluster.up()
        start(cluster, {"agent": agent("w1", {}, PRIVILEGED, hostPID=True)})
        script = f"touch /shared/kept {' '.join(files)}; mkdir /shared/{mark}; mount -t tmpfs {mark} /shared/{mark}"
        in_pod(cluster, "agent", f"nsenter -t 1 -m -- /bin/sh -ec '{script}'")
        in_node(cluster, "w1", "setsid sleep 100000 <&- >&- 2>&- &")  # a daemon outside of all Pods and their cgroups
        init = psutil.Process(init_of(cluster, "w1").pid)
        eventually(lambda: ["sleep", "100000"] in [child.cmdline() for child in init.children()], "the daemon runs")
        processes = [init, *init.children(recursive=True)]
        assert mark in Path(f"/proc/{init.pid}/mounts").read_text()
        if state != "running":
            cluster.kubus("down")
        if state == "without the node's directory":
            shutil.rmtree(cluster.data_dir / "nodes/w1")
    finally:
        cluster.purge()
        left = traces.of_cluster(cluster.data_dir, cluster.namespace)
        cluster.forget()
    assert left == []
    eventually(lambda: not any(process.is_running() for process in processes), "the machine has reaped the processes")
    assert [file for file in files if Path(file).exists()] == []
    assert not containerd_paths(cluster.data_dir, "w1").fallback_socket_dir.exists()
    assert mark not in Path("/proc/self/mounts").read_text()
    assert sorted(path.name for path in tmp_path.iterdir()) == [mark, "kept"]


def test_private_nodes_survive_faults_and_are_forked_and_restored(tmp_path: Path):
    need_real()
    settings = json.loads(config(private_host_paths=True))
    pool = {"node": {"roles": settings["nodes"].pop("w2")["roles"]}, "count": 1}
    with forked_cluster(real=True, config=json.dumps(settings | {"pools": {"extra": pool}})) as cluster:
        cluster.up()
        (pooled,) = until_settled(cluster, 1)
        start(cluster, {"app": with_claim(cluster, agent("w1", {"/own": "/srv"})), "pooled": agent(pooled, {})})
        in_pod(cluster, "app", "touch /claim/saved /own/private")
        assert in_node(cluster, pooled, "hostname; ls /srv") == pooled

        actors = ("--actor", "kubelet", "--actor", "containerd")
        cluster.kubus("chaos", "--seed", "1", "--duration", "10", "--faults", "kill,stop", *actors, limit_s=300)
        until_output(cluster, "ls /claim; ls /own", "saved\nprivate")

        cluster.kubus("fork", "experiment", limit_s=300)
        in_copy = (f"--kubeconfig={cluster.copy}/kubeconfig", "exec", "app", "--", "sh", "-ec")
        script = "touch /claim/copy /own/copy; echo $(ls /claim) / $(ls /own)"
        assert (
            eventually(lambda: cluster.kubectl(*in_copy, script), "the copy runs", WAIT_S)
            == "copy saved / copy private\n"
        )
        cluster.kubus("down", "--purge", "--yes", "--name", "experiment")
        assert traces.of_cluster(cluster.copy) == []
        assert in_pod(cluster, "app", "ls /claim; ls /own") == "saved\nprivate"

        snapshot = str(tmp_path / "snapshot")
        cluster.kubus("snapshot", "save", snapshot, "--volumes", limit_s=WAIT_S)
        cluster.purge()
        assert traces.of_cluster(cluster.data_dir, cluster.namespace) == []
        cluster.kubus("snapshot", "restore", snapshot, "--config", str(cluster.config), limit_s=WAIT_S)
        cluster.up()
        until_output(cluster, "ls /claim; ls /own", "saved\nprivate")
        assert until_settled(cluster, 1) == {pooled}
        assert init_of(cluster, "w1").is_private and init_of(cluster, pooled).is_private


def test_a_node_without_namespaces_stops_writing_to_the_machine_when_it_becomes_private(tmp_path: Path):
    settings = json.loads(config({"own_network": False}))
    del settings["nodes"]["w2"]
    with running(json.dumps(settings)) as cluster:
        start(cluster, {"app": agent("w1", {"/own": str(tmp_path)})})
        in_pod(cluster, "app", "touch /own/before")
        cluster.kubus("down")
        assert "Their data stays on this machine" in cluster.kubus("up", "--detach", "--private-host-paths").stdout
        until_output(cluster, "touch /own/after; ls /own", "after")
        assert [path.name for path in tmp_path.iterdir()] == ["before"]


def test_the_pods_of_a_host_path_volume_wait_for_the_node_that_has_its_data():
    with running(config(private_host_paths=True)) as cluster:
        common = {"accessModes": ["ReadWriteOnce"], "storageClassName": "manual"}
        volume = common | {"capacity": {"storage": "1Mi"}, "hostPath": {"path": "/mnt"}}
        create(cluster, "v1", "PersistentVolume", "data", spec=volume)
        spec = with_claim(cluster, agent("w2", {}), storageClassName="manual")
        start(cluster, {"app": spec})
        in_pod(cluster, "app", "touch /claim/rows")
        assert "data (claim default/data" in cluster.kubus("node", "remove", "w2", "--force", limit_s=WAIT_S).stderr

        create(cluster, "v1", "Pod", "app", spec=spec | {"nodeName": None, "nodeSelector": None})
        create(cluster, "v1", "Pod", "bound", spec=spec | {"nodeName": "w1", "nodeSelector": None})
        reasons = ("it is in /mnt of node w2, which is not in the cluster", "w1 has nothing in /mnt")
        eventually(lambda: all(each in cluster.kubectl("get", "events") for each in reasons), "both wait", WAIT_S)
        cluster.kubus("node", "add", "w2", limit_s=WAIT_S)
        until_output(cluster, "ls /claim", "rows")
        assert cluster.kubectl("get", "pod", "bound", "-o", "jsonpath={.status.phase}") == "Pending"


@pytest.mark.parametrize("is_private", [False, True])
def test_an_upgraded_node_keeps_its_volumes_when_it_is_recreated(tmp_path: Path, is_private: bool):
    need_real()
    (tmp_path / "release").mkdir()
    old_kubus = str(releases.earlier("0.6.0", tmp_path / "release").programs / "kubus")
    cluster = Cluster(real=True, config=config(private_host_paths=is_private))
    host_path = "/srv/state" if is_private else str(tmp_path / "state")

    def purge_nodes(*nodes: str) -> None:
        cluster.kubus("down")
        for node in nodes:
            output = cluster.kubus("down", "--purge", "--only", node, "--keep-files").stdout
            assert ("w1:/srv/state" in output) == (is_private and node == "w1")

    try:
        cluster.run(old_kubus, "up", "--detach", "--config", str(cluster.config), limit_s=WAIT_S)
        start(cluster, {"app": with_claim(cluster, agent("w1", {"/own": host_path}))})
        in_pod(cluster, "app", "touch /claim/a /own/b")
        cluster.run(old_kubus, "down")
        cluster.up()
        if is_private:
            refusal = cluster.kubus("shell", "--node", "w1", "touch", str(tmp_path / "stray"), status=1).stderr
            assert "--purge --only w1 --keep-files" in refusal and not (tmp_path / "stray").exists()

        purge_nodes("w1", "w2")
        cluster.up()
        until_output(cluster, "ls /claim; ls /own", "a\nb")
        assert init_of(cluster, "w1").is_private == is_private
        assert in_node(cluster, "w1", f"ls {host_path}") == "b"

        cluster.kubus("down")
        assert "needs Kubus 1.1.0" in cluster.run(old_kubus, "up", "--detach", status=1).stderr
    finally:
        cluster.purge()
        left = traces.of_cluster(cluster.data_dir, cluster.namespace)
        cluster.forget()
    assert left == []


def test_a_private_node_has_the_configured_socket_and_static_pods_and_reports_a_failed_repair(tmp_path: Path):
    spec = pod_spec("while :; do seq 1000; sleep 1; done", terminationGracePeriodSeconds=0)
    manifest = tmp_path / "static.json"
    manifest.write_text(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "static"}, "spec": spec}))
    (source := tmp_path / "disk/data").mkdir(parents=True)
    mounts = {str(manifest): "/etc/kubernetes/manifests/static.json", str(source): "/data"}
    kubelet = {
        "container_runtime_endpoint": "/var/run/other/cri.sock",
        "pod_manifests": "/etc/kubernetes/manifests",
        "container_log_max_size": "1Ki",
    }
    node = {"kubelet": kubelet, "mounts": [{"host_path": key, "node_path": value} for key, value in mounts.items()]}
    with running(config(node, private_host_paths=True)) as cluster:
        start(cluster, {"agent": agent("w1", {"/node": "/run"})})
        in_pod(cluster, "agent", "test -S /node/other/cri.sock; test ! -e /node/containerd/containerd.sock")
        until_ready(cluster, "static-w1")
        eventually(lambda: in_node(cluster, "w1", "ls /var/log/pods/*static*/main/0.log.*"), "the log is rotated")

        source.rmdir()
        source.parent.rmdir()
        source.parent.touch()
        psutil.Process(init_of(cluster, "w2").pid).kill()
        problem = "supervisor: cannot repair a node: "
        eventually(lambda: problem in cluster.kubus("status", status=None).stdout, "the status names the failure")
        source.parent.unlink()
        eventually(lambda: cluster.kubus("status", status=None).returncode == 0, "the node is repaired", WAIT_S)
        assert problem not in cluster.kubus("status").stdout
        manifest.write_text("")
        eventually(lambda: "static" not in cluster.kubectl("get", "pods"), "the static Pods are gone", WAIT_S)
