"""The image cache of rootless clusters, of clusters in Docker containers, and of clusters that run at once."""

import contextlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from tests.actors.kubelet.containerd.images import private_registry
from tests.containers.e2e.cached_images import BLOBS, check_two_clusters_in_turn, run_on_nodes, serving_image
from tests.support.cluster import Cluster
from tests.support.docker_desktop import laptop_with_docker_desktop
from tests.support.ordinary_user import user_session
from tests.support.pages import examples
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]
program = private_registry.program


def test_rootless_jobs_that_keep_only_what_the_ci_guide_names(program: str, tmp_path: Path):
    ((step,),) = map(yaml.safe_load, examples("existing-suites.md", "Keep images between jobs"))
    path = step["with"]["path"]
    restore = f"if [ -d {path} ]; then cp -r --no-preserve=mode {path} saved; rm -r ~/.cache/*/*; mv saved {path}; fi"
    with user_session() as session, serving_image(session.namespace, program, tmp_path, "127.0.0.1:5000") as downloads:
        session.type(f"export KUBECONFIG={session.data_dir}/kubeconfig")
        up = f"{restore}; kubus up --detach --nodes 2"
        notice = check_two_clusters_in_turn(session.type, up, "localhost:5000", downloads)
        assert path.replace("~", str(session.home)) in notice


def test_nodes_in_docker_containers(program: str, tmp_path: Path):
    host = "192.0.2.1:5000"
    with (
        laptop_with_docker_desktop() as laptop,
        serving_image(laptop.docker.namespace, program, tmp_path, host) as downloads,
    ):
        del laptop.variables["KUBUS_IMAGE_CACHE"]
        laptop.variables["KUBECONFIG"] = str(laptop.home / ".local/share/kubus/kubeconfig")
        laptop.write("cluster.yaml", f"registries: {{'{host}': {{plain_http: true}}}}")
        before = laptop.docker_objects()
        up = "kubus up --detach --nodes 2 --config cluster.yaml"
        notice = check_two_clusters_in_turn(laptop.type, up, host, downloads)
        laptop.type(f"kubus down --purge --yes; {notice.split('`')[1]}")
        assert laptop.docker_objects() == before


def test_two_clusters_at_once(program: str, tmp_path: Path):
    """Each has a network of its own, with a copy of the registry under the same name."""
    shells, counters = [], []
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as threads:
        for directory in (tmp_path / "a", tmp_path / "b"):
            directory.mkdir()
            cluster = Cluster(real=True)
            cluster.image_cache = tmp_path / "cache"
            stack.callback(cluster.forget)
            stack.callback(cluster.purge)
            counters.append(stack.enter_context(serving_image(cluster.network, program, directory, "127.0.0.1:5000")))
            cluster.up()
            shells.append(Terminal(cluster, directory).type)
        list(threads.map(lambda run: run_on_nodes(run, "localhost:5000", ["w1"]), shells))
        assert sum(downloads() for downloads in counters) == BLOBS
