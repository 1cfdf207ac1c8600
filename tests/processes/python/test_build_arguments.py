"""The arguments of `Cluster.build`, through `kubus image build` and the builder. Only the node is replaced."""

import asyncio
import contextlib
import json
import tarfile
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

import kubus
from kubus.cli import root
from kubus.client import async_cluster
from kubus.client.commands import COMMAND_LINE
from kubus.cluster.client import connection
from kubus.images import build_command

STAGES = "FROM scratch AS first\nARG A=default\nLABEL stage=first a=$A\nFROM first\nLABEL stage=last\n"


@pytest.fixture
def node(monkeypatch):
    """Has the secrets of each RUN instruction that was executed, and the config of each imported image."""
    node = SimpleNamespace(secrets=[], images=[])

    def run(host, command, layers, show):
        node.secrets.append(host._secrets)
        tarfile.open(host._scratch_dir / "changes.tar", "w").close()
        return host._scratch_dir / "changes.tar", []

    async def store_image(nodes, image):
        node.images.append(json.loads(image.documents[image.blobs.config.path])["config"])

    monkeypatch.setattr(build_command.LocalBuildHost, "run", run)
    monkeypatch.setattr(build_command.BuildNodes, "store_image", store_image)
    return node


@pytest.fixture
def cluster(monkeypatch, tmp_path):
    async def run_command(words, environment, stdin, timeout_s):
        result = await asyncio.to_thread(CliRunner().invoke, root.kubus, words[len(COMMAND_LINE) :], env=environment)
        assert result.exit_code == 0, (result.output, result.exception)

    monkeypatch.setattr(async_cluster, "run_command", run_command)
    monkeypatch.setattr(kubus.AsyncCluster, "real", True)
    monkeypatch.setattr(connection, "open_run_dir", contextlib.nullcontext)
    monkeypatch.setattr("signal.signal", lambda number, handler: None)
    monkeypatch.chdir(tmp_path)
    Path("app").mkdir()
    with kubus.connect(tmp_path) as connected:
        yield connected


@pytest.mark.parametrize(
    ("options", "labels"),
    [
        ({}, {"stage": "last", "a": "default"}),
        ({"target": "first"}, {"stage": "first", "a": "default"}),
        ({"arguments": {"A": "b=c"}}, {"stage": "last", "a": "b=c"}),
        ({"arguments": {"A": ""}}, {"stage": "last", "a": ""}),
        ({"dockerfile": "other"}, {"stage": "other"}),
    ],
)
def test_the_arguments_decide_what_is_built(cluster, node, options, labels):
    Path("app/Dockerfile").write_text(STAGES)
    Path("other").write_text("FROM scratch\nLABEL stage=other\n")
    cluster.build("app", "app:1", **options)
    assert [image["Labels"] for image in node.images] == [labels]


def test_a_command_gets_its_secret_and_runs_again_only_without_the_cache(cluster, node):
    Path("app/Dockerfile").write_text(
        'FROM scratch\nCOPY Dockerfile /make\nRUN --mount=type=secret,id=token ["/make"]\n'
    )
    for content, cache in (("first", True), ("cached", True), ("uncached", False)):
        Path("a,b").write_text(content)
        cluster.build("app", "app:1", secrets={"token": "a,b"}, cache=cache)
    assert node.secrets == [{"token": b"first"}, {"token": b"uncached"}]
