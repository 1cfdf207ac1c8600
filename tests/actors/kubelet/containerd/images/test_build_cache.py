"""The cache of COPY layers: an unchanged build reads no file, and a cached build equals one without the cache."""

import io
import os
import tarfile
import time
from pathlib import Path
from unittest import mock

import pytest
from e2b_dockerfile_utils import PatternMatcher
from hypothesis import given
from hypothesis import strategies as st

from kubus.images import builder, cache, context
from kubus.images.cache import LayerCache
from kubus.images.context import BuildContext
from kubus.images.entries import Entry
from kubus.images.tar_headers import END_OF_ARCHIVE, encode_header
from tests.actors.kubelet.containerd.built import DEBIAN, Built, changed, folder_of, image_with_layer, tar_with
from tests.support.polling import eventually

DOCKERFILE = """
ARG BASE=debian
FROM $BASE AS first
ARG OWNER=1 MODE=u+r SKIPPED=none PLACE=/app
WORKDIR $PLACE
COPY --chown=$OWNER --chmod=$MODE --exclude=$SKIPPED src /src
COPY --parents docs/*/b /
FROM first
COPY --from=first /src /again
"""


class Project:
    def __init__(self, directory: Path, dockerfile: str = DOCKERFILE) -> None:
        self.folder = folder_of(directory / "context", dockerfile, src__a="1", src__deep__b="2", docs__x__b="3")
        (self.folder / "src/link").symlink_to("a")
        self.kept = directory / "layers"

    def build(self, base=DEBIAN, **arguments: str) -> Built:
        """Build once the files are old enough to be cached. `written` counts the new layers."""
        newest_ns = max(path.lstat().st_ctime_ns for path in (self.folder, *self.folder.rglob("*")))
        eventually(lambda: time.time_ns() > newest_ns + context.FINE_GRANULARITY_NS, "the clock has advanced", 5)
        with mock.patch.object(builder, "write_layer", wraps=builder.write_layer) as write:
            built = Built(self.folder, base, changes=changed(), cache=LayerCache(self.kept), **arguments)
        self.written = write.call_count
        return built


def rewrite(path: Path, *, in_place: bool = True) -> None:
    """Change the content, but neither the size nor any modification time."""
    times = {each: each.stat() for each in (path, path.parent)}
    (target := path if in_place else path.with_name("new")).write_text("9")
    target.rename(path)
    for each, status in times.items():
        os.utime(each, ns=(status.st_atime_ns, status.st_mtime_ns))


def relink(path: Path) -> None:
    path.unlink()
    path.symlink_to("b")


EDITS = {
    "same size and time": lambda folder: rewrite(folder / "src/deep/b"),
    "replaced inode": lambda folder: rewrite(folder / "src/a", in_place=False),
    "matched by a wildcard": lambda folder: rewrite(folder / "docs/x/b"),
    "mode": lambda folder: (folder / "src/a").chmod(0o700),
    "mode of a parent": lambda folder: (folder / "docs").chmod(0o700),
    "time": lambda folder: os.utime(folder / "src/a", (5, 5)),
    "removed": lambda folder: (folder / "src/deep/b").unlink(),
    "symbolic link": lambda folder: relink(folder / "src/link"),
    "hard link": lambda folder: (folder / "src/deep/c").hardlink_to(folder / "src/a"),
    "ignore file": lambda folder: (folder / ".dockerignore").write_text("**/a"),
}


@pytest.mark.parametrize("edit", EDITS.values(), ids=EDITS)
def test_edit_is_never_hidden_by_the_cache(tmp_path, edit):
    project = Project(tmp_path)
    before = project.build().digest
    assert (project.build().digest, project.written) == (before, 0)
    edit(project.folder)
    assert before != project.build().digest == Built(project.folder, DEBIAN).digest
    assert len(list(project.kept.iterdir())) == 6, "a layer and a record for each COPY, and none of the earlier build"


@pytest.mark.parametrize(
    "arguments",
    [{"OWNER": "2"}, {"MODE": "600"}, {"SKIPPED": "a"}, {"PLACE": "/other"}, {"SOURCE_DATE_EPOCH": "5"}],
    ids=lambda arguments: next(iter(arguments)),
)
def test_options_belong_to_the_key(tmp_path, arguments):
    project = Project(tmp_path)
    before, after = project.build().digest, project.build(**arguments)
    assert before != after.digest == Built(project.folder, DEBIAN, **arguments).digest
    again = project.build(**arguments)
    assert (again.digest, again.output, project.written) == (after.digest, after.output, 0)
    assert (b"--chmod=600 also applies" in again.output) == ("MODE" in arguments)


def test_base_image_belongs_to_the_key(tmp_path):
    project = Project(tmp_path, "FROM base\nCOPY src/a /bin/\n")
    assert list(project.build().contents) == ["usr/bin/a"]
    assert list(project.build(image_with_layer(tar_with({"name": "x"}))).contents) == ["bin/a"]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may set capabilities")
def test_changed_capability_is_noticed(tmp_path):
    project = Project(tmp_path)
    project.build()
    os.setxattr(project.folder / "src/a", "security.capability", bytes([1, 0, 0, 2, 0, 4]).ljust(20, b"\0"))
    assert "SCHILY.xattr.security.capability" in project.build().files["again/a"].pax_headers


def test_only_the_layers_from_an_edit_onward_are_written(tmp_path):
    project = Project(tmp_path, "FROM debian\nCOPY src /src\nRUN --mount=source=src,target=/m make\nCOPY docs /docs\n")
    folder_of(project.folder, **{".dockerignore": "**/*.log", "src__a.log": "1"})
    project.build()
    folder_of(project.folder, docs__x__b="edited", **{"src__a.log": "edited"})
    assert (project.build().contents, project.written) == ({"docs/x/b": b"edited"}, 1)


@pytest.mark.parametrize(
    ("ctime_ns", "age_ms", "is_cached"),
    [
        (10**18 + 1, 60, True),
        (10**18 + 1, 9, False),
        (10**18 + 1, -5000, False),
        (10**18, 2500, False),
        (10**18, 3500, True),
    ],
)
def test_file_is_not_cached_while_an_edit_could_keep_its_timestamp(tmp_path, ctime_ns, age_ms, is_cached):
    """A timestamp without a fraction comes from a file system that rounds it."""
    status = os.stat_result(tuple(folder_of(tmp_path, a="1").joinpath("a").stat()), {"st_ctime_ns": ctime_ns})
    with mock.patch("time.time_ns", return_value=ctime_ns + age_ms * 10**6):
        files = BuildContext(tmp_path, None)
    with mock.patch("os.lstat", return_value=status):
        assert (files.fingerprint(["a"], []) is not None) == is_cached


@pytest.mark.parametrize("damaged", ["*.*", "?" * 64], ids=["layers", "records"])
def test_what_a_power_loss_has_damaged_is_written_again(tmp_path, monkeypatch, damaged):
    project = Project(tmp_path)
    digest = project.build().digest
    monkeypatch.setattr(cache, "boot_id", lambda: "second")
    assert (project.build().digest, project.written) == (digest, 0)
    for path in project.kept.glob(damaged):
        path.write_bytes(path.read_bytes()[:200].ljust(path.stat().st_size, b"\0"))
    monkeypatch.setattr(cache, "boot_id", lambda: "third")
    assert (project.build().digest, project.written) == (digest, 3)


def test_number_of_cached_files_is_limited_and_includes_those_of_earlier_releases(tmp_path, monkeypatch):
    project = Project(tmp_path)
    os.utime(earlier := folder_of(project.kept, **{f"{'a' * 64}.{'b' * 64}": "tar"}) / f"{'a' * 64}.{'b' * 64}", (1, 1))
    monkeypatch.setattr(cache, "MAX_CACHED_FILES", 4)
    project.build()
    assert len(kept := list(project.kept.iterdir())) == 4 and earlier not in kept


PATTERN_PARTS = st.sampled_from(["a", "b", ".", "/", "*", "**", "**/", "?", "[ab]", "[^a]", "\\a", "\\*"])


@given(
    st.lists(PATTERN_PARTS, min_size=1, max_size=5),
    st.lists(st.text("ab*", min_size=1, max_size=2), min_size=1, max_size=3),
)
def test_quick_filter_passes_every_ignored_path(parts, names):
    ignored, path = PatternMatcher(["".join(parts)]), "/".join(names)
    assert context._quick_filter(ignored.patterns).match(path) or not ignored.matches(path)


NAMES = st.text("a\xff\udcff€= \n", min_size=1, max_size=5).flatmap(
    lambda text: st.sampled_from([1, 20, 95, 100]).map(text.__mul__)
)
NUMBERS = st.sampled_from([0, 1000, 8**7 - 1, 8**7, 2**32 - 1])
TIMES = st.sampled_from([0, 1_700_000_000, 1_700_000_000.25, -1.5, 8**11])


@given(NAMES, NAMES, NUMBERS, NUMBERS, TIMES, st.sampled_from([0, 8**11 - 1, 8**11]), st.integers(0, 1100))
def test_tarfile_reads_every_header(name, target, uid, gid, mtime, size, length):
    attributes = (("SCHILY.xattr.user.a", "\udc81" * length),) if length else ()
    entry = Entry(tarfile.SYMTYPE, 0o4711, uid, gid, target, None, attributes, mtime, (1, 2))
    member = tarfile.TarFile(fileobj=io.BytesIO(encode_header(name, entry, size) + END_OF_ARCHIVE)).next()
    assert (member.name, member.linkname, member.uid, member.gid) == (name, target, uid, gid)
    assert (member.mtime, member.size, member.mode, member.devmajor, member.devminor) == (mtime, size, 0o4711, 1, 2)
    assert dict(attributes).items() <= member.pax_headers.items()
