"""The files of a container that is removed join those of its node."""

import os
from pathlib import Path

import pytest

from kubus.cluster.provider.layer_copy import Trees
from kubus.cluster.provider.volume_listing import list_user_data

pytestmark = pytest.mark.processes

ASIDE = "var/local/replaced-container"


@pytest.fixture
def trees(tmp_path: Path) -> Trees:
    return Trees(tmp_path / "data/nodes/w1", tmp_path / "container")


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def read(root: Path) -> dict[str, str]:
    return {str(path.relative_to(root)): path.read_text() for path in root.rglob("*") if path.is_file()}


def test_no_file_of_the_node_is_replaced_and_a_repetition_changes_nothing(trees: Trees):
    node = trees.in_node(Path("/"))
    write(node, own := {"app/both": "of the node", "app/own": "own", "blocked": "a file"})
    write(
        trees.container_root, {"app/both": "layer", "app/new": "new", "blocked/file": "below", "deep/er/file": "deep"}
    )
    (trees.container_root / "app/own").symlink_to(node / "app/own")
    (trees.container_root / "deep").chmod(0o750)
    added = {"app/new": "new", "deep/er/file": "deep", f"{ASIDE}/app/both": "layer", f"{ASIDE}/blocked/file": "below"}

    def copy() -> set[str]:
        return {
            str(each)[1:] for top in ("/app", "/blocked/file", "/deep/er") for each in trees.copy_into_node(Path(top))
        }

    assert copy() == {name.replace("er/file", "er") for name in added}
    assert read(node) == own | added and (node / "deep").stat().st_mode & 0o777 == 0o750
    assert copy() == {f"{ASIDE}/app/both", f"{ASIDE}/blocked/file"}
    assert read(node) == own | added


@pytest.mark.parametrize("had_taken_effect", [False, True])
def test_a_move_that_release_0_8_0_did_not_finish_keeps_its_files(trees: Trees, had_taken_effect: bool):
    node = trees.in_node(Path("/"))
    write(trees.container_root, {".kubus-moving-app/file": "original"})
    os.symlink(node / "app", trees.container_root / "app")
    write(node, {"app/file": "newer"} if had_taken_effect else {})
    for path in ("/.kubus-moving-app", "/app"):
        list(trees.copy_into_node(Path(path)))
    newer = {"app/file": "newer", f"{ASIDE}/.kubus-moving-app/file": "original"}
    assert read(node) == (newer if had_taken_effect else {"app/file": "original"})


def test_files_take_the_place_of_their_placeholder(trees: Trees):
    (node := trees.in_node(Path("/"))).mkdir(parents=True)
    write(trees.container_root, files := {"app/file": "lent", "file": "lent"})
    for path in map(Path, ("/app", "/file")):
        trees.create_placeholder(path)
        assert f"  w1:{path}  (its files are in the node's container)" in list_user_data(trees.node_dir.parents[1])
        assert list(trees.copy_into_node(path)) == [path]
    assert read(node) == files
