"""Existing archives of the built-in images are imported, and rebuilt if containerd rejects them."""

import asyncio
from contextlib import nullcontext
from pathlib import Path

import pytest

from kubus.containerd import importer
from kubus.containerd.importer import ImageImportError
from kubus.node.images.builtin import archive_path
from kubus.node.images.image_names import PAUSE_IMAGE


@pytest.mark.parametrize(
    ("kept", "imported", "builds"), [("whole", ["whole"], 0), ("torn", ["torn", "built"], 1), (None, ["built"], 1)]
)
def test_existing_archive_is_not_rebuilt(tmp_path, monkeypatch, kept, imported, builds):
    archive = archive_path(tmp_path, PAUSE_IMAGE)
    if kept:
        archive.write_text(kept)
    seen, built = [], []

    async def import_archive(socket: Path, path: Path) -> list[str]:
        seen.append(path.read_text())
        if seen[-1] == "torn":
            raise ImageImportError("unexpected EOF")
        return [PAUSE_IMAGE]

    def build(folder: Path) -> Path:
        built.append(folder)
        archive.write_text("built")
        return archive

    async def present(image: str) -> bool:
        return bool(seen) and seen[-1] != "torn"

    monkeypatch.setattr(importer, "import_archive", import_archive)
    monkeypatch.setattr(importer, "build_pause_archive", build)
    monkeypatch.setattr(importer, "build_toolbox_archive", lambda folder: None)
    asyncio.run(importer.ensure_built_in_images(tmp_path / "socket", tmp_path, present, lambda image: nullcontext()))
    assert seen == imported
    assert len(built) == builds
