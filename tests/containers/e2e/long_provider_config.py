"""A cluster of the Docker provider changes its config and its Kubernetes version, and mounts files of the host."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import releases
from tests.containers.e2e import provider_fixtures
from tests.containers.e2e.provider_steps import (
    container_of,
    has_canaries,
    has_provisioned_data,
    prints,
    start_reader,
    up_with_a_kill_at_every_step,
)
from tests.support.docker_desktop import USER, Laptop
from tests.support.pages import examples

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1800)]

desktop, laptop = provider_fixtures.desktop, provider_fixtures.laptop

VERSIONS = "kubectl get nodes -o jsonpath='{..kubeletVersion}' | grep -o 'v1[.][0-9]*'"
SECOND_WORKER = "\n  w2: {roles: [kubelet, proxy], own_network: true}"


@pytest.fixture
def site(desktop: Laptop) -> Iterator[Path]:
    """A directory that the daemon can see, unlike the home directory."""
    (path := desktop.home.with_name("shared, too")).mkdir()
    shutil.chown(path, USER.pw_uid)
    (path / "index.html").write_text("hello\n")
    yield path
    shutil.rmtree(path)


def write_config(laptop: Laptop, site: Path) -> str:
    """Write the guide's config, and return the command that applies it."""
    config, command = examples("docker.md", "Change the config")
    laptop.write("cluster.yaml", config.replace("/srv/site", json.dumps(str(site))))
    return command


def serve_site(laptop: Laptop) -> None:
    start_reader(laptop, "/site", command="httpd -f -h /seed")
    laptop.type("kubectl label pod reader app=site; kubectl create service nodeport site --tcp 80 --node-port 30080")
    prints(laptop, "curl -sf -m 5 http://127.0.0.1:9080/", "hello")


def test_an_earlier_cluster_gains_a_port_a_mount_and_a_version_despite_kills(laptop: Laptop, site: Path):
    (laptop.home / "release").mkdir()
    earlier = f"export PATH={releases.earlier('0.8.0', laptop.home / 'release').programs}:$PATH;"
    laptop.type(f"{earlier} earlier/create-in-docker; docker cp site {container_of('w1')}:/copied")
    prints(laptop, VERSIONS, "v1.37")
    up, image = write_config(laptop, site), f"$(docker inspect --format {{{{.Config.Image}}}} {container_of('w1')})"
    assert "use the newer release" in laptop.type(f"{up} --node-image {image}", status=5)

    attempts = up_with_a_kill_at_every_step(laptop, up)
    assert attempts.count("again") > 30 and "Warning" not in attempts and "Returning" not in attempts, attempts
    assert "Warning" not in laptop.type("kubus status; kubus shell --node w1 test -s /copied/Dockerfile")
    prints(laptop, VERSIONS, "v1.38")
    assert "Server Version: v1.38" in laptop.type("kubectl version")
    has_canaries(laptop, "w1")
    has_provisioned_data(laptop)
    serve_site(laptop)
    assert "Read-only" in laptop.type("kubectl exec reader -- touch /seed/new", status=1)
    assert "Replacing" not in laptop.type(up)

    laptop.write("cluster.yaml", (laptop.home / "cluster.yaml").read_text() + SECOND_WORKER)
    assert "`kubus node add w2" in laptop.type(up, status=5)
    laptop.type("kubus node add w2; kubus shell --node w2 test -s /site/index.html")
    with laptop.start(f"exec {up}") as change:
        assert change.stdout and any("Replacing" in line for line in change.stdout)
        change.kill()
    assert "has not finished" in laptop.type("kubus snapshot save early.snapshot || true")
    laptop.type("kubus up --detach; kubus shell --node w2 test ! -e /site/index.html; kubus status")


def test_a_failed_change_is_undone_and_a_snapshot_restores_a_changed_cluster(laptop: Laptop, site: Path):
    laptop.type("earlier/create-in-docker; kubus node add w2")
    output = laptop.type(write_config(laptop, laptop.home / "site"), status=1)
    assert "runs with its previous config" in output and "bind source path does not exist" in output
    prints(laptop, VERSIONS, "v1.37 v1.37")

    laptop.type(write_config(laptop, site) + "; kubectl cordon w2")
    prints(laptop, VERSIONS, "v1.38 v1.38")
    serve_site(laptop)
    device_class = {"apiVersion": "resource.k8s.io/v1", "kind": "DeviceClass", "metadata": {"name": "gpu"}, "spec": {}}
    laptop.type(f"echo '{json.dumps(device_class)}' | kubectl create -f -")
    output = laptop.type("kubus up --detach --kubernetes-version 1.32", status=5)
    assert "runs with its previous config" in output and "cannot downgrade" in output

    laptop.type("kubus snapshot save changed.snapshot --volumes --images; kubus down --purge --yes")
    output = laptop.type("kubus snapshot restore changed.snapshot; kubus up --detach; kubus kubeconfig -o kubeconfig")
    assert "last ran with" not in output
    prints(laptop, VERSIONS, "v1.38 v1.38")
    prints(laptop, "curl -sf -m 5 http://127.0.0.1:9080/", "hello")
    has_canaries(laptop, "w1")
    has_provisioned_data(laptop)


def test_extra_mounts_of_kind_are_writable_and_outlive_the_cluster(laptop: Laptop, site: Path):
    paths = {site / "new": "/mnt/out", site / "index.html": "/mnt/page"}
    mounts = [{"hostPath": str(source), "containerPath": target} for source, target in paths.items()]
    nodes = [{"role": "control-plane", "extraMounts": mounts}]
    laptop.write("kind.yaml", json.dumps({"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4", "nodes": nodes}))
    laptop.type("kubus kind create cluster --config kind.yaml")
    start_reader(laptop, "/mnt")
    prints(laptop, "kubectl exec reader -- cp /seed/page /seed/out/copy", "")

    laptop.write("settings.yaml", "ingress_classes: [nginx]")
    assert "Replacing" in laptop.type("kubus up --name kind-kind --config settings.yaml --detach")
    prints(laptop, "kubectl exec reader -- cat /seed/out/copy", "hello")
    laptop.type("kubus kind delete cluster")
    assert (site / "new/copy").read_text() == (site / "index.html").read_text() == "hello\n"


def test_a_change_is_undone_after_the_machines_have_run_the_new_version(laptop: Laptop):
    """Manifests are applied when the nodes are Ready."""
    laptop.type("kubus up --detach; kubus kubeconfig -o kubeconfig; kubectl create configmap kept")
    laptop.write("typo.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: typo}, dta: {}}")
    laptop.write("settings.yaml", "{kubernetes_version: '1.38', manifests: [typo.yaml]}")
    output = laptop.type("kubus up --config settings.yaml --detach", status=6)
    assert "m1: Changing the cluster from Kubernetes 1.38 to 1.37" in output, output
    assert "runs with its previous config" in output and "copied into" not in output
    assert "Server Version: v1.37" in laptop.type("kubectl get configmap kept; kubectl version")
    prints(laptop, VERSIONS, "v1.37")
