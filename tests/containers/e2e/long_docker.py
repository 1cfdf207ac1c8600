"""The Docker runtime under faults, and its treatment of the daemon's other images."""

import json
import platform
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from kubus.actors.kubelet.docker.driver import FAILPOINTS
from kubus.node.images.archive import build_image_archive, list_busybox_applets, toolbox_image
from kubus.node.images.image_names import full_name_of
from kubus.node.machine import find_busybox
from tests.actors.kubelet.containerd.images import private_registry
from tests.actors.kubelet.containerd.images.private_registry import program  # noqa: F401 - a fixture
from tests.actors.kubelet.runtime.exiting_pods import check_early_exits_are_not_ready
from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import (
    IMAGE,
    SLEEP,
    Space,
    container,
    is_ready,
    pod,
    restarts,
    script,
    secret,
    space_of,
)
from tests.support.advice import commands_in
from tests.support.cluster import NODE_ADDRESS, REAL_CONFIG
from tests.support.docker_daemon import DockerCluster, docker_cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

REGISTRY = "127.0.0.1:5000"
SERVE = "echo hello >/www/index.html; exec httpd -f -p 80 -h /www"


def image_archive(name: str, version: str) -> bytes:
    """Return the archive of an image whose containers have the variable VERSION."""
    busybox = find_busybox()
    assert busybox is not None
    image = toolbox_image(platform.machine(), busybox.read_bytes(), list_busybox_applets(busybox))
    # Docker's containerd image store takes the name in an archive literally, and other tools write full names.
    return build_image_archive(replace(image, name=full_name_of(name), env=(*image.env, f"VERSION={version}")))


def write_archive(directory: Path, name: str, version: str) -> str:
    path = directory / f"{version}.tar"
    path.write_bytes(image_archive(name, version))
    return str(path)


def image_ids(cluster: DockerCluster) -> dict[str, str]:
    lines = cluster.docker.run("images", "--format", "{{.Repository}}:{{.Tag}} {{.ID}}").splitlines()
    return dict(line.split() for line in lines)


def follow_advice(cluster: DockerCluster, message: str, **placeholders: str) -> None:
    (command,) = commands_in(message)
    cluster.kubus(*(placeholders.get(word, word) for word in shlex.split(command)[1:]))


class TestRunningCluster:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls) -> Iterator[DockerCluster]:
        with docker_cluster() as cluster:
            cluster.up()
            yield cluster

    @pytest.fixture
    def space(self, cluster: DockerCluster) -> Iterator[Space]:
        with space_of(Api(cluster), "docker") as space:
            yield space
        node = cluster.data_dir / "nodes" / "w1"
        eventually(lambda: not cluster.docker.run("ps", "--all", "--quiet"), "no container remains")
        eventually(lambda: not [*node.glob("docker/sandboxes/*"), *node.glob("cni/addresses/*/10.*")], "no IP remains")

    def test_a_program_that_exits_at_once_is_not_ready(self, space: Space):
        check_early_exits_are_not_ready(space)

    @pytest.mark.parametrize("failpoint", [*FAILPOINTS, "kubelet.container-made"])
    def test_a_pod_runs_once_if_the_kubelet_crashes(self, cluster: DockerCluster, space: Space, failpoint: str):
        pid = cluster.actor("kubelet@w1")["pid"]
        cluster.kubus("call", "kubelet@w1", "control.failpoint", json.dumps({"name": failpoint, "action": "crash"}))
        name = space.start(pod(container(SLEEP)))
        assert restarts(space.ready(name, 60)) == 0
        assert len(cluster.docker.run("ps", "--quiet").split()) == 2
        space.remove(name)
        eventually(lambda: cluster.actor("kubelet@w1")["pid"] != pid, "the kubelet has restarted")

    @pytest.mark.parametrize("fault", ["restart the daemon", "kill the sandbox", "remove everything"])
    def test_a_pod_with_a_host_port_recovers(self, cluster: DockerCluster, space: Space, fault: str):
        server = container(SERVE, ports=[{"containerPort": 80, "hostPort": 8088}])
        name = space.start(pod(server, restartPolicy="Always"))
        first = space.ready(name)["status"]["containerStatuses"][0]["containerID"]
        docker = cluster.docker
        if fault == "restart the daemon":
            docker.stop()
            docker.start()
        elif fault == "kill the sandbox":
            docker.run("kill", *docker.run("ps", "--quiet", "--filter", "name=_POD_").split())
        else:
            docker.run("rm", "--force", *docker.run("ps", "--quiet").split())
            docker.run("system", "prune", "--all", "--force")

        def is_replaced(found: dict) -> bool:
            return is_ready(found) and found["status"]["containerStatuses"][0]["containerID"] != first

        space.when(name, is_replaced, "a new container is ready", 90)
        curl = ("curl", "-s", "--max-time", "3", f"http://{NODE_ADDRESS}:8088/")
        eventually(lambda: cluster.run(*curl).stdout == "hello\n", "the host port responds")

    def test_an_image_volume_is_mounted_or_an_event_names_the_storage_driver(
        self, cluster: DockerCluster, space: Space
    ):
        reader = script("cat /image/etc/passwd", {"/image": {"image": {"reference": IMAGE}}})
        if cluster.docker.run("info", "--format", "{{.Driver}}") == "overlay2\n":
            assert "nobody" in space.run(reader)
        else:
            space.start(reader)
            eventually(lambda: "overlay2 storage driver" in json.dumps(space.list("events")), "an Event is recorded")

    def test_a_probe_that_times_out_is_killed(self, cluster: DockerCluster, space: Space):
        probe = {"exec": {"command": ["sleep", "777"]}, "timeoutSeconds": 1, "periodSeconds": 600}
        name = space.start(pod(container(SLEEP, readinessProbe=probe)))
        eventually(lambda: "Unhealthy" in [event["reason"] for event in space.list("events")], "the probe fails")
        eventually(lambda: "sleep 777" not in cluster.kubectl("-n", space.name, "exec", name, "--", "ps"), "it ends")

    def test_logs_are_followed_across_a_rotation(self, cluster: DockerCluster, space: Space):
        # Docker discards the output that it has not logged 10 s after an exit, so the container waits for the reader.
        commands = "until [ -e /go ]; do sleep 0.1; done; seq 200000; until [ -e /end ]; do sleep 0.1; done; echo end"
        name = space.start(script(commands, name="talker"))
        space.ready(name)
        follow = cluster.inside(["kubectl", "-n", space.name, "logs", "--follow", name, "--v=6"])
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen(follow, env=cluster.environment(), text=True, **pipes) as process:
            assert any("/log?" in line for line in process.stderr)
            cluster.kubectl("-n", space.name, "exec", name, "--", "touch", "/go")
            try:
                for number in range(1, 200001):
                    assert process.stdout.readline() == f"{number}\n"
            finally:  # the exit of the container can kill `touch`
                cluster.run("kubectl", "-n", space.name, "exec", name, "--", "touch", "/end")
            assert (process.stdout.read(), process.wait()) == ("end\n", 0)
        assert list(cluster.docker.directory.glob("data/containers/*/*-json.log.1")) != []

    def test_unsupported_pods_get_an_event(self, space: Space):
        space.start(pod(container(SLEEP), hostUsers=False))
        eventually(lambda: any("user namespaces" in event["message"] for event in space.list("events")), "an Event")


@pytest.fixture
def cluster() -> Iterator[DockerCluster]:
    with docker_cluster() as cluster:
        yield cluster


def test_imports_do_not_move_or_remove_a_users_image_names(cluster: DockerCluster, tmp_path: Path):
    cluster.docker.run("load", "--input", write_archive(tmp_path, "own:1", "own"))
    own = image_ids(cluster)
    cluster.up()
    refusal = cluster.kubus("image", "import", write_archive(tmp_path, "own:1", "other"), status=1).stderr
    assert "which Kubus did not create" in refusal
    cluster.kubus("image", "import", "own:1")
    assert "remove it with `docker rmi`" in cluster.kubus("image", "remove", "--force", "own:1", status=1).stderr
    for name, version in (("gone:1", "a"), ("app:1", "b"), ("app:1", "c"), ("rebuilt:1", "d"), ("used:1", "e")):
        cluster.kubus("image", "import", write_archive(tmp_path, name, version))
    assert cluster.kubus("image", "remove", "gone:1").stdout.split() == ["w1", "docker.io/library/gone:1"]
    assert "docker.io/library/app:1" in cluster.kubus("image", "list").stdout
    cluster.docker.run("tag", "rebuilt:1", "kept:1")
    cluster.docker.run("tag", "own:1", "rebuilt:1")
    cluster.docker.run("create", "used:1")
    kept = {name: image for name, image in image_ids(cluster).items() if name in ("kept:1", "rebuilt:1", "used:1")}
    cluster.purge()
    assert image_ids(cluster) == own | kept


def test_pulls_use_secrets_and_do_not_move_a_users_image_names(cluster: DockerCluster, program: str, tmp_path: Path):  # noqa: F811
    with private_registry.registry(program, tmp_path, password=True) as port:
        for repository in ("own", "new"):
            private_registry.push(port, image_archive(f"{repository}:1", f"pushed-{repository}"), repository, "1")
    config = private_registry.CONFIG.format(folder=tmp_path / "data", port=5000)
    (tmp_path / "config.yml").write_text(config + private_registry.AUTH.format(path=tmp_path / "htpasswd"))
    cluster.docker.run("load", "--input", write_archive(tmp_path, f"{REGISTRY}/own:1", "local"))
    own = image_ids(cluster)
    login = {"auths": {REGISTRY: {"username": private_registry.USER, "password": private_registry.PASSWORD}}}
    pull_secret = secret("pull", {".dockerconfigjson": json.dumps(login)}, type="kubernetes.io/dockerconfigjson")

    def versioned(repository: str, policy: str, **spec: object) -> dict:
        return pod(container("echo $VERSION", image=f"{REGISTRY}/{repository}:1", imagePullPolicy=policy), **spec)

    serve = cluster.inside([program, "serve", str(tmp_path / "config.yml")])
    with subprocess.Popen(serve, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as registry:
        try:
            cluster.up()
            with space_of(Api(cluster), "pulls") as space:
                space.create("secrets", pull_secret)
                space.start(versioned("new", "Always"))
                eventually(lambda: "denied access" in json.dumps(space.list("events")), "an anonymous pull fails")
                secrets = {"imagePullSecrets": [{"name": "pull"}]}
                assert space.run(versioned("own", "IfNotPresent")) == "local\n"
                assert space.run(versioned("own", "Always", **secrets)) == "pushed-own\n"
                assert space.run(versioned("own", "Never")) == "local\n"
                assert space.run(versioned("new", "Always", name="new", **secrets)) == "pushed-new\n"
                image_id = space.get("pods", "new")["status"]["containerStatuses"][0]["imageID"]
                assert image_id.startswith(f"{REGISTRY}/new@sha256:")
        finally:
            registry.terminate()
    cluster.purge()
    assert image_ids(cluster) == own


def test_a_purge_needs_the_daemon_and_a_node_keeps_its_daemon(cluster: DockerCluster):
    cluster.docker.stop()
    assert "start Docker" in cluster.kubus("up", "--config", str(cluster.config), "--detach", status=1).stderr
    assert "start Docker" in cluster.kubus("doctor", "--config", str(cluster.config), status=1).stdout
    cluster.docker.start()
    cluster.up()
    assert f"at {cluster.docker.socket}\n" in cluster.kubus("doctor").stdout
    cluster.kubectl("run", "sleeper", "--image", IMAGE, "--", *SLEEP)
    cluster.kubectl("wait", "--for", "condition=Ready", "pod/sleeper")
    assert "only one Docker node" in cluster.kubus("node", "add", "w2", status=1).stderr
    cluster.docker.stop()
    try:
        assert "Start Docker and run the command again" in cluster.kubus("down", "--purge", "--yes", status=1).stderr
    finally:
        cluster.docker.start()
    other_socket = f"runtime: docker\n    docker_socket: {cluster.docker.directory}/other.sock"
    cluster.config.write_text(REAL_CONFIG.replace("runtime: containerd", other_socket))
    follow_advice(cluster, cluster.kubus("up", "--config", str(cluster.config), "--detach", status=1).stderr)
    assert (cluster.docker.run("ps", "--all", "--quiet"), image_ids(cluster)) == ("", {})


def test_containerd_is_used_instead_of_an_unsupported_daemon(cluster: DockerCluster, tmp_path: Path):
    cluster.docker.run("load", "--input", write_archive(tmp_path, "own:1", "own"))
    containers = cluster.docker.directory / "data" / "containers"
    containers.rmdir()  # as if the daemon ran in a virtual machine
    refusal = cluster.kubus("up", "--config", str(cluster.config), "--detach", status=1).stderr
    assert "does not share this machine's files" in refusal
    containers.mkdir()
    docker_config = cluster.config.read_text()
    cluster.config.write_text(REAL_CONFIG)
    cluster.up()
    follow_advice(cluster, refusal, NAME="own:1")
    assert "docker.io/library/own:1" in cluster.kubus("image", "list").stdout

    cluster.kubus("down")
    cluster.config.write_text(docker_config)
    follow_advice(cluster, cluster.kubus("up", "--config", str(cluster.config), "--detach", status=None).stderr)
    cluster.up()
    eventually(lambda: "docker://" in cluster.kubectl("get", "node", "w1", "-o", "wide"), "the node runs on Docker")
