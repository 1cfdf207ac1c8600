"""Starts a Kubus cluster with two nodes: Kubus' kubelet, and the kubelet of Kubernetes on a containerd of its own.

The reference kubelet uses fixed paths under /var and sets kernel parameters. It therefore runs in PID and mount
namespaces of its own, in which those paths are private. Killing the first process there also stops its containers and
releases its mounts.
"""

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import yaml

from kubus.actors.kubelet.containerd import child
from kubus.cluster.keys.pki import issue_client_certificate, issue_kubelet_certificate
from kubus.cluster.keys.pki_files import PkiPaths
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from kubus.node.images import builtin
from kubus.node.machine import CGROUP_ROOT
from tests.judges.conformance.access import Api
from tests.judges.differential.reference import VERSION, Reference, feature_set, need
from tests.support.cluster import NODE_ADDRESS, STARTUP_TIMEOUT_S, Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

SIDES = ("kubus", "reference")  # the Nodes are named node-kubus and node-reference
REFERENCE_NODE = "node-reference"
REFERENCE_NODE_PATH = f"/api/v1/nodes/{REFERENCE_NODE}"
CLUSTER_DNS = "10.96.0.10"
RESOLV_CONF = "nameserver 192.0.2.53\nsearch example.test\noptions timeout:1\n"
# These gates are off in 1.34 and on in 1.36. Both sides enable them, so that their features are compared.
FEATURE_GATES = ("ContainerRestartRules", "EnvFiles", "HostnameOverride")
# The values that the kubelet requires. It reads them from files that cover the real parameters.
KERNEL_PARAMETERS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


@dataclass(frozen=True)
class Nodes:
    cluster: Cluster
    api: Api
    directory: Path  # for files that Pods of both nodes can mount

    def kill_sandbox(self, side: str, uid: str) -> None:
        root, node = (self.cluster.data_dir, "node-kubus") if side == "kubus" else (self.directory, "r")
        ctr = ["ctr", "--address", str(containerd_paths(root, node).socket), "--namespace", "k8s.io"]
        labels = f'labels."io.kubernetes.pod.uid"=={uid},labels."io.cri-containerd.kind"==sandbox'
        sandboxes = subprocess.check_output([*ctr, "containers", "list", "-q", labels], text=True).split()
        tasks = subprocess.check_output([*ctr, "tasks", "list", "-q"], text=True).split()
        for sandbox in set(sandboxes) & set(tasks):
            subprocess.run([*ctr, "tasks", "kill", "--signal", "KILL", sandbox], check=True)

    def stop_kubelets(self) -> None:
        """Stop both kubelets. Their containers keep running."""
        self._control_reference("stop")
        self.cluster.run("kubus", "actor", "stop", "kubelet@node-kubus")
        eventually((self.directory / "stopped").exists, "the reference kubelet has exited", STARTUP_TIMEOUT_S)

    def start_kubelets(self) -> None:
        self._control_reference("start")
        self.cluster.run("kubus", "actor", "start", "kubelet@node-kubus")

    def _control_reference(self, word: str) -> None:
        descriptor = os.open(self.directory / "control", os.O_WRONLY | os.O_NONBLOCK)  # fails if the script has ended
        with open(descriptor, "w") as control:
            print(word, file=control)


@contextlib.contextmanager
def started(*, with_reference: bool = True) -> Iterator[Nodes]:
    """Yield the cluster once its Nodes are ready. Without the reference, it needs no program of Kubernetes."""
    kubelet = need("kubelet") if with_reference else None
    version = feature_set().version if with_reference else VERSION
    need_real()
    with contextlib.ExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="kubus-reference-", dir="/var/tmp"))
        stack.callback(shutil.rmtree, directory)
        directory.chmod(0o755)
        (directory / "resolv.conf").write_text(RESOLV_CONF)
        cluster = Cluster(real=True, config=_cluster_config(directory, version))
        stack.callback(cluster.forget)
        stack.callback(cluster.purge)
        cluster.up()
        nodes = Nodes(cluster, Api(cluster), directory)
        if kubelet:
            _write_credentials(nodes)
            stack.enter_context(_reference_kubelet(kubelet, nodes, partial(nodes.api.json, "GET", REFERENCE_NODE_PATH)))
        yield nodes


@contextlib.contextmanager
def started_apart() -> Iterator[tuple[Nodes, Reference]]:
    """Like `started`, but the reference kubelet joins Kubernetes' own control plane, in the same network namespace."""
    with started(with_reference=False) as nodes:
        _write_credentials(nodes)
        pki, flags = PkiPaths(nodes.cluster.data_dir / "pki"), ["--kubelet-preferred-address-types=InternalIP"]
        pair = issue_client_certificate(pki, "kube-apiserver", ["system:masters"])
        for name, content in zip(("kubelet-client-certificate", "kubelet-client-key"), pair, strict=True):
            (nodes.directory / name).touch(0o600)
            (nodes.directory / name).write_bytes(content)
            flags.append(f"--{name}={nodes.directory / name}")
        with Reference(
            controllers=True, namespace=nodes.cluster.namespace, flags={"kube-apiserver": flags}, for_benchmarks=True
        ) as plane:
            shutil.copy(plane.kubeconfig, nodes.directory / "kubeconfig")
            get = (f"--kubeconfig={plane.kubeconfig}", "get", "--raw", REFERENCE_NODE_PATH)
            with _reference_kubelet(need("kubelet"), nodes, lambda: json.loads(nodes.cluster.kubectl(*get))):
                yield nodes, plane


def _cluster_config(directory: Path, version: str) -> str:
    kubelet = {"clusterDNS": [CLUSTER_DNS], "resolvConf": str(directory / "resolv.conf")}
    return yaml.safe_dump(
        {
            "name": "nodes",
            "kubernetes_version": version,
            "feature_gates": dict.fromkeys(FEATURE_GATES, True),
            "apiserver": {"bind": NODE_ADDRESS, "kubelet_certificate_authority": str(directory / "kubelet-ca.crt")},
            "nodes": {
                "m1": {"roles": ["state", "apiserver", "controller-manager"]},
                "node-kubus": {
                    "roles": ["kubelet"],
                    "runtime": "containerd",
                    "runtime_handler": "runc",
                    "kubelet": kubelet,
                },
            },
            "controllers": {"node_monitor_grace_period_s": 600},
        }
    )


@contextlib.contextmanager
def _reference_kubelet(program: str, nodes: Nodes, read_node: Callable[[], Any]) -> Iterator[None]:
    directory, cgroup = nodes.directory, nodes.directory.name
    paths = containerd_paths(directory, "r")
    child.prepare_directories_and_config(paths, "runc")
    _write_network_config(paths)
    (directory / "kubelet.yaml").write_text(yaml.safe_dump(_kubelet_config(directory, paths, cgroup)))
    command = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", _script(program, paths)]
    log = directory / "kubelet.log"
    with _cgroup(cgroup), log.open("wb") as output:
        environment = os.environ | child.containerd_env()
        process = psutil.Popen(
            nodes.cluster.inside(command), cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=output,
            stderr=output, start_new_session=True,  # as a daemon, so that it gets its own share of the CPU
        )  # fmt: skip
        try:
            eventually(lambda: process.poll() is not None or _is_ready(read_node()), "the Node", STARTUP_TIMEOUT_S)
            assert process.poll() is None, f"the reference kubelet exited:\n{log.read_text()[-3000:]}"
            yield
        finally:
            if process.poll() is None:
                for first in process.children():
                    first.kill()
            process.wait()


def _script(program: str, paths: ContainerdPaths) -> str:
    """Return the script that starts containerd and the kubelet. Its shell stays, because it must reap orphans.

    Lines in the FIFO `control` stop and start the kubelet in turn. The script ends if the kubelet exits by itself.
    """
    archives = [builtin.build_pause_archive(paths.images), builtin.build_toolbox_archive(paths.images)]
    lines = [f"mount -t tmpfs none {path}" for path in ("/run", "/var/lib", "/var/log")]
    for number, (name, value) in enumerate(KERNEL_PARAMETERS.items()):
        lines += [f"echo {value} >/run/parameter{number}", f"mount --bind /run/parameter{number} /proc/sys/{name}"]
    lines += [
        "mount --make-rshared /",
        f"containerd --config {paths.config} &",
        f"until [ -S {paths.socket} ]; do kill -0 $!; sleep 0.1; done",
        *(f"ctr --address {paths.socket} --namespace k8s.io images import {archive}" for archive in archives),
        "mkfifo control; exec 3<>control; while :; do rm -f stopping stopped",
        f"{shlex.quote(program)} --config kubelet.yaml --kubeconfig kubeconfig --root-dir $PWD/kubelet "
        f"--hostname-override {REFERENCE_NODE} --node-ip {NODE_ADDRESS} & kubelet=$!",
        "{ read -r _ <&3; touch stopping; kill $kubelet; } &",
        "wait $kubelet || :; [ -e stopping ] || exit; touch stopped; read -r _ <&3; done",
    ]
    return "\n".join(lines)


def _kubelet_config(directory: Path, paths: ContainerdPaths, cgroup: str) -> dict[str, object]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"x509": {"clientCAFile": str(directory / "ca.crt")}},
        "tlsCertFile": str(directory / "serving.crt"),
        "tlsPrivateKeyFile": str(directory / "serving.key"),
        "port": 10260,
        "healthzPort": 0,
        "containerRuntimeEndpoint": f"unix://{paths.socket}",
        "cgroupRoot": f"/{cgroup}",
        "clusterDNS": [CLUSTER_DNS],
        "clusterDomain": "cluster.local",
        "resolvConf": str(directory / "resolv.conf"),
        "volumePluginDir": str(directory / "volume-plugins"),
        "featureGates": dict.fromkeys(FEATURE_GATES, True),
        "protectKernelDefaults": True,
        "failSwapOn": False,
        "makeIPTablesUtilChains": False,
        "oomScoreAdj": 0,
        "evictionHard": {"memory.available": "100Mi"},
        "imageGCHighThresholdPercent": 100,  # there is no registry from which to pull an image again
        "syncFrequency": "10s",
    }


def _write_network_config(paths: ContainerdPaths) -> None:
    addresses = {"type": "host-local", "dataDir": str(paths.ipam_data_dir), "subnet": "10.250.0.0/24"}
    bridge = {"type": "bridge", "bridge": "reference0", "isDefaultGateway": True, "ipam": addresses}
    network = {"cniVersion": "1.0.0", "name": "reference", "plugins": [bridge]}
    (paths.cni_conf / "reference.conflist").write_text(json.dumps(network))


def _write_credentials(nodes: Nodes) -> None:
    pki = PkiPaths(nodes.cluster.data_dir / "pki")
    client = issue_client_certificate(pki, f"system:node:{REFERENCE_NODE}", ["system:nodes"])
    serving = issue_kubelet_certificate(pki, [NODE_ADDRESS])
    for name, content in zip(("client.crt", "client.key", "serving.crt", "serving.key"), client + serving, strict=True):
        (nodes.directory / name).touch(0o600)
        (nodes.directory / name).write_bytes(content)
    for name in ("ca.crt", "kubelet-ca.crt"):
        shutil.copy(pki.ca_crt, nodes.directory / name)
    server = "https://{}:{}".format(*nodes.api.address)
    kubeconfig = {
        "clusters": [{"name": "kubus", "cluster": {"server": server, "certificate-authority": "ca.crt"}}],
        "users": [{"name": "node", "user": {"client-certificate": "client.crt", "client-key": "client.key"}}],
        "contexts": [{"name": "kubus", "context": {"cluster": "kubus", "user": "node"}}],
        "current-context": "kubus",
    }
    (nodes.directory / "kubeconfig").write_text(yaml.safe_dump(kubeconfig))


def _is_ready(node: Any) -> bool:
    is_ready = any(one["type"] == "Ready" and one["status"] == "True" for one in node["status"]["conditions"])
    return is_ready and not node["spec"].get("taints")


@contextlib.contextmanager
def _cgroup(name: str) -> Iterator[None]:
    """Create a cgroup in every hierarchy, and remove it afterwards with all its descendants."""
    is_unified = (CGROUP_ROOT / "cgroup.controllers").exists()
    roots = [CGROUP_ROOT] if is_unified else [path for path in CGROUP_ROOT.iterdir() if not path.is_symlink()]
    try:
        for root in roots:
            (root / name).mkdir()
            for setting in ("cpuset.cpus", "cpuset.mems") if root.name == "cpuset" else ():
                (root / name / setting).write_text((root / setting).read_text())
        yield
    finally:
        for root in roots:
            for path, _, _ in os.walk(root / name, topdown=False):
                eventually(lambda path=path: os.rmdir(path) is None, f"the cgroup {path} is empty")
