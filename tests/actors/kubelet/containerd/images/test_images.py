"""The command line's side of images."""

import asyncio
import socket
from pathlib import Path

import pytest

from kubus.actors.kubelet.runtime.runtime import Container, ContainerState, Image
from kubus.containerd.paths import containerd_paths
from kubus.images.image_commands import (
    ImageCommandError,
    ImageListRow,
    find_containerd_nodes,
    image_in_use_reason,
    image_list_rows,
    import_archive,
    remove_images,
)
from kubus.node.images.builtin import archive_path, build_builtin_archives
from kubus.node.machine import find_busybox
from tests.actors.kubelet.containerd.node import POD_CIDR, TOOLBOX, container, running_node, sandbox


def test_image_list_has_a_row_per_name():
    images = [
        Image("sha256:2", ("b:1", "a:1"), ("a@sha256:9",), 20),
        Image("sha256:1", (), ("c@sha256:8",), 10),
        Image("sha256:3", (), (), 5),
    ]
    assert image_list_rows("m1", images) == [
        ImageListRow("m1", "<none>", "sha256:3", 5),
        ImageListRow("m1", "a:1", "sha256:2", 20),
        ImageListRow("m1", "b:1", "sha256:2", 20),
        ImageListRow("m1", "c@sha256:8", "sha256:1", 10),
    ]


def test_error_without_nodes_suggests_a_remedy(tmp_path):
    with pytest.raises(ImageCommandError, match="kubus up"):
        find_containerd_nodes(tmp_path)


def test_only_nodes_with_a_containerd_socket_are_found(tmp_path, monkeypatch):
    # If tmp_path is too long for a socket, the sockets would be in /run, where only root can write.
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("kubus.containerd.paths.FALLBACK_SOCKET_ROOT", Path("run"))
    for node in ("b", "a", "simulated"):
        containerd_paths(tmp_path, node).base_dir.mkdir(parents=True)
    listening = []
    for node in ("b", "a"):
        places = containerd_paths(tmp_path, node)
        places.socket_dir.mkdir(parents=True, exist_ok=True)
        listening.append(socket.socket(socket.AF_UNIX))
        listening[-1].bind(str(places.socket))
    try:
        assert [places.node for places in find_containerd_nodes(tmp_path)] == ["a", "b"]
    finally:
        for server in listening:
            server.close()


def test_importing_a_missing_file_fails(tmp_path):
    with pytest.raises(ImageCommandError, match="not a file"):
        asyncio.run(import_archive(tmp_path, tmp_path / "x.tar"))


@pytest.mark.processes
def test_archives_are_built_once(tmp_path):
    if find_busybox() is None:
        pytest.skip("there is no static busybox")
    paths = build_builtin_archives(tmp_path)
    assert archive_path(tmp_path, "kubus.local/pause:1") in paths
    before = [path.stat().st_mtime_ns for path in paths]
    assert build_builtin_archives(tmp_path) == paths
    assert [path.stat().st_mtime_ns for path in paths] == before
    assert sorted(tmp_path.iterdir()) == sorted(paths)


def made_of(image_id: str, image: str) -> Container:
    return Container("c1", "s1", "uid", "web", "shop", "main", 0, ContainerState.EXITED, image, image_id, 0)


@pytest.mark.parametrize(
    ("containers", "need"),
    [
        ([], ""),
        ([made_of("sha256:9", "other:1")], ""),
        ([made_of("sha256:1", "web:1")], "web:1 is used by shop/web"),
        ([made_of("web@sha256:5", "web:1"), made_of("sha256:1", "")], "web:1 is used by shop/web"),
    ],
)
def test_images_used_by_containers_are_needed(containers, need):
    assert image_in_use_reason({"web:1": Image("sha256:1", ("web:1",), ("web@sha256:5",), 1)}, containers) == need


def test_the_pause_image_is_needed():
    assert (
        image_in_use_reason({"x": Image("sha256:1", ("kubus.local/pause:1",), (), 1)}, [])
        == "x is pinned because every pod needs it"
    )


@pytest.mark.real
def test_images_are_removed_unless_in_use():
    with running_node() as node:

        async def main() -> None:
            async with node.driver() as driver:
                await driver.ensure_network([POD_CIDR])
                sandbox_id = await driver.run_sandbox(sandbox(node, "p"))
                made = await driver.create_container(sandbox_id, container("p", "c", "true"))
                with pytest.raises(ImageCommandError, match=f"{TOOLBOX} is used by default/p; use --force"):
                    await remove_images(node.data_dir, [TOOLBOX])
                with pytest.raises(ImageCommandError, match="has other:1; see `kubus image list`"):
                    await remove_images(node.data_dir, [TOOLBOX, "other:1"], force=True)
                assert await driver.image_status(TOOLBOX) is not None
                await driver.remove_container(made)
                gone = await remove_images(node.data_dir, [TOOLBOX])
                assert [(row.node, row.name) for row in gone] == [("m1", TOOLBOX)]
                assert await driver.image_status(TOOLBOX) is None
                await driver.remove_sandbox(sandbox_id)

        asyncio.run(main())
