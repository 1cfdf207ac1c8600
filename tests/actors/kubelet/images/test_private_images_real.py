"""Tests for image pull Secrets and access to cached private images.

They use Debian's registry, on loopback inside the cluster's network namespace.
"""

import platform
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from kubus.api.machine.state_inventory import ImageOrigin
from kubus.images.image_commands import list_images_sync
from kubus.node.images.archive import build_image_archive, list_busybox_applets, toolbox_image
from kubus.node.images.pull_records import PullRecords
from kubus.node.machine import find_busybox
from tests.actors.kubelet.containerd.images.private_registry import (
    AUTH,
    CONFIG,
    LISTENING,
    PASSWORD,
    UP_LIMIT_S,
    USER,
    program,  # noqa: F401 - a fixture
    push,
    registry,
)
from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import SLEEP, Space, container, is_ready, pod, secret, space_of, status_of
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]

PORT = 5000
SERVER = f"127.0.0.1:{PORT}"
IMAGE = f"{SERVER}/team/app:1"
CREDENTIALS = f'{{"auths": {{"%s": {{"username": "{USER}", "password": "%s"}}}}}}'


def archive() -> bytes:
    busybox = find_busybox()
    assert busybox is not None
    return build_image_archive(
        replace(toolbox_image(platform.machine(), busybox.read_bytes(), list_busybox_applets(busybox)), name=IMAGE)
    )


@pytest.fixture(scope="module")
def served(real_cluster: Cluster, program: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:  # noqa: F811
    folder = tmp_path_factory.mktemp("registry")
    with registry(program, folder, password=True) as port:
        push(port, archive(), "team/app", "1")
    text = CONFIG.format(folder=folder / "data", port=PORT)
    (folder / "config.yml").write_text(text + AUTH.format(path=folder / "htpasswd"))
    log = folder / "log"
    with log.open("wb") as output:
        words = real_cluster.inside([program, "serve", str(folder / "config.yml")])
        process = subprocess.Popen(words, stdout=output, stderr=output)
    try:
        eventually(lambda: LISTENING.search(log.read_text()), "the registry listens", UP_LIMIT_S)
        yield
    finally:
        process.terminate()
        process.wait(10)


@pytest.fixture
def spaces(real_cluster: Cluster, served: None) -> Iterator[Callable[[str], Space]]:
    with ExitStack() as made:
        yield lambda name: made.enter_context(space_of(Api(real_cluster), name))


def pull_secret(server: str = SERVER, password: str = PASSWORD, name: str = "pull") -> Object:
    made = secret(name, {".dockerconfigjson": CREDENTIALS % (server, password)})
    return {**made, "type": "kubernetes.io/dockerconfigjson"}


def private(name: str, *secrets: str, **fields: str) -> Object:
    references = [{"name": item} for item in secrets]
    return pod(container(SLEEP, image=IMAGE, **fields), name=name, imagePullSecrets=references)


def waits(space: Space, name: str, *reasons: str) -> None:
    def reason() -> bool:
        return status_of(space.get("pods", name))["state"].get("waiting", {}).get("reason") in reasons

    eventually(reason, f"{name} waits with one of {reasons}", 20)


def origins(cluster: Cluster) -> set[ImageOrigin]:
    """Return the origins of the image, by which garbage collection decides whether it may be deleted."""
    return {
        PullRecords(cluster.data_dir / "nodes" / row.node / "image_manager").origin_of(row.name, row.id)
        for row in list_images_sync(cluster.data_dir)
        if row.name == IMAGE
    }


def test_private_image_requires_the_pods_own_pull_secret(
    spaces: Callable[[str], Space], real_cluster: Cluster, tmp_path: Path
) -> None:
    owner, other = spaces("private"), spaces("stranger")
    owner.start(private("without"))
    waits(owner, "without", "ErrImagePull", "ImagePullBackOff")
    owner.create("secrets", pull_secret(password="guess", name="wrong"))
    owner.create("secrets", pull_secret("*.0.0.1:5000/team"))
    owner.ready(owner.start(private("with", "wrong", "pull")))

    other.start(private("same-node"))
    waits(other, "same-node", "ErrImagePull", "ImagePullBackOff")
    other.start(private("never", imagePullPolicy="Never"))
    waits(other, "never", "ErrImageNeverPull")
    other.create("secrets", pull_secret())
    other.modify("serviceaccounts", "default", lambda found: found.update(imagePullSecrets=[{"name": "pull"}]))
    by_account = other.start(private("by-account"))
    other.ready(by_account)
    assert other.get("pods", by_account)["spec"]["imagePullSecrets"] == [{"name": "pull"}]

    assert origins(real_cluster) == {ImageOrigin.PULLED}
    (tmp_path / "app.tar").write_bytes(archive())
    assert real_cluster.kubus("image", "import", str(tmp_path / "app.tar")).stdout.split() == [IMAGE]
    assert origins(real_cluster) == {ImageOrigin.LOADED}
    owner.start(private("imported"))
    eventually(lambda: is_ready(owner.get("pods", "imported")), "what was imported is for all", 20)
