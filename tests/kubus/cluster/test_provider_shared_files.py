"""The container of a node of the Docker provider shares its files with that node."""

from pathlib import Path

import pytest

from kubus.cluster.provider import shared_files
from kubus.cluster.provider.shared_files import FileTrees
from kubus.runtime.system import deletion

pytestmark = pytest.mark.processes


@pytest.fixture
def trees(tmp_path: Path, monkeypatch) -> FileTrees:
    def check_as_in_a_container(path: Path, *, inside: Path, check=deletion.check_owned) -> Path:
        return check(path, inside=Path("/") if inside == trees.container_root else inside)

    monkeypatch.setattr(deletion, "check_owned", check_as_in_a_container)
    trees = FileTrees(tmp_path / "data/nodes/w1", tmp_path / "container")
    for root in roots(trees):
        for name in ("etc", "home", "mnt", "opt/kubus", "var/cache/kubus", "var/lib"):
            (root / name).mkdir(parents=True)
        (root / "etc/hosts").write_text(root.name)
    (trees.node_dir / "namespaces").mkdir()
    return trees


def roots(trees: FileTrees) -> tuple[Path, Path]:
    return trees.container_root, trees.node_dir / "rootfs"


def write(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("data")


def links(root: Path) -> set[str]:
    return {str(path.relative_to(root)) for path in root.rglob("*") if path.is_symlink()}


def test_the_container_has_a_link_to_what_only_the_node_has_for_as_long_as_it_exists(trees: FileTrees):
    container, node = roots(trees)
    for name in ("var/lib/app/file", "file", "opt/cni/bin/mounted"):
        write(node / name)
    trees.link_node_files()
    assert links(container) == {"mnt", "file", "var/lib/app"}
    assert (container / "var/lib/app/file").read_text() == "data"
    (node / "file").unlink()
    trees.link_node_files()
    assert links(container) == {"mnt", "var/lib/app"}


@pytest.mark.parametrize(
    ("wanted", "moved"),
    [
        ("/seed/missing", {"seed"}),
        ("/home", {"home/me"}),
        *((path, set()) for path in ("/", "/etc", "/etc/hosts", "/opt/kubus/file", "/missing")),
    ],
)
def test_a_volume_takes_only_the_containers_own_files_at_its_path(trees: FileTrees, wanted: str, moved: set[str]):
    container, node = roots(trees)
    directories = ("seed", "home/me", "etc", "opt/kubus")
    for name in directories:
        write(container / name / "file")
    trees.move_into_node(Path(wanted))
    assert links(container) == moved == {name for name in directories if (node / name / "file").exists()}
    assert [(container / name / "file").read_text() for name in directories] == ["data"] * len(directories)
    assert (node / "etc/hosts").read_text() == "rootfs"


def test_a_tree_that_changes_during_its_copy_stays_until_the_next_attempt(trees: FileTrees, monkeypatch):
    (container, node), run = roots(trees), shared_files._run
    write(container / "seed/first")

    def run_and_write(*words: str | Path) -> None:
        run(*words)
        write(container / "seed/second")

    with monkeypatch.context() as patch, pytest.raises(OSError, match="still being written"):
        patch.setattr(shared_files, "_run", run_and_write)
        trees.move_into_node(Path("/seed"))
    assert not (node / "seed").exists()
    trees.move_into_node(Path("/seed"))
    assert sorted(path.name for path in (node / "seed").iterdir()) == ["first", "second"]


def test_a_file_that_is_open_for_writing_stays(trees: FileTrees):
    container, node = roots(trees)
    write(container / "seed/log")
    with open(container / "seed/log", "a") as log:
        with pytest.raises(OSError, match="still being written"):
            trees.move_into_node(Path("/seed"))
        log.write(" and more")
    trees.move_into_node(Path("/seed"))
    assert (node / "seed/log").read_text() == "data and more"


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_write_just_before_the_rename_is_kept(trees: FileTrees, monkeypatch, is_killed: bool):
    (container, node), run = roots(trees), shared_files._run
    write(container / "home/me/first")

    def write_and_rename(*words: str | Path) -> None:
        if words[0] == "mv":
            write(container / "home/me/second")
        run(*words)
        if words[0] == "mv" and is_killed:
            raise SystemExit

    with monkeypatch.context() as patch, pytest.raises(SystemExit if is_killed else OSError):
        patch.setattr(shared_files, "_run", write_and_rename)
        trees.move_into_node(Path("/home"))
    trees.move_into_node(Path("/home"))
    assert sorted(path.name for path in (node / "home/me").iterdir()) == ["first", "second"]
    assert [path.name for path in (container / "home").iterdir()] == ["me"]
