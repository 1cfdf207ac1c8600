"""Runs the README's tour, an Ingress and the examples of docs/guides/docker.md with a private Docker daemon."""

import json
import os
import shlex
from pathlib import Path

import pytest

from kubus.api.machine.network import instance_id
from kubus.harness import network
from kubus.runtime.system.command import find_program
from tests.support import traces
from tests.support.cluster import Cluster, undeclared_paths
from tests.support.docker_daemon import DockerCluster, DockerDaemon, docker_cluster, docker_search_path, running_docker
from tests.support.ingress import fetch_through_ingress
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal
from tests.support.tour import run_tour

pytestmark = [pytest.mark.real, pytest.mark.timeout(400)]

USER_DOCKERFILE = 'FROM scratch\nCOPY busybox /busybox\nCMD ["/busybox", "sleep", "3600"]\n'


def build_user_image(docker: DockerDaemon, directory: Path, name: str) -> None:
    """Build an image that does not depend on Kubus' built-in images."""
    directory.mkdir()
    (directory / "busybox").write_bytes(Path(str(find_program("busybox"))).read_bytes())
    (directory / "busybox").chmod(0o755)
    (directory / "Dockerfile").write_text(USER_DOCKERFILE)
    docker.run("build", "--tag", name, str(directory))


def machine_state(cluster: DockerCluster) -> dict[str, list[str]]:
    """Return everything that exists in the Docker daemon and in its network namespace."""
    docker = cluster.docker
    containers = docker.run("ps", "--all", "--quiet").split()
    listings = {
        "containers": docker.run("inspect", "--format", "{{.Name}} {{.State.Status}} {{.State.Pid}}", *containers),
        "images": docker.run("images", "--format", "{{.Repository}}:{{.Tag}} {{.ID}}"),
        "networks": docker.run("network", "ls"),
        "volumes": docker.run("volume", "ls"),
        "iptables": cluster.run("iptables", "-S").stdout + cluster.run("iptables", "-t", "nat", "-S").stdout,
        "addresses": cluster.run("ip", "-4", "-brief", "address").stdout,
        "traces": "\n".join(traces.of_cluster(cluster.data_dir, cluster.namespace)),
    }
    return {name: sorted(text.splitlines()) for name, text in listings.items()}


def test_the_tour_runs_on_docker_and_a_purge_removes_only_what_kubus_created(tmp_path: Path):
    with docker_cluster(wheel=True, has_bridge=True) as cluster:
        docker = cluster.docker
        build_user_image(docker, tmp_path / "own", "own:1")
        (tmp_path / "own/Dockerfile").write_text(USER_DOCKERFILE + "LABEL dangling=true\n")
        dangling = docker.run("build", "--quiet", str(tmp_path / "own")).strip()
        docker.run("network", "create", "--subnet", "172.30.0.0/24", "own")
        docker.run("run", "--detach", "--name", "running", "--network", "own", "--volume", "own:/data", "own:1")
        # A container gets this label if its image was committed from one of the node's containers.
        docker.run("create", "--name", "copy", "--label", f"dev.kubus.node={instance_id(cluster.data_dir)}/w1", "own:1")
        before = machine_state(cluster)
        assert "-P FORWARD DROP" in before["iptables"]

        terminal = Terminal(cluster, tmp_path)
        start, dockerfile, build_and_run, _ = examples("docker.md", "Run Pods in Docker")
        terminal.type(start)
        run_tour(terminal)
        terminal.type("kubectl config set-context --current --namespace web")
        page = fetch_through_ingress(lambda *words: terminal.type(shlex.join(words)), "web", 80)
        assert page.startswith("Hello from web-")
        assert cluster.get("node", "w1")["status"]["nodeInfo"]["containerRuntimeVersion"].startswith("docker://")

        (tmp_path / "site").mkdir()
        (tmp_path / "site" / "Dockerfile").write_text(dockerfile + "\nVOLUME /cache\n")
        (tmp_path / "site" / "index.html").write_text("hello")
        outputs = [terminal.type(line) for line in build_and_run.splitlines()]
        assert outputs[-1].count("_web_site_") == 2
        eventually(lambda: terminal.type("kubectl exec site -- wget -qO- localhost:8080") == "hello", "it responds")
        before["images"] += docker.run("images", "--format", "{{.Repository}}:{{.Tag}} {{.ID}}", "site").splitlines()

        terminal.type("mkdir app; for i in 2 1; do echo $i >app/file; kubus image build app app:$i; done")
        assert terminal.type("kubus image prune 2>/dev/null") == "w1  removed docker.io/library/app:2 (0.0 MiB)\n"
        assert docker.run("images", "--format", "{{.Tag}}", "app").split() == ["1"]
        assert dangling in docker.run("images", "--quiet", "--no-trunc", "--filter", "dangling=true")

        assert undeclared_paths(cluster.data_dir) == []
        terminal.type("kubus down --purge --yes")
        assert machine_state(cluster) == before


def test_containerd_imports_from_docker_and_from_pipes(real_cluster: Cluster, tmp_path: Path):
    docker_search_path()
    namespace = network.plain(f"kubus-test-docker-{os.getpid()}")
    try:
        with running_docker(namespace, has_bridge=False) as docker:
            build_user_image(docker, tmp_path / "site", "site:1")
            terminal = Terminal(real_cluster, tmp_path)
            selected = docker.environment(real_cluster.environment())
            terminal.type("export " + " ".join(f"{name}='{selected[name]}'" for name in ("DOCKER_HOST", "PATH")))
            (saved,) = json.loads(terminal.type("docker save site:1 | tar -xO manifest.json"))
            image_id = Path(saved["Config"]).name  # Docker's own ID differs with the containerd image store
            (imports,) = examples("docker.md", "Copy images to a cluster with containerd")
            for line in (*imports.splitlines(), "kubus image import <(docker save site:1)"):
                assert terminal.type(line) == "docker.io/library/site:1\n"
                assert image_id[:12] in terminal.type("kubus image list | grep library/site:1")
                terminal.type("kubus image remove --force site:1")
            assert "`docker save absent:latest` failed" in terminal.type("! kubus image import absent 2>&1")
            truncated = terminal.type("! docker save site:1 2>/dev/null | head -c 100000 | kubus image import - 2>&1")
            assert "the standard input is truncated" in truncated
    finally:
        namespace.remove()
