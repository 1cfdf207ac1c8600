"""Creates a fixture for test_earlier_data.py: an image cache, and the files of the registry from which it was filled.

Usage, as root: python -m tests.compatibility.earlier_image_cache VERSION DOCKER_REGISTRY_PROGRAM
"""

import subprocess
import sys
from pathlib import Path

from kubus.node.images.archive import ImageDescription, LayerEntry, build_image_archive
from tests import releases
from tests.actors.kubelet.containerd.images import private_registry
from tests.support import installed
from tests.support.cluster import Cluster
from tests.support.terminal import Terminal

ADDRESS, IMAGE = "127.0.0.1:5000", "localhost:5000/app:1"
DOCKERFILE = f"FROM kubus.local/toolbox\nCOPY --from={IMAGE} /greeting /\nRUN grep -x hello /greeting\n"


def archive_of(commit: str) -> Path:
    return Path(__file__).with_name("earlier") / f"{commit}-image-cache.tar.xz"


def use_image(terminal: Terminal, registry_program: str) -> int:
    """Build with the image of the registry in `data/` and the cache in `cache/`. Return the number of downloads."""
    directory = terminal.folder
    (directory / "app").mkdir()
    (directory / "app/Dockerfile").write_text(DOCKERFILE)
    with private_registry.serve_images(terminal.cluster.network, registry_program, directory, ADDRESS):
        terminal.type("export KUBUS_IMAGE_CACHE=$PWD/cache; kubus up --detach")
        terminal.type("kubus image build app check:1")
    return private_registry.count_downloads(directory / f"{ADDRESS}.log")


def create(version: str, registry_program: str) -> None:
    directory, release = installed.temporary_directory(), releases.earlier(version, installed.temporary_directory())
    image = ImageDescription(IMAGE, "x86_64", {"greeting": LayerEntry(b"hello\n")})
    with private_registry.registry(registry_program, directory, password=False) as port:
        private_registry.push(port, build_image_archive(image), "app", "1")
    cluster = Cluster(real=True)
    try:
        terminal = Terminal(cluster, directory)
        assert f"kubus {version}\n" in terminal.type(f"export PATH={release.programs}:$PATH; kubus version")
        assert use_image(terminal, registry_program) > 0
        terminal.type("kubus image cache limit 1G")
    finally:
        cluster.purge()
        cluster.forget()
    subprocess.run(["tar", "-cJf", archive_of(releases.COMMITS[version]), "-C", directory, "cache", "data"], check=True)


if __name__ == "__main__":
    create(*sys.argv[1:])
