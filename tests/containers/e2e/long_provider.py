"""`kubus up --provider docker` on an imitation of a laptop with Docker Desktop. Most tests follow the guide.

The user has installed Kubus from a git URL with `uv tool`.
"""

import json
import os
import random
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from kubus.chaos.checks.observations import FAULT_VERIFIED
from tests import releases
from tests.containers.e2e import provider_fixtures
from tests.containers.e2e.provider_steps import (
    WAIT_S,
    container_of,
    has_canaries,
    has_provisioned_data,
    prints,
    restore_snapshot_of,
    start_reader,
    up_with_a_kill_at_every_step,
)
from tests.containers.e2e.readme import BLOCKS, run_blocks, runnable_part
from tests.support.docker_desktop import BASE_IMAGE, Laptop
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1800)]

desktop, laptop = provider_fixtures.desktop, provider_fixtures.laptop

HELLO = (
    "kubectl run hello --image=kubus.local/toolbox --port=80 --expose -- "
    "sh -c 'echo hello >/www/index.html; exec httpd -f -h /www'"
)
GREETER = """
import kubus

class Greeter(kubus.Actor):
    @kubus.method
    async def greet(self) -> str:
        return "hello"
"""
CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1:
    roles: [kubelet, proxy]
    actors: {greeter: "greeter:Greeter"}
    own_network: true
    port_mappings: [{node_port: 30080, host_port: 9080}]
"""
CLIENT = """
import kubus, urllib.request

with kubus.connect() as cluster:
    assert {"state@m1", "kubelet@w1", "kubelet@w2"} <= cluster.status().keys()
    events = cluster.tap("supervisor.lifecycle")
    cluster.kill("proxy@w2")
    assert any("proxy@w2" in str(event.body) for event in events)
    assert cluster.call("state@m1", "state.status")["revision"] > 0
    assert cluster.exec("hello", "cat", "/www/index.html") == "hello\\n"
    with cluster.port_forward("hello", 80) as port:
        assert urllib.request.urlopen(f"http://127.0.0.1:{port}/").read() == b"hello\\n"
    with cluster.pause_containers("run=hello"):
        pass
    assert cluster.run("hostname") == "w1\\n"
    timeline = cluster.chaos(seed=7, duration_s=3, faults=["kill"], actors="proxy@w2")
    assert timeline.steps and timeline, timeline.result
"""
KEEPER = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: NODE}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: NODE}
spec:
  nodeSelector: {kubernetes.io/hostname: NODE}
  containers: [{name: main, image: "site:1", command: [httpd, -f], volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: NODE}}]
"""
UNUSUAL_FILES = """
mkdir -m 2750 /srv/odd /var/log/app; cd /srv/odd; chown 12:34 .
truncate --size 1G sparse; echo text >"$(printf 'two\\nlines\\377')"; ln sparse hard; ln -s /nowhere link; mkfifo fifo
python -c 'import os; os.setxattr("sparse", "user.note", b"kept")'
echo logged >/var/log/app/log; echo edited >>/etc/debian_version; echo installed >/usr/bin/tool
"""
DESCRIBE_UNUSUAL_FILES = """
cd /srv/odd; stat --format '%N %f %u %g %h %b %y' . *; cat /var/log/app/log /etc/debian_version
/opt/kubus/bin/python -c 'import os; print(os.getxattr("sparse", "user.note"))'
"""
REAL_KIND_CONTEXT = (
    "kubectl config set-cluster kind-{0} --server https://127.0.0.1:1; kubectl config set-context kind-{0}"
)
SUITE = """
import pytest

@pytest.mark.parametrize("attempt", [1, 2])
def test_site(kubus_cluster, attempt):
    assert kubus_cluster.real and not kubus_cluster.objects("pods", "default")
    kubus_cluster.build("site", "site:1")
    kubus_cluster.kubectl("run", "site", "--image=site:1", "--", "httpd", "-f")
    kubus_cluster.wait("pod", "site")
    assert kubus_cluster.exec("site", "cat", "/built") == "built\\n"
"""


@pytest.fixture(scope="module")
def with_earlier_release(desktop: Laptop) -> str:
    """The beginning of a command line that uses release 0.7.0, whose nodes kept their files in the containers."""
    (desktop.home / "release").mkdir()
    return f"export PATH={releases.earlier('0.7.0', desktop.home / 'release').programs}:$PATH;"


def write_canaries(laptop: Laptop, node: str) -> None:
    laptop.type(f"kubus shell --node {node} mkdir -p /mnt/disks/local")
    laptop.type(f"sed s/NODE/{node}/g earlier/canaries.yaml | kubectl apply -f -")
    laptop.type(f"kubectl rollout status deployment/canaries-{node} --timeout=2m")
    write = "cd /canaries; for kind in *; do echo $kind >$kind/canary; done"
    laptop.type(f"kubectl exec deployment/canaries-{node} -- sh -c '{write}'")


def assert_names_canaries(output: str, node: str) -> None:
    assert all(f"{node}:{path}" in output for path in ("/data", "/mnt/disks", "/var/lib/inline")), output


def waits_for_missing_data(laptop: Laptop) -> None:
    eventually(lambda: '-w1" is missing' in laptop.type("kubectl get events"), "the Pod says why it waits", WAIT_S)
    laptop.type("kubectl exec deployment/canaries-w1 -- true", status=1)


def serves(laptop: Laptop, url: str) -> None:
    eventually(lambda: laptop.type(f"curl -sf -m 5 {url}") == "hello\n", f"{url} responds", WAIT_S, interval_s=1)


def processes_in_nodes(laptop: Laptop) -> str:
    return laptop.type("for node in $(docker ps --quiet); do docker top $node; done")


def first_line_with(process: subprocess.Popen[str], text: str) -> str:
    assert process.stdout is not None
    return next(line for line in process.stdout if text in line)


def test_a_default_cluster_serves_the_host_and_survives_restarts(laptop: Laptop):
    (start,), (stop,) = (
        examples("docker.md", "Start a cluster"),
        examples("docker.md", "Stop and delete a cluster"),
    )
    assert "w1     Ready" in laptop.type(start.replace("--provider docker ", ""))  # the default on macOS
    assert "Running" in laptop.type("kubus list")
    laptop.type(f"{HELLO}; kubectl create ingress hello --rule='hello.localhost/*=hello:80'")
    serves(laptop, "http://hello.localhost:8080/")

    assert laptop.type("kubus shell curl -fsk https://10.96.0.1/healthz") == "ok"  # the Service that Pods use

    laptop.restart_docker()
    serves(laptop, "http://hello.localhost:8080/")

    down, up, purge = stop.splitlines()
    laptop.type(down)
    assert "no Kubus cluster is running" in laptop.type("kubus status", status=3)
    assert "NotRunning" in laptop.type("python -c 'import kubus; kubus.connect()'", status=1)
    assert "kubus node add w2" in laptop.type("kubus up --nodes 2", status=5)
    laptop.type(up)
    serves(laptop, "http://hello.localhost:8080/")
    laptop.type("""sed -i 's/"release": .*/"release": "99.0.0",/' .local/share/kubus/docker.json""")
    assert laptop.type(f"{up}; kubus node list").count("the containers keep running Kubus 99.0.0") == 2

    laptop.type("cp -a .local/share/kubus copy")
    assert "is a copy" in laptop.type("kubus down --purge --yes --data-dir copy", status=1)
    laptop.type(f"rm -r copy; {down}")
    container, volume = (
        f"$(docker {kind} | grep w1 | grep -v 00000000)" for kind in ("ps -a --format {{.Names}}", "volume ls -q")
    )
    laptop.type(f"docker rm {container}; docker volume rm {volume}")
    assert "with the data of w1 is gone" in laptop.type(up, status=1)
    laptop.type(purge)


def test_commands_and_the_python_client_work_from_the_host(laptop: Laptop):
    laptop.write("greeter.py", GREETER)
    laptop.write("cluster.yaml", CONFIG)
    laptop.type("kubus up --provider docker --config cluster.yaml --detach; kubus kubeconfig -o kubeconfig")
    laptop.type(f"kubus trace --on; {HELLO}; kubectl create service nodeport port --tcp=80 --node-port=30080")
    laptop.type("kubectl label pod hello app=port")
    serves(laptop, "http://127.0.0.1:9080/")
    assert "Service default/empty" in laptop.type("kubectl create service clusterip empty --tcp=80; ! kubus problems")
    assert "scheduler@m1" in laptop.type("kubus trace service/port; kubus history pod/hello; kubus logs scheduler")

    assert laptop.type("kubus call greeter greet") == '"hello"\n'
    assert "kubelet@w1" in laptop.type("kubus call kubelet control.inspect")
    laptop.write("greeter.py", GREETER.replace("hello", "edited"))
    assert laptop.type("kubus restart greeter; kubus call greeter greet").endswith('"edited"\n')

    laptop.type("kubus snapshot save saved.tar; kubus snapshot save $PWD/saved.tar; kubus snapshot verify saved.tar")
    assert (laptop.home / "saved.tar").stat().st_mode & 0o777 == 0o600
    assert "did not write" in laptop.type("kubus snapshot save cluster.yaml", status=1)
    assert (laptop.home / "cluster.yaml").read_text() == CONFIG
    assert laptop.type("echo input | kubus shell sh -c 'cat; exit 9'", status=9) == "input\n"
    assert "kubelet@w1" in laptop.type("script -qec 'kubus status' /dev/null")  # on a terminal

    for number in (signal.SIGINT, signal.SIGKILL):
        dashboard = laptop.start("exec kubus ui")
        assert "<html" in laptop.type(f"curl -sf '{first_line_with(dashboard, 'http://').strip()}'")
        dashboard.send_signal(number)
        dashboard.communicate(timeout=WAIT_S)
        assert dashboard.returncode == (0 if number == signal.SIGINT else -number)
    eventually(lambda: "kubus ui" not in processes_in_nodes(laptop), "the command ends with the host's", WAIT_S)
    find_files = "for node in $(docker ps --quiet); do docker exec $node find /var/tmp -name files; done"
    eventually(lambda: laptop.type(find_files) == "", "no files")

    assert "no worker w9" in laptop.type("kubus node add w2 --like w9", status=1)
    laptop.type("kubus node add w2; kubus image build site site:1")
    laptop.type("""kubectl run site --image=site:1 --overrides='{"spec": {"nodeName": "w2"}}' -- httpd -f""")
    laptop.type("kubectl wait --for=condition=Ready pod/site --timeout=2m")
    assert laptop.type("kubectl exec site -- sh -c 'cat /built; timeout 20 wget -qO- hello'") == "built\nhello\n"
    laptop.write("client.py", CLIENT)
    laptop.type("python client.py; kubectl delete pod site --now; kubus node remove w2")
    assert "w2" not in laptop.type("docker ps --all; kubus node list")


def test_a_snapshot_restores_the_volumes_and_images_of_all_containers(laptop: Laptop):
    def keeps_data(*nodes: str) -> None:
        laptop.type("kubus up --detach; kubus kubeconfig -o kubeconfig")
        for node in nodes:
            read = f"kubectl exec {node} -- cat /data/owner /built"
            eventually(
                lambda read=read, node=node: laptop.type(read) == f"{node}\nbuilt\n", f"{node} has its data", WAIT_S
            )

    def write_data(node: str) -> None:
        laptop.write("keeper.yaml", KEEPER.replace("NODE", node))
        laptop.type("kubus image build site site:1; kubectl apply -f keeper.yaml")
        laptop.type(f"kubectl wait --for=condition=Ready pod/{node} --timeout=2m")
        laptop.type(f"kubectl exec {node} -- sh -c 'echo {node} >/data/owner'")

    (example,) = examples("docker.md", "Snapshots")
    save, down, restore, _ = example.splitlines()
    purge = "kubus down --purge --yes"
    laptop.type("kubus up --provider docker --detach; kubus kubeconfig -o kubeconfig")
    write_data("w1")
    subnet = json.loads((laptop.home / ".local/share/kubus/docker.json").read_text())["subnet"]
    assert "default/w1" in laptop.type("kubus snapshot save bare.snapshot").partition("Not included")[2]
    laptop.type(f"{save}; mv cluster.snapshot one.snapshot; kubus node add w2")
    write_data("w2")
    included = laptop.type(save)
    assert "default/w1" in included and "default/w2" in included and "the data of these" not in included
    assert "default/w2" in laptop.type("kubus snapshot verify cluster.snapshot")
    assert "`kubus down" in laptop.type(restore, status=1)
    assert "default/w2" in laptop.type(f"{down}; kubus snapshot restore bare.snapshot").partition("snapshot lacks")[2]
    keeps_data("w1")
    laptop.type(f"{down}; {restore}")
    keeps_data("w1", "w2")

    laptop.type(f"{purge}; head -c 100000 cluster.snapshot >cut.snapshot")
    assert "not a valid snapshot" in laptop.type("kubus snapshot restore cut.snapshot", status=1)
    laptop.type(f"docker network create --subnet {subnet} taken; kubus snapshot restore one.snapshot")
    keeps_data("w1")  # at new addresses
    laptop.type(purge)
    assert f"has the subnet {subnet}" in laptop.type(restore, status=1)
    again = "kubus snapshot restore --name default"  # kubectl's context belongs to the purged cluster
    assert f"`{again}` into this cluster was interrupted" in laptop.type("kubus up --detach", status=1)
    laptop.type(f"docker network rm taken; {again} cluster.snapshot")
    keeps_data("w1", "w2")


def test_a_nodes_files_outlive_its_container_and_docker_reaches_them(laptop: Laptop):
    laptop.type("earlier/create-in-docker")
    node = container_of("w1")
    laptop.type(f"docker exec {node} mkdir /seed; docker cp site/Dockerfile {node}:/seed/before")
    start_reader(laptop, "/seed")
    prints(laptop, "kubectl exec reader -- ls /seed", "before")
    laptop.type(f"docker cp site/Dockerfile {node}:/seed/after")

    for replacement in ("true", f"docker rm --force {node} {container_of('m1')}; kubus up --detach"):
        assert "Warning" not in laptop.type(replacement)
        assert laptop.type(f"docker exec {node} cat /var/lib/inline/canary") == "inline\n"
        assert laptop.type(f"docker cp --follow-link {node}:/data - | tar -xO") == "claimed\n"
        prints(laptop, "kubectl exec reader -- ls /seed", "after before")
        has_canaries(laptop, "w1")

    assert_names_canaries(laptop.type("kubus snapshot save files.snapshot --volumes --images; kubus down"), "w1")
    for purge in ("kubus down --purge --dry-run", "kubus down --purge --yes"):
        assert_names_canaries(output := laptop.type(purge), "w1")
        assert "(claim default/data)" in output and output.count("w1:") == 4
    laptop.type("kubus snapshot restore files.snapshot; kubus up --detach; kubus kubeconfig -o kubeconfig")
    has_canaries(laptop, "w1")
    has_provisioned_data(laptop)


def test_a_removed_node_keeps_its_data_for_a_new_node_with_its_name(laptop: Laptop):
    laptop.type("kubus up --provider docker --nodes 2 --detach; kubus kubeconfig -o kubeconfig")
    laptop.write("keeper.yaml", KEEPER.replace("NODE", "w2"))
    start_keeper = "kubectl apply -f keeper.yaml; kubectl wait --for=condition=Ready pod/w2 --timeout=2m"
    laptop.type(f"kubus image build site site:1; {start_keeper}")
    laptop.type("kubectl exec w2 -- touch /data/kept; kubectl delete pod w2 --now")
    write_canaries(laptop, "w2")

    removal = laptop.type("kubus node remove w2")
    assert "`kubus node add w2`" in removal and "on that machine" not in removal
    snapshots = ("kubus snapshot save rest.snapshot --volumes", "kubus snapshot verify rest.snapshot")
    omissions = [laptop.type(line).partition("cannot be recreated")[2] for line in snapshots]
    for output in (removal.partition("Kept")[2], *omissions, laptop.type("kubus down --purge --dry-run")):
        assert_names_canaries(output, "w2")
        assert "(claim default/w2)" in output

    laptop.type(f"kubus node add w3; kubus node add w2; {start_keeper}; kubectl exec w2 -- test -e /data/kept")
    has_canaries(laptop, "w2")
    laptop.type("kubectl exec w2 -- nc -w 20 kubernetes 443 -e true; kubectl delete pod w2 --now")
    laptop.type("kubus snapshot save rest.snapshot --volumes; kubus node remove w2")
    assert_names_canaries(laptop.type("kubus down --purge --yes"), "w2")
    laptop.type("kubus snapshot restore rest.snapshot; kubus up --detach; kubus kubeconfig -o kubeconfig")
    has_canaries(laptop, "w2")


def test_an_upgrade_keeps_all_files_although_it_is_killed_at_every_step(laptop: Laptop, with_earlier_release: str):
    laptop.type(f"{with_earlier_release} earlier/create-in-docker; kubus node add w2")
    write_canaries(laptop, "w2")
    laptop.type(f"docker exec {container_of('w1')} sh -ec {shlex.quote(UNUSUAL_FILES)}")
    describe = f"kubus shell --node w1 sh -ec {shlex.quote(DESCRIBE_UNUSUAL_FILES)} 2>/dev/null"
    before = laptop.type(describe)
    for line in ("kubus snapshot save earlier.snapshot --volumes", "kubus down --purge --dry-run"):
        assert_names_canaries(output := laptop.type(line), "w1")
        assert "(claim default/data)" in output
    assert "To upgrade them, run `kubus up`" in laptop.type("kubus node remove w2")
    assert "first upgrade" in laptop.type("kubus node add w2", status=1)
    image = f"$(docker inspect --format {{{{.Config.Image}}}} {container_of('w1')})"
    assert "first upgrade" in laptop.type(f"kubus up --detach --node-image {image}", status=1)
    laptop.type(f"{with_earlier_release} kubus node list")

    attempts = up_with_a_kill_at_every_step(laptop)
    assert attempts.count("again") > 30 and "is lost" not in attempts and "are kept below" in attempts
    assert "Warning" not in laptop.type("kubus node add w2; kubus status")
    for node in ("w1", "w2"):
        has_canaries(laptop, node)
    has_provisioned_data(laptop)
    assert laptop.type(describe) == before
    assert laptop.type("kubus shell --node w1 cat {/var/local/replaced-container,}/usr/bin/tool") == "installed\n" * 2
    assert laptop.type(f"docker cp {container_of('w1')}:/data - | tar -xO") == "claimed\n"
    laptop.type("kubectl logs db --previous; kubectl delete pod db --timeout=1m")
    assert "needs Kubus 1.1.0" in laptop.type(f"{with_earlier_release} kubus up --detach || true")


def test_an_upgrade_whose_copy_fails_keeps_the_container(laptop: Laptop, with_earlier_release: str):
    laptop.type(f"{with_earlier_release} earlier/create-in-docker")
    in_node = f"docker exec --workdir $PWD/.local/share/kubus/nodes/w1 {container_of('w1')}"
    start_reader(laptop, "/etc/containerd/certs.d")
    laptop.type(f"{in_node} mkdir /etc/containerd/certs.d/registry; {in_node} touch rootfs; kubus down")
    laptop.type("docker network rm $(docker network ls --format {{.Name}} | grep kubus- | grep -v 00000000)")
    assert "its container was kept" in laptop.type("kubus up --detach", status=1)
    assert "complete it with `kubus up`" in laptop.type("kubus status", status=1)
    laptop.type(f"{in_node} rm rootfs; kubus up --detach; kubus shell --node w1 kubectl version --client")
    prints(laptop, "kubectl exec reader -- ls /seed", "registry")
    has_canaries(laptop, "w1")


def test_a_cluster_survives_the_loss_of_its_image(laptop: Laptop):
    """The first tag stands for an image of the user, and the second for an earlier build of this release."""
    image = laptop.type("kubus node image").split()[-1]
    own, earlier = "kubus.local/node:own", f"{image}0"
    laptop.type(f"docker tag {image} {own}; docker tag {image} {earlier}")
    laptop.type(f"kubus up --detach --node-image {own}; kubus kubeconfig -o kubeconfig; kubectl create configmap kept")
    laptop.type(f"kubus shell --node w1 touch /mnt/kept; docker rmi {own}; kubus up --detach")
    assert "`kubus up --node-image IMAGE" in laptop.type("kubus node add w2", status=1)
    laptop.type(f"docker rm --force {container_of('w1')}")
    assert "`kubus up --node-image IMAGE" in laptop.type("KUBUS_NODE_IMAGE= kubus up --detach", status=1)
    laptop.type(f"kubus up --detach --node-image {earlier}")
    laptop.type(f"kubus down; docker rm {container_of('m1')} {container_of('w1')}; docker rmi {earlier}")
    laptop.type("kubus up --detach; kubectl get configmap kept; kubus shell --node w1 test -e /mnt/kept")


def test_files_that_an_earlier_release_lost_with_a_container_are_reported(laptop: Laptop, with_earlier_release: str):
    laptop.type(f"{with_earlier_release} earlier/create-in-docker; kubus down; docker rm {container_of('w1')}")
    assert "hostPath and local volumes of w1 is lost" in laptop.type("kubus up --detach --quiet")
    has_provisioned_data(laptop)
    waits_for_missing_data(laptop)


def test_a_snapshot_of_an_earlier_release_is_restored_and_names_what_it_lacks(laptop: Laptop):
    assert "w1:/  (all hostPath and local volumes)" in restore_snapshot_of(laptop, "0.7.0")
    laptop.type("kubus up --detach; kubus kubeconfig -o kubeconfig")
    has_provisioned_data(laptop)
    waits_for_missing_data(laptop)

    for path in map(Path, ("/var/lib/inline", "/data/claimed", "/mnt/disks/local")):  # as that release's guide advised
        laptop.type(f"mkdir -p copies{path}; echo {path.name} >copies{path}/canary")
        laptop.type(f"docker exec {container_of('w1')} mkdir -p {path}")
        laptop.type(f"docker cp copies{path}/. {container_of('w1')}:{path}")
    has_canaries(laptop, "w1")
    laptop.type(f"docker rm --force {container_of('w1')}; kubus up --detach")
    has_canaries(laptop, "w1")


def test_three_control_plane_nodes_pass_a_chaos_run_and_survive_the_loss_of_one(laptop: Laptop, request):
    laptop.type("kubus up --provider docker --config ha --detach; kubus kubeconfig -o kubeconfig")
    status = json.loads(laptop.type("kubus status -o json"))
    assert {"state@m1", "state@m2", "state@m3", "kubelet@w2"} <= {actor["name"] for actor in status["actors"]}

    tap = laptop.start("exec kubus tap supervisor.lifecycle")
    request.addfinalizer(tap.kill)
    probe = "--probe 'kubectl get nodes' --gap 30"
    print(
        laptop.type(f"kubus chaos --actor state --faults kill,stop --seed 3 --duration 20 {probe} --timeline run.json")
    )
    events = json.loads((laptop.home / "run.json").read_text())["events"]
    evidence = {" ".join(event["text"].split()[:2]) for event in events if event["what"] == FAULT_VERIFIED}
    assert {f"state@m{number} {effect}" for number in (1, 2, 3) for effect in ("exited", "is")} == evidence
    restarts = {actor["name"]: actor["restarts"] for actor in json.loads(laptop.type("kubus status -o json"))["actors"]}
    assert all(restarts[f"state@m{number}"] for number in (1, 2, 3))
    print(laptop.type("kubus chaos --seed 7 --duration 20"))  # all actors and the default faults
    first_line_with(tap, "state@m2")
    tap.send_signal(signal.SIGINT)
    tap.communicate(timeout=WAIT_S)
    assert "state@m1, state@m2, state@m3" in laptop.type("kubus kill state", status=1)
    assert "Sent SIGKILL" in laptop.type("KUBUS_NODE=m3 kubus kill scheduler")

    laptop.type("tar -c site | docker import - files:1; kubus image import files:1; docker rmi files:1")
    assert laptop.type("kubus image list").count("files:1") == 2

    laptop.type("docker kill $(docker ps --quiet --filter label=dev.kubus.machine=m1)")
    eventually(lambda: laptop.type("kubectl create configmap after && kubus node list"), "the others serve", WAIT_S)
    assert "m1 is not running" in laptop.type("kubus status", status=1)
    supervisors = json.loads(laptop.type("kubus status -o json", status=1))["supervisors"]
    assert [each["name"] for each in supervisors if each["health"] != "serving"] == ["supervisor@m1"]
    laptop.type("kubus up --detach; kubectl get configmap after; kubus member list")


def test_up_and_purge_can_be_killed_at_any_point_and_repeated(laptop: Laptop):
    seed = int(os.environ.get("KUBUS_TEST_SEED", "1"))
    print("KUBUS_TEST_SEED", seed)
    choices, before = random.Random(seed), laptop.docker_objects()
    up, purge = "kubus up --provider docker --name killed --nodes 2 --detach", "kubus down --purge --yes --name killed"

    def timed(line: str) -> float:
        begun = time.monotonic()
        laptop.type(line)
        return time.monotonic() - begun

    def kill(line: str, within_s: float) -> None:
        process = laptop.start(f"exec {line}")
        try:
            process.communicate(timeout=choices.uniform(0, within_s))
        except subprocess.TimeoutExpired:
            choices.choice([os.kill, os.killpg])(process.pid, signal.SIGKILL)
            process.communicate()

    up_s, purge_s = timed(up), timed(purge)
    for is_completed in (True, False, False, True, False):
        kill(up, up_s / 3)  # most steps on the host are early
        kill(up, up_s * 2 / 3)
        if is_completed:
            laptop.type(up)
            assert laptop.type("kubectl --context kubus-killed get nodes").count(" Ready") == 2
        kill(purge, purge_s / 2)
        kill(purge, purge_s)
        laptop.type(purge)
        assert laptop.docker_objects() == before
        assert "killed" not in laptop.type("kubectl config get-contexts; ls -R .local")


def test_kind_gets_its_containers_and_leaves_the_real_kind_alone(laptop: Laptop):
    (example,) = examples("docker.md", "kind")
    laptop.type(f"{REAL_KIND_CONTEXT.format('real')}; {REAL_KIND_CONTEXT.format('kind')}")  # the second is stale
    assert "already exist" in laptop.type("kubus kind create cluster --name real", status=1)
    assert "Keeping the entries" in laptop.type("kubus kind delete cluster --name real")
    laptop.type("kubectl config get-contexts kind-real")

    output = laptop.type(example)
    assert "kubus.local/pause:1" in output and "server: https://kind-control-plane:6443" in output
    nodes = "docker ps --filter label=io.x-k8s.kind.cluster=kind --filter label=io.x-k8s.kind.role=control-plane"
    assert laptop.type(nodes + " --format {{.Names}}") == laptop.type("kubus kind get nodes") == "kind-control-plane\n"
    laptop.type("docker exec kind-control-plane kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes")
    image = laptop.type("docker inspect --format {{.Config.Image}} kind-control-plane").strip()
    client = f"docker run --rm -i --network kind --entrypoint kubectl {image} --kubeconfig /dev/stdin get nodes"
    assert " Ready" in laptop.type(f"kubus kind get kubeconfig --internal | {client}")

    laptop.type("tar -c site | docker import - files:1; kubus kind load docker-image files:1; docker rmi files:1")
    assert "files:1" in laptop.type("docker exec kind-control-plane ctr --namespace k8s.io images list")
    laptop.type(f"{HELLO}; kubectl wait --for=condition=Ready pod/hello --timeout=2m")

    laptop.type(examples("docker.md", "A node's files")[0])
    laptop.type("kubus kind export logs exported; kubus down --name kind-kind; kubus kind export logs exported")
    node = laptop.home / "exported/kind-control-plane"
    assert all(path.stat().st_size for path in (node / "kubelet.log", node / "supervisor.log"))
    assert (node.parent / "m1/apiserver.log").exists() and list(node.glob("pods/default_hello_*/hello/0.log"))
    assert "kind-control-plane:/mnt/site" in laptop.type("kubus kind delete cluster")


def test_only_the_first_cluster_in_a_daemon_tests_its_container_runtime(laptop: Laptop):
    def starts_test_sandbox() -> bool:
        log = laptop.type(
            "kubus up --provider docker --detach --quiet; kubus logs kubelet@w1; kubus down --purge --yes"
        )
        return "a test sandbox has started" in log

    laptop.type("rm -rf .cache/kubus")
    assert starts_test_sandbox() and not starts_test_sandbox()
    laptop.type("echo 0123abcd | tee .cache/kubus/verified-runtimes/docker-*")  # as after a change of the kernel
    assert starts_test_sandbox()


def test_a_linux_machine_without_real_nodes_suggests_containers(laptop: Laptop):
    linux = "unset PYTHONPATH"  # this user has no subordinate IDs, which a rootless cluster needs
    output = laptop.type(f"{linux}; ! kubus up --detach 2>&1")
    assert "--simulated-nodes" in output and "pass --provider docker" in output
    assert "w1 is ready in the container" in laptop.type(f"{linux}; kubus up --detach --provider docker")


def test_refusals_name_a_command_that_works(laptop: Laptop):
    def kubus(line: str, status: int = 0) -> str:
        return laptop.type(f"export KUBUS_NAME=kind-kind; {line}", status)

    laptop.write("pool.yaml", CONFIG + "pools: {web: {count: 1, node: {roles: [kubelet, proxy]}}}")
    assert "`kubus node add" in laptop.type("kubus up --provider docker --config pool.yaml", status=5)
    laptop.write("bad.yaml", "kind: [")
    laptop.write("broken.yaml", CONFIG.replace('actors: {greeter: "greeter:Greeter"}', "") + "manifests: [bad.yaml]")
    assert "m1 did not start" in laptop.type("kubus up --provider docker --config broken.yaml", status=5)
    laptop.type("kubus down --purge --yes")
    kubus("kubus kind create cluster; kubus node add w2")
    assert "`kubus shell" in kubus("kubus chaos --probe https://10.96.0.1/healthz --gap 30", status=2)
    probe = "kubus shell curl -fsk https://10.96.0.1/healthz"
    kubus(f"kubus chaos --faults kill --actor proxy --seed 7 --duration 3 --probe '{probe}' --gap 30; docker kill w2")
    assert "w2 is not running" in kubus("kubus chaos", status=3)
    assert "`kubus up" in kubus("kubus logs kubelet@w2", status=3)
    kubus("kubus up --detach; kubus logs kubelet@w2; docker exec w2 kubus down")
    assert "stopped" in kubus("kubus logs supervisor@w2 --tail 1")
    assert "`kubus up" in kubus("kubus kill kubelet@w2", status=1)
    kubus("kubus up --detach; kubus kill kubelet@w2")

    kubus(f"docker create --name holder --volume $(docker volume ls --quiet | grep w2-3):/data {BASE_IMAGE} true")
    assert "in use" in kubus("kubus down --purge --yes", status=1)
    assert "`kubus down --purge" in kubus("kubus up", status=1)
    kubus("docker rm holder; kubus down --purge --yes")


def test_the_control_plane_example_runs_in_containers(laptop: Laptop):
    laptop.type("kubus examples shipped")
    options = "--kubus-nodes docker --disable-plugin-autoload -p kubus --tb short"
    output = laptop.type(f"pytest shipped/control_plane {options}")
    assert "real nodes in Docker containers" in output and "6 passed" in output


def test_a_pytest_suite_runs_in_containers(laptop: Laptop):
    (command,) = examples("docker.md", "Python and pytest")
    laptop.type("mkdir suite; cp -r site suite")  # in the home directory, pytest would also collect Kubus' source
    laptop.write("suite/test_site.py", SUITE)
    output = laptop.type(f"cd suite; {command} --disable-plugin-autoload -p kubus -W error")
    assert "real nodes in Docker containers" in output and "2 passed" in output


def test_an_exported_image_starts_a_cluster_without_a_build(laptop: Laptop):
    (example,) = examples("docker.md", "The node image")
    export, load, up = example.splitlines()
    assert "`kubus node image" in laptop.type(f"kubus up --provider docker --node-image {BASE_IMAGE}", status=1)
    image = laptop.type(f'{export}; docker rmi --no-prune "$image"; {load}; rm node.tar; echo $image').split()[-1]
    foreground = laptop.start(f"image={image}; KUBUS_NODE_BASE_IMAGE=missing exec {up.removesuffix(' --detach')}")
    first_line_with(foreground, "kubectl get nodes")
    laptop.type("kubus doctor; kubus certs check-expiration; kubus image remove kubus.local/toolbox")
    foreground.send_signal(signal.SIGINT)
    assert "Stopped" in foreground.communicate(timeout=WAIT_S)[0] and laptop.type("docker ps --quiet") == ""


def test_one_command_gives_containers_on_which_the_readme_and_its_tour_work(laptop: Laptop):
    start, *rest = BLOCKS
    assert "w1 is ready in the container" in laptop.type(runnable_part(start.splitlines()[-1]))
    assert sorted(laptop.type("""docker ps --format '{{.Label "dev.kubus.machine"}}'""").split()) == ["m1", "w1"]
    laptop.type("mkdir project")
    run_blocks(Terminal(laptop, laptop.home / "project"), rest)


def test_an_installation_by_pipx_starts_a_cluster(laptop: Laptop):
    variables = "PIPX_HOME=$PWD/pipx PIPX_BIN_DIR=$PWD/pipx/bin PIPX_MAN_DIR=$PWD/pipx/man PIPX_DEFAULT_BACKEND=pip"
    python = Path(sys.executable).resolve()
    laptop.type(f'{variables} {sys.executable} -m pipx install --python {python} "$REQUIREMENT"')
    # pipx starts Python with -E, which hides the imitation of macOS, and with it the default provider.
    assert laptop.type("pipx/bin/kubus up --provider docker --detach --quiet") == ""
    assert "kubelet@w1" in laptop.type("pipx/bin/kubus status")
