"""The names and platforms that Kubus finds in an image archive."""

import io
import platform
import re

import pytest

from kubus.node.images import archive_reader, manifests
from kubus.node.images.archive import ArchiveError
from kubus.node.images.archive_reader import ArchivedImage, ArchiveReader
from kubus.node.images.manifests import TAG_ANNOTATION, Descriptor, Platform, choose_manifest
from tests.actors.kubelet.containerd.images.archives import Layout, absent, config_of, docker_archive, named

NAME = "docker.io/library/app:1"


def images_in(archive: bytes) -> dict[str, ArchivedImage | None]:
    return ArchiveReader(io.BytesIO(archive), "a.tar").images()


@pytest.mark.parametrize(
    ("machine", "offered", "chosen"),
    [
        ("x86_64", "amd64/windows 386/linux amd64/linux/v3 amd64/linux amd64/linux/v1", "amd64/linux"),
        ("x86_64", "unknown/unknown 386/linux", "386/linux"),
        ("x86_64", "arm64/linux amd64/linux/v3", None),
        ("aarch64", "amd64/linux arm/linux/v7 arm64/linux/v8", "arm64/linux/v8"),
        ("armv7l", "arm64/linux arm/linux/v6 arm/linux", "arm/linux"),
        ("riscv64", "amd64/linux riscv64/linux", "riscv64/linux"),
    ],
)
def test_best_platform_is_chosen(monkeypatch, machine, offered, chosen):
    monkeypatch.setattr(platform, "machine", lambda: machine)
    entry = choose_manifest(Descriptor(text, platform=Platform(*text.split("/"))) for text in offered.split())
    assert (entry and entry.digest) == chosen


@pytest.mark.parametrize(("tag", "name"), [("app:1", NAME), ("v1", r"docker.io/library/import-\d+-\d+-\d+:v1")])
def test_oci_tag_names_an_image(tag, name):
    layout = Layout()
    (actual,) = images_in(layout.archive(layout.add_image(b"") | {"annotations": {TAG_ANNOTATION: tag}}))
    assert re.fullmatch(name, actual)


def test_short_name_does_not_replace_the_image_that_pods_use():
    layout = Layout()
    used = layout.add_image(b"used")
    images = images_in(layout.archive(named("app:1", layout.add_image(b"other")), named(NAME, used)))
    assert images[NAME].blobs.manifests[0].digest == used["digest"]


def test_images_for_other_platforms_are_recognized():
    layout = Layout()
    for entry in (absent("mips"), layout.add_image(b"", architecture="mips") | {"platform": None}):
        assert images_in(layout.archive(named(NAME, layout.add_index(entry)))) == {NAME: None}
    assert images_in(docker_archive([NAME], b"", architecture="mips")) == {NAME: None}


def test_inconsistent_images_are_rejected():
    layout = Layout()
    nested = image = layout.add_image(b"")
    for _ in range(manifests.MAX_NESTING):
        nested = layout.add_index(nested)
    for entry, message in (
        (image | {"size": 7}, "does not have 7 bytes"),
        (layout.add_image(b"", config=config_of([])), "different numbers of layers"),
        (nested, "levels of indexes"),
    ):
        with pytest.raises(ArchiveError, match=message):
            images_in(layout.archive(named(NAME, entry)))
    with pytest.raises(ArchiveError, match="invalid image name: 'My App'"):
        images_in(docker_archive(["My App"], b""))


@pytest.mark.parametrize(("module", "limit"), [(archive_reader, "MAX_ENTRIES"), (manifests, "MAX_DOCUMENT_BYTES")])
def test_limits_are_enforced(monkeypatch, module, limit):
    monkeypatch.setattr(module, limit, 3)
    with pytest.raises(ArchiveError, match=r"more than 3 files|exceeds 3 bytes"):
        images_in(docker_archive([NAME], b""))
