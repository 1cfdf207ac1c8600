"""The fixture `laptop`, a shell with Kubus and a private Docker daemon. Import `desktop` with it."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.docker_desktop import BASE_IMAGE, Laptop, laptop_with_docker_desktop


@pytest.fixture(scope="module")
def desktop() -> Iterator[Laptop]:
    """The canaries have the names and labels that a careless purge would match."""
    with laptop_with_docker_desktop() as laptop:
        laptop.variables["REQUIREMENT"] = laptop.publish_sources()
        laptop.install_with_uv(laptop.variables["REQUIREMENT"])
        labels = f"--label dev.kubus.cluster={'0' * 32} --label dev.kubus.machine=w1"
        laptop.type(f"docker network create {labels} kubus-00000000; docker volume create {labels} kubus-00000000-w1-2")
        laptop.type(f"docker create {labels} --name kubus-00000000-w1 {BASE_IMAGE} true; docker network create kind")
        laptop.type(f"docker create --label io.x-k8s.kind.cluster=real --name real-control-plane {BASE_IMAGE} true")
        laptop.type("mkdir site; printf 'FROM kubus.local/toolbox\\nRUN echo built >/built\\n' >site/Dockerfile")
        shutil.copytree(Path(__file__).parents[2] / "compatibility" / "earlier", laptop.home / "earlier")
        laptop.variables["KUBECONFIG"] = str(laptop.home / "kubeconfig")
        yield laptop


@pytest.fixture
def laptop(desktop: Laptop) -> Iterator[Laptop]:
    """After each test, a purge must leave exactly the canaries."""
    before = desktop.docker_objects()
    yield desktop
    desktop.type("kubus down --purge --yes --name default; kubus kind delete clusters --all; rm -f kubeconfig")
    assert desktop.docker_objects() == before
    assert list(desktop.home.glob(".local/share/*")) == []
