"""Runs the features and commands of Kubus in rootless clusters: `tox run -e long`."""

import os
import re
import signal
from collections.abc import Iterator

import psutil
import pytest

from kubus.cluster.rootless import namespaces
from tests.containers.e2e.kind_job import run_job
from tests.support.advice import commands_in
from tests.support.ordinary_user import UserSession, user_session
from tests.support.pages import examples
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

TOOLBOX = "kubus.local/toolbox:latest"
WRITER = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Secret
metadata: {name: key}
stringData: {key: secret}
---
apiVersion: v1
kind: Pod
metadata: {name: writer, labels: {app: writer}}
spec:
  terminationGracePeriodSeconds: 1
  priorityClassName: system-node-critical
  securityContext: {runAsUser: 1234, runAsGroup: 1234, fsGroup: 2345}
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: data}}
  - {name: key, secret: {secretName: key}}
  containers:
  - name: writer
    image: IMAGE
    command: [sh, -c, "mkdir -p -m 700 /data/own; echo started >> /data/own/log; echo up; exec httpd -f -h /data/own"]
    resources: {limits: {memory: 64Mi, cpu: 500m}}
    volumeMounts: [{name: data, mountPath: /data}, {name: key, mountPath: /key, subPath: key}]
"""
PROJECT_TESTS = f"""
import pytest

@pytest.mark.parametrize("name", ["first", "second"])
def test_a_pod_responds(kubus_cluster, name):
    assert kubus_cluster.real and kubus_cluster.objects("pods", "default") == []
    kubus_cluster.kubectl("run", name, "--image={TOOLBOX}", "--", "httpd", "-f", "-h", "/etc")
    kubus_cluster.wait()
    address = kubus_cluster.get("pods", name)["status"]["podIP"]
    assert kubus_cluster.run("curl", "-s", f"http://{{address}}/hostname").strip() == name
"""


@pytest.fixture
def session() -> Iterator[UserSession]:
    with user_session() as started:
        started.type(f"export KUBECONFIG={started.data_dir}/kubeconfig")
        yield started


def start_writer(session: UserSession, image: str = TOOLBOX) -> None:
    session.type(f"kubectl apply -f - <<'END'\n{WRITER.replace('IMAGE', image)}END")
    session.type("kubectl wait --for=condition=Ready pod/writer --timeout=50s")


def start_count(session: UserSession) -> int:
    return session.type("kubectl exec writer -- cat /data/own/log").count("started")


def servers(session: UserSession) -> list[str]:
    return [each for each in session.processes() if each.partition(": ")[2].startswith("httpd")]


def test_a_built_image_and_a_volume_survive_a_snapshot_and_a_restore(session: UserSession):
    output = session.type("kubus up --detach")
    assert ("limits are not enforced" in output) == (not namespaces.find_running(session.data_dir).cgroup)
    dockerfile = f"FROM {TOOLBOX}\\nRUN mkdir /app && chown 77:88 /app && rm /bin/wc\\n"
    session.type(f"mkdir app && printf '{dockerfile}' > app/Dockerfile && kubus image build app app:1")
    assert "app:1" in session.type("kubus image list")
    start_writer(session, "app:1")
    assert session.type("kubectl logs writer") == "up\n"
    assert session.type("kubectl exec writer -- sh -c 'test ! -e /bin/wc && stat -c %u:%g /app'") == "77:88\n"
    assert session.type("kubectl exec writer -- cat /key") == "secret"
    assert session.type(examples("rootless.md", "Networking")[0]) == "ok"
    session.type("kubus doctor && kubus status && kubus certs check-expiration && kubus restart kubelet@w1")

    session.type("kubus snapshot save saved --volumes --images && kubus down --purge --yes")
    assert session.processes() == []
    session.type("kubus snapshot restore saved && kubus up --detach")
    eventually(lambda: start_count(session) == 2, "the restored Pod appends to its file", 60)
    assert session.type("kubectl exec writer -- stat -c %u /data/own") == "1234\n"
    later = "FROM app:1\\nCOPY --from=app:1 / /copy\\nRUN cd /copy && test ! -e bin/wc -a $(stat -c %%u app) = 77\\n"
    session.type(f"printf '{later}' >app/Dockerfile && kubus image build app app:2")
    assert "removed docker.io/library/app:2" in session.type("kubus image prune --keep 0 --cache")
    assert session.type("kubus image list | grep -o app:.") == "app:1\n"


def test_three_nodes_enforce_a_network_policy_and_one_can_be_removed(session: UserSession):
    session.type("kubus up --detach --nodes 3")
    for node in ("w1", "w2", "w3"):
        overrides = f'{{"spec": {{"nodeName": "{node}", "terminationGracePeriodSeconds": 1}}}}'
        session.type(f"kubectl run {node} --image={TOOLBOX} --overrides='{overrides}' -- httpd -f -h /etc")
    session.type("kubectl expose pod w2 --port 80 && kubectl wait --for=condition=Ready pods --all --timeout=50s")
    request = "kubectl exec w1 -- wget -T 2 -qO- http://w2/hostname || echo blocked"
    eventually(lambda: session.type(request) == "w2\n", "a Pod reaches a Service on another node")
    policy = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}}}"
    session.type(f"echo '---\n{policy}' | kubectl apply -f -")
    eventually(lambda: session.type(request) == "blocked\n", "the NetworkPolicy is enforced")
    session.type("kubectl delete networkpolicy deny")
    assert "drop packets" in session.type("kubus chaos --seed 1 --duration 3 --faults cut")
    for fault in ("partition", "bandwidth", "dns"):
        session.type(f"kubus chaos --seed 1 --duration 1 --pods run=w1 --faults {fault}")

    session.type("kubus node add w4 && kubus node remove w3 --force")
    assert len(servers(session)) == 2
    session.type("kubus down && kubus down --purge --yes --only w2")
    assert len(servers(session)) == 1


def test_the_host_loopback_address_is_reachable_for_the_node_but_not_for_pods(session: UserSession):
    session.type("kubus up --detach --port 0")
    start_writer(session)
    with session.terminal.following("exec busybox httpd -f -p 127.0.0.1:5000 -h /etc"):
        eventually(lambda: "nobody" in session.type("kubus shell curl -s http://127.0.0.1:5000/passwd"), "it responds")
        for address in ("10.0.2.2", "10.0.2.3"):
            session.type(f"! kubectl exec writer -- wget -T 2 -qO- http://{address}:5000/passwd")


def test_the_features_that_need_root_are_reported(session: UserSession):
    output = session.type("! kubus up --detach --config docker 2>&1")
    assert "need root with `runtime: docker`" in output and "--simulated-nodes" in output
    assert "a Docker node needs root" in session.type("! kubus doctor --config docker")

    session.type("kubus up --detach")
    assert "only in memory" in session.type("! kubus snapshot save /var/lib/lost.snapshot 2>&1")
    volume = '{"name": "data", "hostPath": {"path": "/var/lib/lost", "type": "DirectoryOrCreate"}}'
    container = f'{{"name": "lost", "image": "{TOOLBOX}", "volumeMounts": [{{"name": "data", "mountPath": "/data"}}]}}'
    spec = f'{{"spec": {{"volumes": [{volume}], "containers": [{container}]}}}}'
    session.type(f"kubectl run lost --image={TOOLBOX} --overrides='{spec}'")
    eventually(lambda: "only in memory" in session.type("kubectl get events"), "the hostPath is refused")
    assert "contains a rootless cluster" in session.type("! kubus service install 2>&1")
    session.type(f"kubectl run web --image={TOOLBOX} --port=80 --dry-run=client -o yaml -- httpd -f -h /etc > pod")
    session.type("sed 's/- containerPort: 80/- {containerPort: 80, hostPort: 8088}/' pod | kubectl apply -f -")
    events = "kubectl get events --field-selector type=Warning,reason=HostPortNotForwarded"
    eventually(lambda: "create a Service of type NodePort" in session.type(events), "the Pod gets a warning")
    session.type("kubectl expose pod web --type NodePort")
    port = session.type("kubectl get service web -o jsonpath='{.spec.ports[0].nodePort}'")
    eventually(lambda: session.type(f"curl -s -m 3 http://127.0.0.1:{port}/hostname || true") == "web\n", "it responds")


def test_containers_do_not_run_twice_after_rootlesskit_was_killed(session: UserSession):
    session.type("kubus up --detach")
    start_writer(session)
    os.kill(namespaces.find_running(session.data_dir).rootlesskit_pid, signal.SIGKILL)
    eventually(lambda: not any("supervisor" in each for each in session.processes()), "the cluster stops", 60)
    session.type("kubus up --detach")
    eventually(lambda: start_count(session) == 2, "the container runs again", 60)
    assert len(servers(session)) == 1


@pytest.mark.parametrize("damage", ["killed shims", "deleted data directory", "moved data directory"])
def test_a_purge_stops_every_container_of_a_damaged_cluster(session: UserSession, damage: str):
    session.type("kubus up --detach")
    start_writer(session)
    session.type("kubus down")
    if damage == "killed shims":
        for each in session.processes():
            if re.search("containerd-shim|rootlesskit", each):
                psutil.Process(int(each.partition(":")[0])).kill()
    elif damage == "deleted data directory":
        session.type(f"rootlesskit rm -r {session.data_dir}")
    else:
        session.type(f"mv {session.data_dir} moved && export KUBUS_DATA_DIR=$PWD/moved")
    assert len(servers(session)) == 1
    session.type("kubus down --purge --yes")
    assert session.processes() == []


def test_a_long_data_directory_works_and_a_second_cluster_cannot_take_its_port(session: UserSession):
    directory = session.home / f"with space {'x' * 100}"
    session.type(f"export KUBUS_DATA_DIR='{directory}' KUBECONFIG='{directory}/kubeconfig'; kubus up --detach")
    start_writer(session)
    error = session.type("! kubus up --detach --data-dir second --port 6443 2>&1")
    assert "port 6443 on 127.0.0.1 is already in use" in error
    assert sum("/rootlesskit" in each for each in session.processes()) == 1, "the failed start leaves no process"


def test_a_simulated_cluster_is_replaced_by_a_rootless_one(session: UserSession):
    session.type("kubus up --detach --simulated-nodes && kubus down")
    output = session.type("! kubus up --detach --config single 2>&1")
    purge, up = commands_in(next(line for line in output.splitlines() if line.startswith("kubus: ")))
    session.type(f"{purge} && {up} --detach")
    assert "containerd@w1" in session.type("kubus status")


DELEGATION_SCRIPT = """
import os, pathlib, sys
from kubus.node import machine
from kubus.cluster.rootless import delegation, namespaces

delegation.REQUIRED_CONTROLLERS = ()  # a machine with cgroup v1 has none of them in this hierarchy
namespaces.join(pathlib.Path.home() / ".local/share/kubus", print)
assert machine.uses_cgroups() and not (machine.CGROUP_ROOT / "cgroup.procs").read_text()
print(pathlib.Path("/proc/self/cgroup").read_text().splitlines()[-1])
(machine.CGROUP_ROOT / "pod").mkdir()
(machine.CGROUP_ROOT / "pod/cgroup.procs").write_text("0")
"""


def test_a_delegated_cgroup_becomes_the_root_cgroup_of_the_cluster_and_is_purged():
    with user_session(delegates_cgroup=True) as session:
        assert session.type(f"python - <<'END'{DELEGATION_SCRIPT}END") == "0::/init\n"
        (cgroup,) = session.type("echo /sys/fs/cgroup/*/kubus-*/pod").split()
        session.type(f"test -d {cgroup} && kubus down --purge --yes && test ! -e {os.path.dirname(cgroup)}")


def test_the_pytest_fixture_runs_real_containers(session: UserSession):
    (session.home / "test_project.py").write_text(PROJECT_TESTS)
    assert "2 passed" in session.type("python -m pytest -q -p no:cacheprovider")
    assert session.processes() == []


def test_a_job_for_kind_runs_and_leaves_nothing():
    with user_session() as session:
        run_job(session.terminal)
        assert not session.data_dir.with_name("kubus-clusters").exists()
