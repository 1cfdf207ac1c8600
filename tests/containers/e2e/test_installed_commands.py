"""Commands that no other test runs from the installed `kubus` script. See `tests.tools.command_coverage`."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

import pytest

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.bus import keys
from kubus.cluster.keys import bus_keys, pki
from tests.conftest import brought_up
from tests.support import installed
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = pytest.mark.processes

# Runs in its own mount namespace, where /etc is an overlay and /run looks like that of a machine with systemd.
WITH_SYSTEMD = """
mount -t tmpfs tmpfs /run
mkdir -p /run/systemd/system /run/upper /run/work
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
mkdir -p /etc/systemd/system
kubus service install --config simulated
cp /run/upper/systemd/system/kubus-*.service unit
kubus service uninstall
ls /run/upper/systemd/system >remaining
"""


def kubus(*words: str, stdin: str = "") -> str:
    command = installed.command(*words)
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, cwd=installed.WORKING_DIRECTORY)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    yield from brought_up(real=False)


def test_version_prints_the_release():
    own, kubernetes, _ = kubus("version").splitlines()
    assert own.startswith("kubus ") and kubernetes == "kubernetes v1.37"
    assert installed.is_editable() or own == f"kubus {metadata.version('kubus')}"
    assert kubus("--version") == kubus("version")
    assert subprocess.check_output([sys.executable, "-m", "kubus", "version"], cwd="/", text=True) == kubus("version")


def test_node_cordon_drain_and_uncordon(cluster: Cluster):
    def nodes_with_pods() -> list[str]:
        return [pod["spec"].get("nodeName") for pod in cluster.get("pods")["items"]]

    def is_cordoned(name: str) -> bool:
        return cluster.get("node", name)["spec"].get("unschedulable", False)

    cluster.kubectl("create", "deployment", "app", "--image=app")
    (node,) = eventually(lambda: all(found := nodes_with_pods()) and found, "the Pod is scheduled")
    cluster.kubus("node", "cordon", node)
    assert is_cordoned(node)
    cluster.kubus("node", "drain", node)
    assert node not in nodes_with_pods()
    cluster.kubus("node", "uncordon", node)
    assert not is_cordoned(node)


def test_encryption_rewrite_keeps_secrets_readable(cluster: Cluster):
    cluster.kubectl("create", "secret", "generic", "kept", "--from-literal=key=value")
    cluster.kubus("encryption", "rewrite")
    assert cluster.get("secret", "kept")["data"] == {"key": "dmFsdWU="}


def test_certs_rotate_token_key_signs_new_tokens_with_a_new_key(cluster: Cluster):
    def token_header() -> str:
        return cluster.kubectl("create", "token", "default").partition(".")[0]

    before = eventually(token_header, "the ServiceAccount exists")
    cluster.kubus("certs", "rotate-token-key")
    assert token_header() != before


def test_bundle_introduce_and_accept(tmp_path: Path):
    config = ClusterConfig({"m1": NodeConfig(["state", "apiserver"]), "w1": NodeConfig(["kubelet"])})
    here, there = tmp_path / "here", tmp_path / "there"
    for data_dir, actors in ((here, ["kubelet@w1"]), (there, ["state@m1", "apiserver@m1"])):
        pki.ensure_pki(data_dir, config)
        bus_keys.generate_missing_keys(bus_keys.key_directory(data_dir), actors)
    introduction = kubus("bundle", "introduce", "w1", "--data-dir", str(here))
    trusted_before = len(keys.trusted_keys(bus_keys.key_directory(there)))
    kubus("bundle", "accept", "--data-dir", str(there), stdin=introduction)
    trusted = len(keys.trusted_keys(bus_keys.key_directory(there)))
    assert trusted - trusted_before == len(json.loads(introduction)["public"]) > 0


@pytest.mark.real
def test_image_list_prints_the_images(real_cluster: Cluster):
    assert "kubus.local/toolbox:latest" in real_cluster.kubus("image", "list").stdout


@pytest.mark.real
def test_the_service_starts_the_installed_script(tmp_path: Path):
    need_real()
    (tmp_path / "systemctl").write_text(f'#!/bin/sh\necho "$1" >>{tmp_path}/calls\n')
    (tmp_path / "systemctl").chmod(0o755)
    own = {"PATH": f"{tmp_path}{os.pathsep}{installed.search_path()}", "KUBUS_DATA_DIR": str(tmp_path / "data")}
    subprocess.run(["unshare", "--mount", "sh", "-ec", WITH_SYSTEMD], cwd=tmp_path, env=os.environ | own, check=True)
    assert f"ExecStart={installed.bin_directory()}/kubus up " in (tmp_path / "unit").read_text()
    assert (tmp_path / "calls").read_text().split() == ["daemon-reload", "enable", "disable", "daemon-reload"]
    assert (tmp_path / "remaining").read_text() == ""


def test_kubectl_reaches_the_selected_cluster(cluster: Cluster, monkeypatch):
    monkeypatch.setenv("KUBUS_DATA_DIR", str(cluster.data_dir))
    assert kubus("kubectl", "get", "namespace", "default", "-o", "name") == "namespace/default\n"
