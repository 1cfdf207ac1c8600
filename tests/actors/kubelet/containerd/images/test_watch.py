"""Which edits make `kubus image build --watch` build again."""

import contextlib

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
