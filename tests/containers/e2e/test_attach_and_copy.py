"""kubectl attach with terminal resizing and disconnection, and kubectl cp with unusual file names."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers.e2e.streams import TOOLBOX, Terminal, background
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(240)]

SPACE = ("-n", "attach")
ODD_NAMES = ("a b", "-dash", "übung", "quote'\"", "star*", "semi;colon", "dollar$HOME", ".hidden")


def container(name: str, *command: str, **more: bool) -> dict:
    return {"name": name, "image": TOOLBOX, "stdin": True, "command": list(command), **more}


@pytest.fixture(scope="module")
def cluster(real_cluster: Cluster) -> Iterator[Cluster]:
    real_cluster.kubectl("create", "namespace", "attach")
    containers = [
        container("shell", "sh", tty=True),
        container("listener", "sh", "-c", "while read line; do echo got $line; done; sleep 100000"),
    ]
    spec = {"containers": containers, "terminationGracePeriodSeconds": 1}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "talk"}, "spec": spec}
    eventually(lambda: real_cluster.kubectl(*SPACE, "create", "-f", "-", stdin=json.dumps(pod)), "the pod is made")
    real_cluster.kubectl(*SPACE, "wait", "--for=condition=Ready", "pod/talk", "--timeout=60s", limit_s=70)
    yield real_cluster
    real_cluster.kubectl("delete", "namespace", "attach", limit_s=90)


@pytest.mark.parametrize("environment", ["A=b", "KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false"], ids=["websocket", "spdy"])
def test_container_terminal_follows_the_client_size(cluster: Cluster, environment: str):
    command = ("env", environment, "kubectl", *SPACE, "attach", "-it", "talk", "-c", "shell")
    terminal = Terminal(cluster, *command, rows=31, columns=97)
    terminal.until(b"enter")  # kubectl's hint, before it attaches
    eventually(lambda: terminal.has_size("31 97"), "the size arrives")
    terminal.resize(42, 113)
    os.killpg(terminal.process.pid, signal.SIGWINCH)
    eventually(lambda: terminal.has_size("42 113"), "the new size arrives")
    terminal.process.kill()
    terminal.close()
    status = cluster.get(*SPACE, "pod", "talk")["status"]["containerStatuses"]
    assert {one["name"]: one["restartCount"] for one in status} == {"shell": 0, "listener": 0}


def test_container_receives_input_from_a_client_that_disconnects(cluster: Cluster):
    for word in ("one", "two"):
        command = ("kubectl", *SPACE, "attach", "-i", "-q", "talk", "-c", "listener")
        with background(cluster, *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
            client.stdin.write(word.encode() + b"\n")
            client.stdin.flush()
            assert client.stdout.readline() == f"got {word}\n".encode()
            client.stdin.write(word.encode() + b" again\n")
            client.stdin.close()
            client.wait(15)
        echoed = f"got {word} again\n"
        logs = (*SPACE, "logs", "talk", "-c", "listener")
        eventually(lambda echoed=echoed, logs=logs: echoed in cluster.kubectl(*logs), "the input is echoed")


def test_files_with_unusual_names_are_copied_in_both_directions(cluster: Cluster, tmp_path: Path):
    source = tmp_path / "some files"
    (source / "a folder").mkdir(parents=True)
    for name in ODD_NAMES:
        (source / "a folder" / name).write_text(name * 100)
    (source / "big one").write_bytes(os.urandom(50_000_000))
    cluster.kubectl(*SPACE, "cp", str(source), "talk:/tmp/there and back", "-c", "shell")
    cluster.kubectl(*SPACE, "cp", "talk:/tmp/there and back", str(tmp_path / "back"), "-c", "shell")
    for path in source.rglob("*"):
        if path.is_file():
            assert (tmp_path / "back" / path.relative_to(source)).read_bytes() == path.read_bytes()
