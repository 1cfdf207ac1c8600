"""The nodes, builds and clusters of root share one image cache."""

from pathlib import Path

import pytest

from tests.actors.kubelet.containerd.images import private_registry
from tests.containers.e2e.cached_images import check_two_clusters_in_turn, serving_image
from tests.support.advice import commands_in
from tests.support.cluster import Cluster
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]
program = private_registry.program


def test_an_image_is_downloaded_once(program: str, tmp_path: Path):
    need_real()
    cluster = Cluster(real=True)
    run = Terminal(cluster, tmp_path).type
    try:
        assert "absolute path or off" in run("! KUBUS_IMAGE_CACHE=false kubus up --detach 2>&1")
        with serving_image(cluster.network, program, tmp_path, "127.0.0.1:5000") as downloads:
            up = "kubus up --detach --nodes 2 --private-host-paths"
            notice = check_two_clusters_in_turn(run, up, "localhost:5000", downloads)
        assert str(cluster.image_cache) in notice
        assert run(*commands_in(notice)).startswith("Removed")
        assert "of 10.0 GB" in run(*commands_in(run("kubus image cache limit 0")))
    finally:
        cluster.purge()
        cluster.forget()
