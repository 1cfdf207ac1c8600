"""Nodes with their own mount, UTS and PID namespaces, as node agents and CNI plugins use them."""

import json
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
import yaml

from kubus.api.machine.network import proxy_table
from kubus.api.objects.pods import MIRROR_ANNOTATION
from kubus.containerd.paths import containerd_paths
from tests import releases
from tests.containers.e2e.node_pools import is_ready
from tests.containers.nodes.node_agents import (
    NODES,
    PRIVILEGED,
    agent,
    config,
    container_id,
    in_node,
    in_pod,
    init_of,
    running,
    start,
)
from tests.containers.nodes.workloads import create, pod_spec
from tests.support.cluster import Cluster
from tests.support.ordinary_user import user_session
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(280)]


def release_volume(cluster: Cluster, name: str, path: str) -> None:
    """Create a hostPath PersistentVolume whose claim is gone, so that its files are to be deleted."""
    spec = {
        "capacity": {"storage": "1Mi"},
        "accessModes": ["ReadWriteOnce"],
        "hostPath": {"path": path},
        "persistentVolumeReclaimPolicy": "Delete",
        "claimRef": {"namespace": "default", "name": name, "uid": "gone"},
    }
    create(cluster, "v1", "PersistentVolume", name, spec=spec)


@pytest.fixture(scope="module", params=["shared", "private"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with running(config(private_host_paths=request.param == "private", mirror_pods=True)) as cluster:
        cluster.is_private = request.param == "private"
        paths = {"/node": "/", "/var/log": "/var/log"}
        start(cluster, {f"on-{node}": agent(node, paths, None, {"readOnly": True}, hostNetwork=True) for node in NODES})
        yield cluster


def test_a_node_has_its_own_identity_and_logs(cluster: Cluster):
    infos = {node: cluster.get("node", node)["status"] for node in NODES}
    assert len({status["nodeInfo"]["machineID"] for status in infos.values()}) == 2
    for node, status in infos.items():
        pod = f"on-{node}"
        assert in_pod(cluster, pod, "hostname; hostname -i").split() == [node, status["addresses"][0]["address"]]
        assert in_pod(cluster, pod, "cat /node/etc/machine-id") == status["nodeInfo"]["machineID"]
        in_pod(cluster, pod, "cmp /sys/class/net/eth0/address /node/sys/class/net/eth0/address")
        for files in ("/var/log/pods/*/*/*.log", "/var/log/containers/*.log", "/node/var/log/containers/*.log"):
            assert in_pod(cluster, pod, f"cat {files} | grep -o 'runs on .*'") == f"runs on {node}"
    instances = {cluster.get("node", node)["metadata"]["labels"]["volumes.kubus.dev/store-instance"] for node in NODES}
    assert len(instances) == 1, "the nodes still know that they share the volume store"


def test_a_node_has_the_standard_paths_and_hides_the_keys(cluster: Cluster):
    in_pod(cluster, "on-w1", "cd /node; test -S run/containerd/containerd.sock; test -x opt/cni/bin/host-local")
    assert in_pod(cluster, "on-w1", "ls /node/etc/cni/net.d") == "10-kubus.conflist"
    settings = yaml.safe_load(in_pod(cluster, "on-w1", "cat /node/var/lib/kubelet/config.yaml"))
    assert (settings["kind"], settings["clusterDomain"]) == ("KubeletConfiguration", "cluster.local")
    assert in_pod(cluster, "on-w1", f"ls -A /node{cluster.data_dir}/pki") == ""


def test_a_mount_propagates_within_its_node_only(cluster: Cluster):
    paths, point = {"/kubelet": "/var/lib/kubelet"}, "/kubelet/plugins/staged"
    pods = {f"reader-{node}": agent(node, paths, None, {"mountPropagation": "HostToContainer"}) for node in NODES}
    start(cluster, pods | {"driver": agent("w1", paths, PRIVILEGED, {"mountPropagation": "Bidirectional"})})
    in_pod(cluster, "driver", f"mkdir {point}; mount -t tmpfs tmpfs {point}; touch {point}/file")
    assert in_pod(cluster, "reader-w1", f"ls {point}") == "file"
    assert in_node(cluster, "w1", "ls /var/lib/kubelet/plugins/staged") == "file"
    in_pod(cluster, "reader-w2", f"test ! -e {point}")
    assert os.listdir(cluster.data_dir / "nodes/w1/plugins/staged") == []
    assert len(in_node(cluster, "w1", "ls /run/netns | grep ^cni-").split()) == 2
    in_pod(cluster, "driver", f"umount {point}")
    cluster.kubectl("delete", "pod", "driver", *pods)


def test_a_backup_agent_finds_the_directory_of_each_running_pod(cluster: Cluster):
    def directories() -> set[str]:
        pods = cluster.get("pods", "--all-namespaces", "--field-selector=spec.nodeName=w1,status.phase=Running")
        metadata = (pod["metadata"] for pod in pods["items"])
        return {each.get("annotations", {}).get(MIRROR_ANNOTATION, each["uid"]) for each in metadata}

    cluster.kubectl("wait", "--namespace=kube-system", "pod/kubelet-w1", "--for=create")
    cluster.kubectl("wait", "--namespace=kube-system", "pods", "--all", "--for=condition=Ready")
    root, expected = cluster.data_dir / "nodes/w1/pods", directories()
    eventually(lambda: set(os.listdir(root)) == expected, "each Pod has a directory")
    for name in expected:
        (root / name / "kept").touch()
    (root / "of-an-earlier-supervisor").mkdir()
    eventually(lambda: set(os.listdir(root)) == expected, "the orphan is removed")
    assert {file.parent.name for file in root.glob("*/kept")} == expected


def test_a_backup_agent_reaches_a_local_volume_through_its_pod(cluster: Cluster, tmp_path: Path):
    in_node(cluster, "w1", f"mkdir -p {tmp_path}; echo saved >{tmp_path}/file")
    on_w1 = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["w1"]}]}
    common, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}, {"storage": "1Mi"}
    local = {"local": {"path": str(tmp_path)}, "nodeAffinity": {"required": {"nodeSelectorTerms": [on_w1]}}}
    create(cluster, "v1", "PersistentVolume", "disk", spec=common | local | {"capacity": size})
    create(cluster, "v1", "PersistentVolumeClaim", "data", spec=common | {"resources": {"requests": size}})
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    user = pod_spec(container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]}, volumes=volumes)
    backup = agent("w1", {"/pods": "/var/lib/kubelet/pods"}, None, {"mountPropagation": "HostToContainer"})
    start(cluster, {"backup": backup})
    start(cluster, {"user": user})
    uid = cluster.get("pod", "user")["metadata"]["uid"]
    volume = f"/pods/{uid}/volumes/kubernetes.io~local-volume/disk"
    assert in_pod(cluster, "backup", f"cat {volume}/file; echo restored >{volume}/file") == "saved"
    assert in_pod(cluster, "user", "cat /data/file") == "restored"
    assert os.listdir(cluster.data_dir / f"nodes/w1{volume}") == [], "deleting the data directory cannot reach it"
    cluster.kubectl("delete", "pod/user", "pvc/data", "pv/disk")
    eventually(lambda: uid not in in_pod(cluster, "backup", "ls /pods; cat /proc/mounts"), "the volume is unmounted")
    assert in_node(cluster, "w1", f"cat {tmp_path}/file") == "restored"
    cluster.kubectl("delete", "pod", "backup")


def test_two_nodes_that_write_to_one_host_path(cluster: Cluster, tmp_path: Path):
    paths = {
        "/state": str(tmp_path),
        "/own": "/run/agent",
        "/modules": "/lib/modules" if cluster.is_private else "/sys",
    }
    for node in NODES:
        start(cluster, {f"writer-{node}": agent(node, paths)})
        in_pod(cluster, f"writer-{node}", f"touch /state/{node} /own/{node}")
    assert in_pod(cluster, "writer-w2", "ls /own") == "w2"
    events = ("events", "--field-selector=reason=HostPathShared")
    if cluster.is_private:
        assert (in_pod(cluster, "writer-w2", "ls /state"), os.listdir(tmp_path)) == ("w2", [])
        assert cluster.get(*events)["items"] == []
    else:
        assert sorted(os.listdir(tmp_path)) == ["w1", "w2"]
        (event,) = eventually(lambda: cluster.get(*events)["items"], "the second Pod gets a warning")
        assert event["message"].startswith(f"Pods on w1 can write to the same hostPath {tmp_path},")
    cluster.kubectl("delete", "pod", "writer-w1", "writer-w2")


def test_host_pid_reaches_the_node_only_if_it_is_private(cluster: Cluster):
    start(cluster, {"debug": agent("w2", {}, PRIVILEGED, hostPID=True)})
    namespace = in_pod(cluster, "debug", "readlink /proc/self/ns/pid")
    assert (namespace != os.readlink("/proc/self/ns/pid")) == cluster.is_private
    if cluster.is_private:
        assert in_pod(cluster, "debug", "nsenter -t 1 -m -u -- /bin/sh -c 'hostname; touch /srv/seen'") == "w2"
        assert in_node(cluster, "w2", "ls /srv; test ! -w /usr/bin") == "seen"
        assert (cluster.data_dir / "nodes/w2/rootfs/srv/seen").exists()
        in_node(cluster, "w2", "(true &); true")
        children = psutil.Process(init_of(cluster, "w2").pid).children
        eventually(lambda: all(child.status() != psutil.STATUS_ZOMBIE for child in children()), "orphans are reaped")
    cluster.kubectl("delete", "pod", "debug")


def test_containers_survive_a_stop_and_a_killed_runtime(cluster: Cluster):
    before, init = container_id(cluster, "on-w1"), init_of(cluster, "w1")

    def mount_points() -> list[str]:
        points = (line.split()[1] for line in Path(f"/proc/{init.pid}/mounts").read_text().splitlines())
        return sorted(point for point in points if "kubus" not in point or str(cluster.data_dir) in point)

    points = mount_points()  # without those of other clusters, which come and go
    cluster.kubus("down")
    cluster.up()
    for name in ("containerd@w1", "kubelet@w1"):
        cluster.kubus("kill", name, "--signal", "KILL")
    eventually(lambda: in_pod(cluster, "on-w1", "cat /var/run/secrets/*/*/namespace") == "default", "the Pod responds")
    assert (container_id(cluster, "on-w1"), init_of(cluster, "w1").pid) == (before, init.pid)
    assert mount_points() == points


def test_a_killed_init_process_is_replaced(cluster: Cluster):
    before, init = container_id(cluster, "on-w2"), init_of(cluster, "w2")
    os.kill(init.pid, signal.SIGKILL)
    eventually(lambda: init_of(cluster, "w2").pid != init.pid, "the node has a new init process")
    start(cluster, {"new": agent("w2", {})})
    assert in_pod(cluster, "new", "cat /var/run/secrets/*/*/namespace") == "default"
    eventually(lambda: in_pod(cluster, "on-w2", "hostname") == "w2", "the old Pod runs")
    eventually(lambda: (container_id(cluster, "on-w2") != before) == cluster.is_private, "only a private node reboots")
    cluster.kubectl("delete", "pod", "new")


def test_a_private_node_follows_its_config_and_protects_the_machine(tmp_path: Path):
    for name in ("old", "new"):
        (tmp_path / name / "data").mkdir(parents=True)
        (tmp_path / name / "data" / name).touch()

    def with_mount(source: str, path: str) -> str:
        mounts = [{"host_path": str(tmp_path / source), "node_path": each} for each in ("/tmp/shared", path)]
        return config({"mounts": mounts}, private_host_paths=True)

    with running(with_mount("old", "/usr/bin/extra")) as cluster:
        start(cluster, {"root": agent("w1", {"/node": "/", "/kernel": "/proc/sys"})})
        assert in_node(cluster, "w1", "ls /usr/bin/extra/data") == "old"
        rows = [line.split() for line in in_pod(cluster, "root", "cat /proc/mounts").splitlines()]
        access = {row[1]: row[3][:2] for row in rows}  # the topmost mount is the last
        assert [access[path] for path in ("/node", "/node/dev", "/node/sys", "/kernel")] == ["rw", "ro", "ro", "ro"]
        in_node(cluster, "w1", "mkdir /tmp/own")
        for name, path in (("own", "/tmp/own"), ("shared", "/tmp/shared/data")):
            release_volume(cluster, name, path)
        eventually(lambda: "mounted from the machine" in json.dumps(cluster.get("pv", "shared")), "it is refused")
        eventually(lambda: "own" not in in_node(cluster, "w1", "ls /tmp").split(), "the other is deleted")
        assert in_node(cluster, "w1", "ls /tmp/shared") == "data"
        before = container_id(cluster, "root")

        cluster.kubus("down")
        cluster.config.write_text(with_mount("new", "/mnt/extra"))
        cluster.up()
        assert in_node(cluster, "w1", "ls /tmp/shared/data; ls /mnt/extra/data; ls /usr/bin/extra") == "new\nnew"
        assert container_id(cluster, "root") == before

        cluster.kubus("down")
        cluster.config.write_text(config())
        assert "w1 restarts with all its containers" in cluster.up()
        eventually(
            lambda: in_pod(cluster, "root", f"ls /node{tmp_path}") == "new\nold", "the Pod has the machine's files"
        )
    assert [path.name for path in sorted(tmp_path.glob("*/data/*"))] == ["new", "old"]


def test_a_mirror_on_a_private_node_reads_the_images_and_gets_the_pulls():
    with running(config(private_host_paths=True)) as cluster:
        start(cluster, {"mirror": agent("w1", {"/hosts": "/etc/containerd/certs.d", "/store": "/var/lib/containerd"})})
        assert in_pod(cluster, "mirror", "ls /store/io.containerd.content.v1.content/blobs/sha256")
        address = cluster.get("pod", "mirror")["status"]["podIP"]
        registry, hosts = f"{address}:8000", f'[host."http://{address}:8001"]'
        in_pod(cluster, "mirror", f"mkdir /hosts/{registry}; echo '{hosts}' >/hosts/{registry}/hosts.toml")
        in_pod(cluster, "mirror", "httpd -f -vv -p 8001 -h /www >/tmp/requests 2>&1 &")
        spec = {"nodeName": "w1", "containers": [{"name": "main", "image": f"{registry}/app:1"}]}
        create(cluster, "v1", "Pod", "user", spec=spec)
        eventually(lambda: "/v2/app/manifests" in in_pod(cluster, "mirror", "cat /tmp/requests"), "a request")


def test_nodes_wait_for_a_cni_plugin():
    with running(config(network={"builtin_cni": False}, proxy={"services": False})) as cluster:
        nodes = {node: cluster.get("node", node) for node in NODES}
        assert not any(map(is_ready, nodes.values()))
        assert "NetworkPluginNotReady" in json.dumps(nodes["w1"]["status"]["conditions"])
        assert in_node(cluster, "w1", "ip route show root 10.244.0.0/16; ls /etc/cni/net.d") == ""

        ipam = {"type": "host-local", "subnet": nodes["w1"]["spec"]["podCIDR"], "routes": [{"dst": "0.0.0.0/0"}]}
        plugins = [{"type": "renamed", "ipam": ipam}, {"type": "portmap", "capabilities": {"portMappings": True}}]
        network = json.dumps({"cniVersion": "0.4.0", "name": "own", "plugins": plugins})
        start(cluster, {"installer": agent("w1", {"/b": "/opt/cni/bin", "/c": "/etc/cni/net.d"}, hostNetwork=True)})
        in_pod(cluster, "installer", f"cp /b/ptp /b/renamed; echo '{network}' >/c/new; mv /c/new /c/own.conflist")
        eventually(lambda: is_ready(cluster.get("node", "w1")), "w1 is Ready")
        assert not is_ready(cluster.get("node", "w2"))

        ports = {"ports": [{"containerPort": 80, "hostPort": 8080}]}
        start(cluster, {"web": pod_spec("echo hello >/index.html; exec httpd -f -h /", ports, nodeName="w1")})
        cluster.kubectl("label", "pod", "web", "app=web")
        create(cluster, "v1", "Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]})
        service = cluster.get("service", "web")["spec"]["clusterIP"]
        for address in (f"{nodes['w1']['status']['addresses'][0]['address']}:8080", service):
            fetch = ("timeout", "3", "busybox", "wget", "-qO-", f"http://{address}")
            eventually(lambda fetch=fetch: cluster.run(*fetch).stdout == "hello\n", f"the machine reaches {address}")
        assert service not in in_node(cluster, "w1", f"nft list table ip {proxy_table(cluster.data_dir)}")
        assert service in in_pod(cluster, "web", "nslookup web.default.svc.cluster.local")

        cluster.kubus("down")
        cluster.config.write_text(config())
        assert "builtin_cni is false" in cluster.kubus("up", "-d", "--config", str(cluster.config), status=5).stderr
        cluster.kubus("up", "--detach")


@pytest.mark.parametrize("is_private", [False, True])
def test_nodes_of_the_previous_release_keep_their_containers_and_files(tmp_path: Path, is_private: bool):
    need_real()
    (tmp_path / "release").mkdir()
    earlier = releases.earlier("0.6.0", tmp_path / "release")
    cluster = Cluster(real=True, config=config(private_host_paths=is_private))
    try:
        old_kubus = (str(earlier.programs / "kubus"),)
        cluster.run(*old_kubus, "up", "--detach", "--config", str(cluster.config), limit_s=120)
        start(cluster, {"old": agent("w1", {"/state": str(tmp_path / "state")})})
        in_pod(cluster, "old", "touch /state/kept")
        before = container_id(cluster, "old")
        cluster.run(*old_kubus, "down")
        cluster.up()
        cluster.kubus("node", "add", "w3")
        start(cluster, {"new": agent("w1", {"/state": str(tmp_path / "state")})})
        assert (container_id(cluster, "old"), in_pod(cluster, "new", "ls /state")) == (before, "kept")
        assert cluster.kubectl("logs", "old") == "runs on w1\n"
        assert [containerd_paths(cluster.data_dir, node).has_namespaces for node in ("w1", "w3")] == [False, True]
    finally:
        cluster.purge()
        cluster.forget()


@pytest.mark.parametrize("flags", ["--nodes 2", "--private-host-paths"])
def test_nodes_have_namespaces_without_root(flags: str):
    is_private = "private" in flags
    spec = agent("w1", {"/var/log": "/var/log"}, PRIVILEGED, hostNetwork=True, hostPID=is_private)
    pods = {"agent": spec, "plain": agent("w1", {})}
    with user_session() as session:
        session.type(f"kubus up --detach {flags}; export KUBECONFIG={session.data_dir}/kubeconfig")
        for name, spec in pods.items():
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
            session.type(f"echo '{json.dumps(pod)}' | kubectl create --validate=false -f -")
        session.type("kubectl wait --for=condition=Ready pod --all --timeout=55s || { kubectl get events; false; }")
        session.type("kubus down && kubus up --detach")
        script = "hostname; cat /var/log/containers/agent*" + ("; nsenter -t 1 -m ls /opt" if is_private else "")
        output = eventually(lambda: session.type(f"kubectl exec agent -- sh -ec '{script}'"), "the Pod responds")
        for prefix in map(Path, (sys.prefix, sys.base_prefix)):  # a node also has the machine's Python
            if prefix.parts[1:2] == ("opt",):
                output = output.replace(f"\n{prefix.parts[2]}\n", "\n")
        assert output.startswith("w1\n") and output.endswith("runs on w1\ncni\ncontainerd\n" if is_private else "w1\n")
        assert session.type("kubectl get pods -o jsonpath={..restartCount}") == "0 0"
        assert session.type("kubus shell --node w1 sh -c 'hostname; ls /opt/cni/bin/ptp'") == "w1\n/opt/cni/bin/ptp\n"
        session.type("kubus down --purge --yes")
        assert session.processes() == [] and not session.data_dir.exists()
