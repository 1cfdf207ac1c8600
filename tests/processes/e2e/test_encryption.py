"""Encryption at rest with three control-plane nodes, including key rotation under load."""

import base64
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kubus.api.shared_keys import encryption_keys
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

CONFIG = """
name: three
apiserver: {port: 0}
balancer: {port: 0}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager, balancer]}
  m2: {roles: [state, apiserver]}
  m3: {roles: [state, apiserver]}
"""
WORD = "correcthorsebatterystaple"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    cluster = Cluster(real=False, config=CONFIG)
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def stored(cluster: Cluster) -> bytes:
    return b"".join(path.read_bytes().rstrip(b"\0") for path in cluster.data_dir.glob("actors/state@*/*"))


def names(cluster: Cluster, context: str) -> set[str]:
    words = ("get", "secrets", "-o", "jsonpath={.items[*].metadata.name}", "--context", context)
    return set(cluster.kubectl(*words).split())


def test_enable_erases_plaintext_from_all_members_and_from_new_snapshots(cluster: Cluster, tmp_path: Path):
    values = {name: f"the-{name}-password" for name in ("current", "replaced", "deleted")}

    def found_in(content: bytes) -> set[str]:
        return {name for name, value in values.items() if base64.b64encode(value.encode()) in content}

    def snapshot() -> bytes:
        cluster.kubus("snapshot", "save", str(tmp_path / "snapshot"))
        return (tmp_path / "snapshot").read_bytes()

    def secret(*words: str) -> str:
        return cluster.kubectl("--namespace", "kube-public", *words)

    cluster.kubus("encryption", "disable")
    secret("create", "secret", "generic", "kept", f"--from-literal=word={values['replaced']}")
    secret("patch", "secret", "kept", "--patch", f"stringData: {{word: {values['current']}}}")
    secret("create", "secret", "generic", "deleted", f"--from-literal=word={values['deleted']}")
    secret("delete", "secret", "deleted")
    assert found_in(stored(cluster)) == found_in(snapshot()) == set(values)
    cluster.kubus("encryption", "enable")
    assert found_in(stored(cluster)) == found_in(snapshot()) == set()
    assert found_in(secret("get", "secret", "kept", "-o", "json").encode()) == {"current"}


def test_keys_are_rotated_concurrently_while_clients_write(cluster: Cluster):
    made: set[str] = set()
    stopping = threading.Event()

    def write() -> None:
        while not stopping.is_set():
            name = f"s{len(made)}"
            cluster.kubectl("create", "secret", "generic", name, f"--from-literal=word={WORD}")
            made.add(name)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(2):
            before = len(made)
            with ThreadPoolExecutor() as pool:
                list(pool.map(lambda _: cluster.kubus("encryption", "rotate"), range(2)))
            eventually(lambda before=before: len(made) > before, "writes go on")
    finally:
        stopping.set()
        writer.join()
    for node in ("m1", "m2", "m3"):
        assert names(cluster, f"three-{node}") == made
    content = stored(cluster)
    assert b"k8s:enc:aesgcm:v1:" in content
    assert WORD.encode() not in content
    assert b"Y29ycmVjdGhvcnNlYmF0dGVyeXN0YXBsZQ" not in content, "the same in base64"
    assert len(encryption_keys((cluster.data_dir / "pki" / "encryption.yaml").read_text())) == 2
    output = cluster.kubus("encryption", "status").stdout
    assert output.count("written as k8s:enc:aesgcm:v1:") == 3
    assert "cannot be decrypted" not in output
    cluster.kubus("kill", "apiserver@m2", "--signal", "KILL")
    cluster.kubus("encryption", "disable", status=None)  # all have to take part, so it may be refused now
    cluster.kubus("encryption", "enable", status=None)
    assert names(cluster, "three") == made
