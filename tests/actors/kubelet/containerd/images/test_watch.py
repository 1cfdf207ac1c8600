"""Which edits make `kubus image build --watch` build again."""

import contextlib
import os
import shutil

import pytest

from kubus.images.watch import edits
from tests.actors.kubelet.containerd.built import folder_of


def names_until(changes, last: str) -> set[str]:
    """Events arrive in order, so an earlier edit that is missing here is never reported."""
    names = set[str]()
    while last not in names:
        names |= {path.name for path in next(changes)}
    return names


def test_ignored_files_start_no_build_and_no_edit_during_a_build_is_lost(tmp_path):
    ignored = {".dockerignore": "*.log\nDockerfile\n.dockerignore\nout\n!out/keep\n"}
    folder = folder_of(tmp_path, "FROM scratch\n", gone="1", out__keep="1", **ignored)
    with contextlib.closing(edits(folder, None)) as changes:
        assert next(changes) == []
        (folder / "gone").unlink()  # while the first build runs
        folder_of(folder, "FROM other\n", **{"a.log": "1"}, out__other="1", out__keep="2")
        folder_of(folder, last="1")
        assert names_until(changes, "last") == {"gone", "Dockerfile", "keep", "last"}
        folder_of(folder, **{".dockerignore": "[\n"})
        names_until(changes, ".dockerignore")
        folder_of(folder, **{".dockerignore": "", "b.log": "1"})
        names_until(changes, "b.log")


def test_dockerfile_outside_the_context_is_watched_after_it_is_replaced(tmp_path):
    folder, dockerfile = folder_of(tmp_path / "context", a="1"), folder_of(tmp_path / "other", file="") / "file"
    with contextlib.closing(edits(folder, dockerfile)) as changes:
        next(changes)
        for last in ("b", "c"):
            (folder_of(dockerfile.parent, new=last) / "new").rename(dockerfile)
            folder_of(folder, **{last: ""})
            assert names_until(changes, last) - {"b", "c"} == {"file"}


@pytest.mark.parametrize("discard", [shutil.rmtree, lambda folder: folder.rename(f"{folder}.old")])
def test_replaced_context_is_built_and_watched(tmp_path, discard):
    folder = folder_of(tmp_path / "app", a="1")
    with contextlib.closing(edits(folder, None)) as changes:
        next(changes)
        discard(folder)
        folder_of(folder, a="2")
        assert next(changes) == [folder]
        folder_of(folder, last="1")
        assert "last" in names_until(changes, "last")


def test_file_name_that_is_not_utf_8_starts_a_build_and_the_watch_goes_on(tmp_path):
    folder = folder_of(tmp_path, a="1")
    with contextlib.closing(edits(folder, None)) as changes:
        next(changes)
        (folder / os.fsdecode(b"bad\xff")).touch()
        assert next(changes) == [folder]
        folder_of(folder, last="1")
        assert "last" in names_until(changes, "last")
