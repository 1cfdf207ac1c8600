"""The examples of docs/guides/develop.md and images.md, and the behavior that only a real containerd can confirm."""

import os
import shutil
from functools import partial

import pytest

from kubus.node.images.archive import ImageDescription, LayerEntry
from kubus.node.images.archive import build_image_archive as build_archive
from kubus.node.images.tar_reader import zstd
from tests.actors.kubelet.containerd.built import folder_of, image_with_layer, tar_with
from tests.support.cluster import Cluster
from tests.support.pages import examples, session
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.long, pytest.mark.real]

OVER_ZSTD = """
FROM packed:1
COPY --from=kubus.local/toolbox /bin /bin
COPY source alias /
RUN --mount=type=secret,id=word,target=/out/word --mount=type=cache,id={cache},target=/out \\
    if [ ! -e /out/program ] || [ /source -nt /out/program ]; then cp /source /out/program; fi; \\
    echo "result: $(cat /packed /out/program /out/word) $(stat -c %h /source)"
"""


def follow(terminal: Terminal, block: str) -> None:
    """Run a console example. Requests and logs are read repeatedly, because the test types faster than a person."""
    for command, shown in session(block):
        check = partial(terminal.check_output, command, shown)
        if command.startswith(("curl", "kubectl logs")):
            eventually(check, command)
        else:
            check()


def assert_only_a_new_build_restarts_the_deployment(terminal: Terminal, rebuild: str) -> None:
    build, _ = session(rebuild)[0]
    listed = terminal.type(f"{build.removesuffix(' --restart')} 2>&1")
    assert "Pod default/site does not run" in listed and "this build yet: Deployment default/site." in listed
    assert terminal.type("kubectl get deployment site -o jsonpath='{.metadata.generation}'") == "1"
    follow(terminal, rebuild)
    repeated = terminal.type(f"{build} 2>repeated.log")
    assert "Restarted" not in (terminal.folder / "repeated.log").read_text()
    image_id = repeated.split()[1]
    assert image_id in terminal.type("kubectl get pods -l app=site -o jsonpath='{..imageID}'").split()
    assert image_id[:19] in terminal.type("kubus image list | grep site:1")
    assert "imagePullPolicy" in terminal.type("kubus image build site site --build-arg VERSION=latest 2>&1")
    terminal.type("kubus image remove site")


def test_documented_examples_work(real_cluster: Cluster, tmp_path):
    # tests/judges/apps runs the Tiltfile.
    dockerfile, *first_round, rebuild, watch, _helm, _tiltfile = examples("develop.md")
    (move,) = examples("images.md", "Move an image to other machines")
    (reproducible,) = examples("images.md", "Times, digests and the cache")
    site = folder_of(tmp_path / "site", dockerfile)
    terminal = Terminal(real_cluster, tmp_path)
    try:
        for block in first_round:
            follow(terminal, block)
        terminal.type("kubectl run site --image site:1")
        diagnose = "kubus trace pod/site; kubus call kubelet@w1 control.tasks"  # before the cleanup deletes the Pod
        terminal.type(f"kubectl wait --for condition=Ready pod/site || {{ {diagnose}; false; }}")
        assert_only_a_new_build_restarts_the_deployment(terminal, rebuild)
        with terminal.following(watch) as output:
            eventually(lambda: "Watching site" in output(), "the first build has ended", 60)
            (site / "index.html").write_text("saved")
            eventually(partial(terminal.check_output, "curl -s http://localhost:8080", "saved"), "it is served", 60)
        _, imported, listed, removed = (terminal.type(line) for line in move.splitlines())
        assert imported == "docker.io/library/site:2\n" and "site:2" in listed and "site:2" in removed
        digest = terminal.type(reproducible)
        os.utime(site / "index.html", (5, 5))
        assert terminal.type(f"{reproducible} --no-cache") == digest
    finally:
        real_cluster.kubectl("delete", "deployment,service", "site", "--ignore-not-found")
        real_cluster.kubectl("delete", "pod", "-l", "app=site", "--grace-period=1")
        real_cluster.kubectl("delete", "pod", "site", "--ignore-not-found", "--grace-period=1")
        real_cluster.kubus("image", "remove", "site:1", "--force", status=None)


def test_helm_installs_the_built_image(real_cluster: Cluster, tmp_path):
    if shutil.which("helm") is None:
        pytest.skip("helm is not installed")
    dockerfile, build = examples("develop.md", "Build")
    (install,) = examples("develop.md", "Use Helm")
    folder_of(tmp_path / "site", dockerfile)
    terminal = Terminal(real_cluster, tmp_path)
    terminal.type(f"export HOME={tmp_path}")
    try:
        follow(terminal, build)
        follow(terminal, install)
    finally:
        real_cluster.kubectl("delete", "deployment,pod", "-l", "app.kubernetes.io/instance=demo", "--grace-period=1")
        real_cluster.kubus("image", "remove", "site:1", "--force", status=None)


def test_changed_source_is_compiled_again_over_a_zstd_image(real_cluster: Cluster, tmp_path):
    layer = tar_with({"name": "packed", "content": b"zstd "})
    archive = tmp_path / "packed.tar.zst"
    archive.write_bytes(zstd.compress(image_with_layer(zstd.compress(layer), uncompressed=layer, name="packed:1")))
    context = folder_of(tmp_path / "context", OVER_ZSTD.format(cache=tmp_path), source="first ", word="secret")
    (context / "alias").hardlink_to(context / "source")
    build = (
        "image",
        "build",
        str(context),
        "a:1",
        "-o",
        str(tmp_path / "a.tar"),
        "--secret",
        f"id=word,src={context}/word",
    )
    assert real_cluster.kubus("image", "import", str(archive)).stdout == "docker.io/library/packed:1\n"
    try:
        assert "\n    result: zstd first secret 2\n" in real_cluster.kubus(*build).stderr
        (context / "source").write_text("second ")
        later = (context / "source").stat().st_mtime + 2  # the shell compares whole seconds
        os.utime(context / "source", (later, later))
        assert "\n    result: zstd second secret 2\n" in real_cluster.kubus(*build).stderr
    finally:
        real_cluster.kubus("image", "remove", "packed:1")


def test_image_for_another_platform_is_rejected(real_cluster: Cluster, tmp_path):
    (tmp_path / "a.tar").write_bytes(build_archive(ImageDescription("example.com/a:1", "mips", {"a": LayerEntry(b"")})))
    assert "has no image for linux/" in real_cluster.kubus("image", "import", str(tmp_path / "a.tar"), status=1).stderr
