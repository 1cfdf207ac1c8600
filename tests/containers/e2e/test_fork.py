"""`kubus fork`, as docs/guides/debugging.md describes it."""

import base64
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml

import kubus
from kubus.cluster.up.records import FORK_IN_PROGRESS_DIR
from kubus.runtime.cluster_time import read_offset_s
from kubus.runtime.supervisor.datadir import lock_holder_pid
from tests.support import traces
from tests.support.advice import commands_in
from tests.support.cluster import REAL_CONFIG, SIMULATED_CONFIG, STARTUP_TIMEOUT_S, undeclared_paths
from tests.support.forks import APP, BUILD, ForkedCluster, forked_cluster
from tests.support.ordinary_user import user_session
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.processes, pytest.mark.timeout(600)]

HOST_PATH_POD = """
apiVersion: v1
kind: Pod
metadata: {name: shared}
spec:
  nodeSelector: {unschedulable: "yes"}
  volumes: [{name: host, hostPath: {path: /srv/shared}}]
  containers: [{name: main, image: "app:1", volumeMounts: [{name: host, mountPath: /host}]}]
"""
HOST_PATH_VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: host}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Mi}
  hostPath: {path: /tmp/never-claimed}
  persistentVolumeReclaimPolicy: Delete
"""
TOKEN_SECRETS = """
apiVersion: v1
kind: Secret
metadata: {name: account, annotations: {kubernetes.io/service-account.name: default}}
type: kubernetes.io/service-account-token
---
apiVersion: v1
kind: Secret
metadata: {name: bootstrap-token-abcdef, namespace: kube-system}
type: bootstrap.kubernetes.io/token
stringData: {token-id: abcdef, token-secret: 0123456789abcdef, usage-bootstrap-authentication: "true"}
"""
DUAL_STACK_CONFIG = f"""{REAL_CONFIG}
network: {{pod_cidr: "10.244.0.0/16,fd00:10:244::/56", service_cidr: "10.96.0.0/16,fd00:10:96::/112"}}
"""
CURL = "curl --fail --silent --show-error --max-time 3 --noproxy '*'"


@pytest.fixture
def simulated() -> Iterator[ForkedCluster]:
    policy = "audit: {policy_file: policy.yaml}"
    config = SIMULATED_CONFIG.replace("port: 0", f"port: 0\n  {policy}") + "state: {etcd: {port: 0}}\n"
    with forked_cluster(real=False, config=config) as cluster:
        (cluster.data_dir / "kubus-data-dir").touch()
        (cluster.data_dir / "policy.yaml").write_text(
            "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}"
        )
        cluster.up()
        yield cluster


def config_maps(cluster: ForkedCluster, *options: str) -> set[str]:
    return set(cluster.kubectl(*options, "get", "configmaps", "-o", "name").split()) - {"configmap/kube-root-ca.crt"}


def credentials_of(cluster: ForkedCluster, data_dir: Path) -> list[list[str]]:
    """Return kubectl's options for each kind of credential that a cluster issues."""
    kubectl = partial(cluster.kubectl, f"--kubeconfig={data_dir}/kubeconfig")
    secrets = json.loads(kubectl("get", "secrets", "-A", "-o", "json"))["items"]
    data = {key: base64.b64decode(value).decode() for secret in secrets for key, value in secret["data"].items()}
    assert data["ca.crt"] == (data_dir / "pki/ca.crt").read_text()
    tokens = [data["token"], f"abcdef.{data['token-secret']}", kubectl("create", "token", "default").strip()]
    certificate = [f"--client-certificate={data_dir}/pki/admin.crt", f"--client-key={data_dir}/pki/admin.key"]
    return [certificate, *([f"--token={token}"] for token in tokens)]


def assert_credentials_are_separate(cluster: ForkedCluster) -> None:
    data_dirs = (cluster.data_dir, cluster.copy)
    keys = [{path.relative_to(top): path.read_bytes() for path in top.glob("pki/**/*.*")} for top in data_dirs]
    assert keys[0].keys() == keys[1].keys() >= {Path("pki/etcd/ca.key"), Path("pki/front-proxy-ca.key")}
    assert {path.name for path, _ in keys[0].items() & keys[1].items()} <= {"encryption.yaml", "custom-actors.json"}
    credentials = {data_dir: credentials_of(cluster, data_dir) for data_dir in data_dirs}
    for server in data_dirs:
        url = yaml.safe_load((server / "kubeconfig").read_text())["clusters"][0]["cluster"]["server"]
        kubectl = ("kubectl", "--kubeconfig=/dev/null", f"-s={url}", f"--certificate-authority={server}/pki/ca.crt")
        for issuer in data_dirs:
            for options in credentials[issuer]:
                response = cluster.run(*kubectl, *options, "get", "--raw=/api", status=None)
                assert (response.returncode == 0) == (issuer == server), (server, options, response.stderr)


def test_a_simulated_copy_is_independent_of_the_original(simulated: ForkedCluster):
    simulated.kubectl("create", "configmap", "before")
    simulated.kubectl("create", "secret", "generic", "token", "--from-literal=key=value")
    simulated.apply(f"{HOST_PATH_VOLUME}---{TOKEN_SECRETS}")
    eventually(lambda: simulated.get("secret", "account").get("data"), "the token is issued")
    histories = simulated.data_dir / "actors/apiserver@m1/history"
    eventually(lambda: any(b"token-abcdef" in each.read_bytes() for each in histories.iterdir()), "a saved history")
    (simulated.data_dir / "notes").write_text("mine")
    simulated.kubus("time", "advance", "1s")
    forked = simulated.kubus("fork", "experiment", limit_s=STARTUP_TIMEOUT_S)
    assert "kubectl --context kubus-experiment get pods" in forked.stdout
    assert forked.stderr.count("the copy does not have") == 1 and "/notes (not created by Kubus)" in forked.stderr
    assert read_offset_s(simulated.copy) == read_offset_s(simulated.data_dir) > 0
    assert "token of the original" not in forked.stderr
    assert_credentials_are_separate(simulated)
    in_copy = ("--kubeconfig", str(simulated.copy / "kubeconfig"))
    token = ("secret/bootstrap-token-abcdef", "--namespace=kube-system")
    history = simulated.kubus("history", *token, "--show-secrets", "--name", "experiment").stdout
    assert "erased when the cluster was forked" in history
    assert "0123456789abcdef" not in history + simulated.kubectl(*in_copy, "get", *token, "-o", "json")

    simulated.kubectl("--context", "kubus-experiment", "create", "configmap", "in-copy")
    simulated.kubectl("create", "configmap", "in-original")
    assert config_maps(simulated) == {"configmap/before", "configmap/in-original"}

    refused = simulated.kubus("fork", "experiment", status=1).stderr
    assert "a cluster named experiment already exists" in refused
    (simulated.data_dir / "pki/encryption.yaml").unlink()
    assert "encryption.yaml" in simulated.kubus("encryption", "enable", status=1).stderr
    simulated.kubus("down")
    assert "encryption.yaml does not exist" in simulated.kubus("up", "--detach", status=1).stderr
    simulated.purge()
    assert config_maps(simulated, *in_copy) == {"configmap/before", "configmap/in-copy"}
    assert simulated.kubectl(*in_copy, "get", "secret", "token", "-o", "jsonpath={.data.key}") == "dmFsdWU="
    assert "kubernetes-admin" in simulated.kubus("history", "configmap/before", "--name", "experiment").stdout
    policy = simulated.kubectl(*in_copy, "get", "pv", "host", "-o", "jsonpath={.spec.persistentVolumeReclaimPolicy}")
    assert policy == "Retain"
    eventually(lambda: "in-copy" in (simulated.copy / "logs/audit.log").read_text(), "the audit event")
    (advice,) = commands_in(refused)
    simulated.run("sh", "-c", advice)
    assert not simulated.copy.exists()


@pytest.mark.long
def test_a_killed_fork_stops_its_copy_and_can_be_run_again(simulated: ForkedCluster):
    command = simulated.command("fork", "experiment")
    with subprocess.Popen(command, env=simulated.environment(), cwd=simulated.working_directory) as fork:
        # The command waits for `kubus up`, which merges the context only while it holds this directory's lock.
        with simulated.blocked_kubeconfig():
            eventually(lambda: (simulated.copy / "logs/supervisor.log").exists(), "the copy starts", 120)
            os.kill(fork.pid, signal.SIGKILL)
    eventually(lambda: not lock_holder_pid(simulated.copy), "the unfinished copy stops", 120)
    refused = simulated.kubus("up", "--detach", "--name", "experiment", status=1).stderr
    assert "was interrupted: run it again" in refused

    simulated.kubus("fork", "experiment", limit_s=180)
    assert not (simulated.copy / FORK_IN_PROGRESS_DIR).exists()
    with kubus.connect(simulated.copy) as copy:
        assert copy.full_status()


class Side:
    """The original or the copy, as a user reaches it from a shell."""

    def __init__(self, shell: Terminal, kubectl_options: str, kubus_options: str):
        self._shell, self._kubectl_options, self._kubus_options = shell, kubectl_options, kubus_options

    def kubectl(self, words: str) -> str:
        return self._shell.type(f"kubectl {self._kubectl_options} {words}")

    def write(self, text: str) -> None:
        self.kubectl(f"exec app -- sh -c 'echo {text} >>/data/index.html'")

    def assert_serves(self, *lines: str, has_routes: bool = True) -> None:
        """Check that the volume's content is served through every kind of Service address, and through an Ingress."""
        self.kubectl("wait --for condition=Ready pod/app --timeout 55s")

        def requests() -> list[str]:
            service = json.loads(self.kubectl("get service app -o json"))
            status = json.loads(self._shell.type(f"kubus status -o json {self._kubus_options}"))
            ports = {each["port"]: each["localhost_port"] for each in status["localhost_ports"]}
            node_port = service["spec"]["ports"][0]["nodePort"]
            hosts = [f"127.0.0.1:{ports[node_port]}", f"127.0.0.1:{ports[80]}"]
            if has_routes:
                node = self.kubectl("get node w1 -o 'jsonpath={.status.addresses[0].address}'")
                balancer = service["status"]["loadBalancer"]["ingress"][0]["ip"]
                hosts += [f"{service['spec']['clusterIP']}:81", f"{node}:{node_port}", f"{balancer}:81"]
            from_pod = f"kubectl {self._kubectl_options} exec app -- wget -T 3 -qO- http://app.default:81"
            return [from_pod, *(f"{CURL} -H 'Host: app.localhost' http://{host}/" for host in hosts)]

        # A request that fails or times out is repeated, but the first response must have the right content.
        for request in eventually(requests, "the addresses of the Service", 90):
            response = eventually(partial(self._shell.type, request), f"a response to {request}", 90)
            assert response.split() == list(lines), request


def deploy_and_fork(shell: Terminal, *, has_routes: bool) -> tuple[Side, Side]:
    """Fork a cluster that runs an app, and check that later writes on each side are invisible on the other."""
    original, copy = Side(shell, "", ""), Side(shell, "--context kubus-experiment", "--name experiment")
    shell.type(BUILD)
    shell.type(f"kubectl apply -f - <<END\n{APP}\nEND")
    original.kubectl("wait --for condition=Ready pod/app --timeout 55s")
    original.write("before")
    original.assert_serves("before", has_routes=has_routes)

    fork, _ = examples("debugging.md", "Fork a cluster")
    assert "Copied 1 volume and 1 image" in shell.type(fork)
    copy.assert_serves("before", has_routes=has_routes)
    assert copy.kubectl("exec app -- head -n 1 /built") == "FROM kubus.local/toolbox:latest\n"
    original.write("original")
    copy.write("copy")
    original.assert_serves("before", "original", has_routes=has_routes)
    copy.assert_serves("before", "copy", has_routes=has_routes)
    if has_routes:
        pod_ip, node = original.kubectl("get pod app -o 'jsonpath={.status.podIP} {.status.hostIP}'").split()
        cluster_ip = original.kubectl("get service app -o 'jsonpath={.spec.clusterIP}'")
        for host in (f"{pod_ip}:8000", f"{cluster_ip}:81", f"{node}:30081", f"{node}:81"):
            fetch = f"exec app -- sh -c 'wget -T 3 -qO- http://{host}/ 2>&1; true'"
            assert "before" in original.kubectl(fetch) and "refused" in copy.kubectl(fetch), host
    return original, copy


@pytest.mark.long
@pytest.mark.real
def test_a_copy_with_containers_outlives_the_original(tmp_path: Path):
    need_real()
    with forked_cluster(real=True) as cluster:
        cluster.up()
        shell = Terminal(cluster, tmp_path)
        deploy_and_fork(shell, has_routes=True)
        assert undeclared_paths(cluster.data_dir) == undeclared_paths(cluster.copy) == []
        kubeconfig = cluster.copy / "kubeconfig"
        read = ("exec", "app", "--", "sh", "-c", "cd /var/run/secrets/kubernetes.io/serviceaccount; cat ca.crt token")
        authority, _, token = cluster.kubectl(f"--kubeconfig={kubeconfig}", *read).rpartition("\n")
        assert authority == (cluster.copy / "pki/ca.crt").read_text().strip()
        review = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}})
        create = ("create", "-f-", "--validate=false", "-o=jsonpath={.status.user.username}")
        assert cluster.kubectl(f"--kubeconfig={kubeconfig}", *create, stdin=review).endswith(":default:default")
        assert cluster.kubectl(*create, stdin=review) == ""
        cluster.purge()
        assert traces.of_cluster(cluster.data_dir) == []
        Side(shell, f"--kubeconfig {kubeconfig}", "--name experiment").assert_serves("before", "copy")


@pytest.mark.real
@pytest.mark.long
@pytest.mark.parametrize(
    ("config", "options"),
    [("single", ()), ("single", ("--nodes", "2")), (DUAL_STACK_CONFIG, ())],
    ids=["one node", "two nodes", "dual-stack"],
)
def test_the_original_outlives_its_copies(tmp_path: Path, config: str, options: tuple[str, ...]):
    need_real()
    with forked_cluster(real=True, config=config) as cluster:
        cluster.up(*options)
        shell = Terminal(cluster, tmp_path)
        original, _ = deploy_and_fork(shell, has_routes=True)
        _, delete = examples("debugging.md", "Fork a cluster")
        shell.type(delete)
        assert traces.of_cluster(cluster.copy) == []
        original.assert_serves("before", "original")

        cluster.apply(HOST_PATH_POD)
        refused = cluster.kubus("fork", "experiment", status=1).stderr
        assert "Pod default/shared can write to the host path /srv/shared" in refused
        assert not cluster.copy.exists()
        cluster.kubus("down")
        assert "in both clusters, Pod default/shared" in cluster.kubus("fork", "experiment", "--allow-shared").stderr
        cluster.kubus("up", "--detach")
        original.assert_serves("before", "original")


@pytest.mark.real
@pytest.mark.long
def test_a_rootless_cluster_is_forked():
    need_real()
    with user_session() as session:
        session.type("kubus up --detach && kubus kubeconfig --merge")
        try:
            original, _ = deploy_and_fork(session.terminal, has_routes=False)
        finally:
            session.type("kubus down --purge --yes --name experiment")
        original.assert_serves("before", "original", has_routes=False)
