"""`kubus image build` on a real node, with a base image that only the node has."""

import asyncio
import base64
import json
import platform
import subprocess
import sys
import tarfile

import psutil
import pytest

from kubus.containerd.paths import CONTENT_STORE_DIR, containerd_paths
from kubus.images.build_command import build_image
from kubus.images.image_commands import ImageCommandError
from kubus.images.stale_builds import BUILD_NAME_PREFIX
from kubus.node.images.archive import ImageDescription, LayerEntry, build_image_archive
from kubus.node.machine import CGROUP_ROOT
from tests.actors.kubelet.containerd.built import folder_of
from tests.actors.kubelet.containerd.node import Node, running_node
from tests.actors.kubelet.containerd.registry import PASSWORD, USER, registry
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.ports import own_ports
from tests.support.terminal import Terminal

pytestmark = pytest.mark.real

POD = """
apiVersion: v1
kind: Pod
metadata: {name: built}
spec: {restartPolicy: Never, containers: [{name: c, image: "second:1", imagePullPolicy: Never}]}
"""


def test_pod_runs_an_image_built_from_a_directory(real_cluster: Cluster, tmp_path):
    (tmp_path / "Dockerfile").write_text(
        "FROM kubus.local/toolbox\nWORKDIR /app\nCOPY --chmod=755 --chown=nobody:nogroup hello .\nENV WHO=nobody\n"
        "RUN mv hello run && echo $(pwd) $WHO > /to && echo moved\n"
        "RUN --mount=source=hello,target=/in --mount=type=cache,target=/c cmp /in run && ln -s run hello\n"
        "RUN --mount=type=secret,id=word,env=WORD,target=/run/secrets/word test a-$WORD = a-$(cat /run/secrets/word)\n"
        "RUN test ! -e /run/secrets && test -z $WORD\n"
    )
    (tmp_path / "hello").write_text('#!/bin/sh\necho "$* $(cat /to) $(stat -c %U:%a /app/run) $(id -u)"\n')
    (tmp_path / "second").write_text('FROM first:1\nCOPY hello /bin/\nUSER nobody\nENTRYPOINT ["./hello", "to"]\n')
    (tmp_path / "word").write_text("secret")
    handed = ("--secret", f"id=word,src={tmp_path}/word")
    stderr = real_cluster.kubus("image", "build", str(tmp_path), "first:1", "--no-cache", *handed).stderr
    assert "[3] Dockerfile:5: RUN mv hello run" in stderr and "\n    moved\n" in stderr
    assert real_cluster.kubus("image", "build", str(tmp_path), "first:1", *handed).stderr.count(" cached (") == 5
    node = containerd_paths(real_cluster.data_dir, "w1")
    stored = {path.stat().st_ino for path in (node.root / CONTENT_STORE_DIR).glob("blobs/sha256/*")}
    assert stored & {path.stat().st_ino for path in (node.builds_dir / "layers").iterdir()}, "layers are not copied"
    build = ("image", "build", str(tmp_path), "second:1", "--file", str(tmp_path / "second"))
    assert real_cluster.kubus(*build).stdout.startswith("second:1  sha256:")
    real_cluster.kubus(*(word.replace("second:1", "second:alias") for word in build))
    assert real_cluster.kubus("image", "remove", "second:alias").stdout.split()[1:] == [
        "docker.io/library/second:alias"
    ]
    try:
        real_cluster.apply(POD)
        eventually(lambda: real_cluster.get("pod", "built")["status"]["phase"] == "Succeeded", "it has run", 20)
        assert real_cluster.kubectl("logs", "built") == "to /app nobody nobody:755 65534\n"
    finally:
        real_cluster.kubectl("delete", "pod", "built", "--ignore-not-found")
        real_cluster.kubus("image", "remove", "first:1", "second:1")
    stderr = real_cluster.kubus(*build, status=1).stderr
    assert "second:1: no node has first:1, and it can't be pulled: " in stderr


LAYERED = """
FROM kubus.local/toolbox
RUN mkdir -p /d/emptied /d/kept && cd /d && touch gone emptied/old kept/old && echo text >file && ln -s kept link
RUN cd /d && rm -r gone emptied && mkdir emptied && touch emptied/new \
 && ln file hard && chown 7:8 kept && chmod 700 kept
"""


def test_base_image_is_seen_through_its_unpacked_layers_and_watched_builds_go_on(real_cluster: Cluster, tmp_path):
    (tmp_path / "Dockerfile").write_text(LAYERED)
    real_cluster.kubus("image", "build", str(tmp_path), "layered:1")
    folder = folder_of(tmp_path / "app", "FROM layered:1\nCOPY missing /\n")
    terminal = Terminal(real_cluster, tmp_path)
    try:
        with terminal.following("kubus image build app watched:1 --watch 2>&1") as output:
            eventually(lambda: "The build failed. Watching app" in output(), "the first build has failed", 60)
            folder_of(folder, "FROM layered:1\nCOPY --from=layered:1 /d /copy\nCOPY Dockerfile /d/link/\n")
            eventually(lambda: "watched:1  sha256:" in output(), "the edit is built", 60)
        real_cluster.kubus("image", "build", str(folder), "watched:1", "--output", str(tmp_path / "watched.tar"))
    finally:
        real_cluster.kubus("image", "remove", "layered:1", "watched:1")
    with tarfile.open(tmp_path / "watched.tar") as archive:
        layers = json.load(archive.extractfile("manifest.json"))[0]["Layers"][-2:]
        copied, added = ({m.name: m for m in tarfile.TarFile(fileobj=archive.extractfile(each))} for each in layers)
    names = ["", "emptied", "emptied/new", "file", "hard", "kept", "kept/old", "link"]
    assert list(copied) == [f"copy/{name}".rstrip("/") for name in names]
    assert (copied["copy/file"].size, copied["copy/hard"].linkname) == (5, "copy/file")
    assert list(added) == ["d", "d/kept", "d/kept/Dockerfile"]
    assert (added["d/kept"].uid, added["d/kept"].gid, added["d/kept"].mode) == (7, 8, 0o700)


def test_a_file_is_added_from_where_the_node_reaches(real_cluster: Cluster, tmp_path):
    (tmp_path / "served").write_text("it is here")
    port = own_ports()[0]
    serve = [sys.executable, "-u", "-m", "http.server", str(port), "--bind", "127.0.0.1", "--directory", str(tmp_path)]
    (tmp_path / "Dockerfile").write_text(f"FROM scratch\nADD http://127.0.0.1:{port}/served /\n")
    with subprocess.Popen(real_cluster.inside(serve), stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None and server.stdout.readline().startswith("Serving HTTP")
        try:
            real_cluster.kubus("image", "build", str(tmp_path), "added:1", "--output", str(tmp_path / "added.tar"))
        finally:
            server.kill()
    with tarfile.open(tmp_path / "added.tar") as archive:
        (layer,) = json.load(archive.extractfile("manifest.json"))[0]["Layers"]
        assert names_in(archive.extractfile(layer)) == ["served"]


def test_a_build_that_fails_or_is_killed_leaves_nothing(real_cluster: Cluster, tmp_path):
    build = ("image", "build", str(tmp_path), "never:1")
    (tmp_path / "Dockerfile").write_text("FROM kubus.local/toolbox\nRUN echo begun && sleep 54321\n")
    inside = real_cluster.inside(real_cluster.command(*build))
    with subprocess.Popen(inside, stderr=subprocess.PIPE, env=real_cluster.environment(), text=True) as killed:
        assert killed.stderr is not None
        assert "    begun\n" in iter(killed.stderr.readline, "")
        eventually(lambda: runs("54321"), "the shell has started sleep", 20)
        killed.kill()
    eventually(lambda: not runs("54321"), "its container is gone", 20)
    (tmp_path / "Dockerfile").write_text("FROM kubus.local/toolbox\nUSER nobody\nRUN touch /file\n")
    stderr = real_cluster.kubus(*build, status=1).stderr
    reason = (
        'Dockerfile:3: process "/bin/sh -c touch /file" did not complete successfully: exit code: 1\ntouch: /file: '
    )
    assert reason in stderr
    places = containerd_paths(real_cluster.data_dir, "w1")
    leases = ["ctr", "--address", str(places.socket), "--namespace", "k8s.io", "leases", "list", "--quiet"]
    assert BUILD_NAME_PREFIX not in subprocess.run(leases, capture_output=True, text=True, check=True).stdout
    assert not [path for top in (".", "*") for path in CGROUP_ROOT.glob(f"{top}{places.cgroup}/{BUILD_NAME_PREFIX}*")]


def test_an_image_is_built_over_one_of_a_registry(tmp_path, monkeypatch):
    described = ImageDescription("x", platform.machine(), {"hello": LayerEntry(b"world")}, entrypoint=("/hello",))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    with running_node() as node, registry(build_image_archive(described), "library/hello", "1") as address:
        asyncio.run(answers(node))
        (tmp_path / "Dockerfile").write_text(f"FROM {address}/library/hello:1\nCOPY Dockerfile /\n")
        with pytest.raises(ImageCommandError, match="it can't be pulled: .*; use `kubus image import`"):
            build_image(node.data_dir, tmp_path, "mine:1")
        known = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        (tmp_path / "config.json").write_text(json.dumps({"auths": {address: {"auth": known}}}))
        build_image(node.data_dir, tmp_path, "mine:1", output=tmp_path / "mine.tar")
    with tarfile.open(tmp_path / "mine.tar") as archive:
        layers = json.load(archive.extractfile("manifest.json"))[0]["Layers"]
        found = [names_in(archive.extractfile(layer)) for layer in layers]
    assert found == [["hello"], ["Dockerfile"]]


def names_in(layer) -> list[str]:
    with tarfile.open(fileobj=layer) as files:
        return files.getnames()


async def answers(node: Node) -> None:
    async with node.driver():
        pass


def runs(word: str) -> bool:
    return any(word in (process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"]))
