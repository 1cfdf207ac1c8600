"""kubectl's streaming commands on real containerd: exec, attach, cp, port-forward, proxy and debug."""

import contextlib
import hashlib
import json
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.containers.e2e.streams import TOOLBOX, Terminal, background
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.speed import check_in_benchmark

pytestmark = [pytest.mark.real, pytest.mark.timeout(240)]

LEAVING_CLIENT = str(Path(__file__).with_name("leaving_client.py"))
SPACE = ("-n", "streams")
BIG_BYTES = 100_000_000
LINES = 1_000_000
GROWTH_BYTES = 40 * 1024 * 1024  # that a slow client may cost: some windows and buffers, not what was printed

MANIFEST = f"""
apiVersion: v1
kind: Namespace
metadata: {{name: streams}}
---
apiVersion: v1
kind: Pod
metadata: {{name: talk, namespace: streams, labels: {{app: talk}}}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: {TOOLBOX}
    command: [/bin/sh, -c, "mkdir -p /www/cgi-bin; cd /www; echo hello > index.html; head -c 3000000 /dev/urandom > big;
      printf '#!/bin/sh\\\\necho; cat' > cgi-bin/echo; chmod +x cgi-bin/echo; exec httpd -f -p 8080 -h /www"]
    ports: [{{name: web, containerPort: 8080}}]
  - name: once
    image: {TOOLBOX}
    stdin: true
    stdinOnce: true
    command: [/bin/sh, -c, "while read line; do echo got $line; done; echo end; exec sleep 100000"]
---
apiVersion: v1
kind: Service
metadata: {{name: talk, namespace: streams}}
spec:
  selector: {{app: talk}}
  ports: [{{name: http, port: 80, targetPort: web}}]
"""


@pytest.fixture(scope="module")
def talk(real_cluster: Cluster) -> Iterator[Cluster]:
    """A cluster with a running Pod. After the test, no executed command may remain on the node."""
    real_cluster.run("kubectl", "create", "namespace", "streams", status=None)
    eventually(lambda: real_cluster.get(*SPACE, "serviceaccount", "default"), "the namespace is ready")
    real_cluster.apply(MANIFEST)
    real_cluster.kubectl(*SPACE, "wait", "--for=condition=Ready", "pod/talk", "--timeout=60s", limit_s=70)
    yield real_cluster
    try:
        commands = (real_cluster.data_dir / "nodes").glob
        eventually(lambda: not list(commands("*/containerd/commands/*")), "no command is left")
    finally:
        real_cluster.kubectl("delete", "namespace", "streams", "--wait=true", limit_s=90)


def in_talk(*command: str) -> list[str]:
    return [*SPACE, "exec", "talk", "-c", "main", "--", *command]


def processes(marker: str) -> list[Path]:
    """Return the processes, other than kubectl, that have the marker in their command line."""
    found = []
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            words = (path / "cmdline").read_bytes().split(b"\0")
            if marker.encode() in words and not any(b"kubectl" in word for word in words):
                found.append(path)
    return found


def resident_bytes(cluster: Cluster) -> int:
    """Return the resident memory of the API server and the kubelet together."""
    total = 0
    for actor in cluster.status()["actors"]:
        if actor["role"] in ("apiserver", "kubelet"):
            text = Path(f"/proc/{actor['pid']}/status").read_text()
            total += int(re.search(r"VmRSS:\s+(\d+) kB", text).group(1)) * 1024
    return total


# -- exec


def test_output_errors_and_exit_codes(talk):
    done = talk.run("kubectl", *in_talk("sh", "-c", "echo out; echo err >&2; exit 3"), status=3)
    assert (done.stdout, done.stderr.splitlines()[0]) == ("out\n", "err")
    for code in (0, 1, 42, 255):
        talk.run("kubectl", *in_talk("sh", "-c", f"exit {code}"), status=code)
    refused = talk.run("kubectl", *in_talk("/no/such/command"), status=1)
    assert "no such file" in refused.stderr or "not found" in refused.stderr


def test_exec_reports_a_command_killed_by_a_signal(talk):
    talk.run("kubectl", *in_talk("sh", "-c", "kill -9 $$"), status=137)


def test_exec_forwards_stdin_and_eof(talk):
    text = "".join(f"line {number}\n" for number in range(50_000))
    done = talk.run("kubectl", *SPACE, "exec", "-i", "talk", "-c", "main", "--", "sha256sum", stdin=text)
    assert done.stdout.split()[0] == hashlib.sha256(text.encode()).hexdigest()


def test_spdy_clients_are_supported(talk):
    text = "x" * 200_000
    command = ["env", "KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false", "kubectl", *SPACE, "exec", "-i", "talk", "-c", "main"]
    done = talk.run(*command, "--", "sh", "-c", "wc -c; echo err >&2; exit 7", stdin=text, status=7)
    assert done.stdout.split() == ["200000"]
    assert done.stderr.splitlines()[0] == "err"


def test_refusals_name_the_reason(talk):
    for words, expected in (
        (["exec", "gone", "--", "true"], 'pods "gone" not found'),
        (["exec", "talk", "-c", "nope", "--", "true"], "container nope is not valid for pod talk"),
    ):
        assert expected in talk.run("kubectl", *SPACE, *words, status=1).stderr


def test_exec_of_true_succeeds(talk):
    script = """
import kubernetes, time
from kubernetes.stream import stream
kubernetes.config.load_kube_config()
api = kubernetes.client.CoreV1Api()
times = []
for _ in range(12):
    begun = time.monotonic()
    output = stream(api.connect_get_namespaced_pod_exec, "talk", "streams", container="main", command=["true"],
                    stderr=True, stdin=False, stdout=True, tty=False)
    assert output == "", output
    times.append(time.monotonic() - begun)
print(*sorted(times))
"""
    times = [float(text) for text in talk.run("python3", "-c", script).stdout.split()]
    print(f"exec of true, connection and TLS included: best {1000 * times[0]:.0f} ms, median {1000 * times[6]:.0f} ms")
    check_in_benchmark(times[0], 0.1, "seconds for an exec")


def test_large_output_is_complete_and_in_order(talk):
    begun = time.monotonic()
    done = talk.run("kubectl", *in_talk("seq", "1", str(LINES)))
    took_s = time.monotonic() - begun
    assert done.stdout == "".join(f"{number}\n" for number in range(1, LINES + 1))
    print(f"{LINES} lines in {took_s:.2f} s: {LINES / took_s / 1000:.0f} lines per ms, kubectl included")


def test_slow_client_causes_backpressure_without_memory_growth(talk):
    before = resident_bytes(talk)
    with background(talk, "kubectl", *in_talk("yes", "slow-client"), stdout=subprocess.PIPE) as client:
        for _ in range(20):
            assert client.stdout.read(100_000)
            time.sleep(0.05)
        growth = resident_bytes(talk) - before
        print(f"a slow client costs {growth / 1e6:.0f} MB")
        assert growth < GROWTH_BYTES
        os.kill(client.pid, signal.SIGKILL)
        eventually(lambda: not processes("slow-client"), "a command that talks for ever ends with its client", 15)


@pytest.mark.parametrize("environment", ["A=b", "KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false"], ids=["websocket", "spdy"])
def test_command_continues_after_its_client_disconnects(talk, environment):
    script = "echo ready; until test -e /tmp/go-on; do sleep 0.1; done; seq 1 50000; echo done > /tmp/went-on"
    talk.kubectl(*in_talk("rm", "-f", "/tmp/go-on", "/tmp/went-on"))
    command = ("env", environment, "kubectl", *in_talk("sh", "-c", script, "86419"))
    with background(talk, *command, stdout=subprocess.PIPE) as client:
        assert client.stdout.readline() == b"ready\n"  # the command starts before the client has opened its streams
        client.kill()
        client.wait()
        assert processes("86419")
        talk.kubectl(*in_talk("touch", "/tmp/go-on"))
        eventually(lambda: talk.kubectl(*in_talk("cat", "/tmp/went-on")) == "done\n", "the command has ended by itself")
        eventually(lambda: not processes("86419"), "it is gone")


@pytest.mark.parametrize("protocol", ["v4.channel.k8s.io", "v5.channel.k8s.io"])
@pytest.mark.parametrize("farewell", ["closes", "breaks-off"])
def test_upload_completes_after_the_client_disconnects(talk, protocol, farewell):
    talk.kubectl(*in_talk("rm", "-rf", "/tmp/copied"))
    digest = talk.run("python3", LEAVING_CLIENT, protocol, farewell).stdout.strip()
    checksum = lambda: talk.kubectl(*in_talk("sh", "-c", "cd /tmp/copied; cat $(seq 0 499) | sha256sum"))  # noqa: E731
    eventually(lambda: checksum().split()[0] == digest, "all files are there")


def test_terminal_supports_resizing_and_ctrl_c(talk):
    terminal = Terminal(
        talk, "kubectl", *SPACE, "exec", "-it", "talk", "-c", "main", "--", "sh", rows=37, columns=101
    )  # fmt: skip
    terminal.until(b"# ")
    eventually(lambda: terminal.has_size("37 101"), "the size arrives")
    terminal.resize(40, 111)
    os.killpg(terminal.process.pid, signal.SIGWINCH)
    eventually(lambda: terminal.has_size("40 111"), "the new size arrives")
    terminal.type(b"sleep 86423\n")
    eventually(lambda: processes("86423"), "the sleep runs")
    terminal.type(b"\x03")
    terminal.type(b"echo aft''er; exit 5\n")
    terminal.until(b"after\r\n")
    assert terminal.close() == 5
    assert not processes("86423")


# -- attach, run, debug


def test_attach_forwards_input_and_output(talk):
    with background(
        talk,
        "kubectl",
        *SPACE,
        "attach",
        "-i",
        "-q",
        "talk",
        "-c",
        "once",
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as client:
        client.stdin.write(b"one\n")
        client.stdin.flush()
        assert client.stdout.readline() == b"got one\n"
        client.stdin.write(b"two\n")
        client.stdin.close()
        assert client.stdout.readline() == b"got two\n"
        assert client.stdout.readline() == b"end\n"


def test_run_with_attach_prints_the_output(talk):
    done = talk.run(
        "kubectl", *SPACE, "run", "-i", "--rm", "-q", "answer", f"--image={TOOLBOX}", "--restart=Never", "--",
        "sh", "-c", "read x; echo you said $x", stdin="hello\n", limit_s=60,
    )  # fmt: skip
    assert "you said hello" in done.stdout


def test_debug_container_sees_the_processes_of_its_target(talk):
    talk.kubectl(
        *SPACE, "debug", "-q", "talk", f"--image={TOOLBOX}", "--target=main", "-c", "aimed", "--",
        "sh", "-c", "tr '\\0' ' ' < /proc/1/cmdline; echo; exec sleep 100000",
    )  # fmt: skip
    eventually(lambda: "httpd -f" in talk.kubectl(*SPACE, "logs", "talk", "-c", "aimed"), "it sees main's process")


def test_debugging_a_pod_with_another_container(talk):
    terminal = Terminal(
        talk, "kubectl", *SPACE, "debug", "-it", "-q", "talk", f"--image={TOOLBOX}", "--", "sh", "-c",
        "read x; wget -T 5 -qO- http://127.0.0.1:8080/; echo said $x; sleep 1", rows=24, columns=80,
    )  # fmt: skip
    eventually(
        lambda: [
            status
            for status in talk.get(*SPACE, "pod", "talk")["status"].get("ephemeralContainerStatuses", ())
            if status["name"] != "aimed" and "running" in status["state"]
        ],
        "the ephemeral container runs",
    )
    terminal.type(b"word\n")
    terminal.until(b"said word\r\n")
    assert b"hello" in terminal.text
    terminal.close()


# -- cp


def test_copying_a_large_file_there_and_back(talk, tmp_path):
    source, back = tmp_path / "big", tmp_path / "back"
    source.write_bytes(os.urandom(BIG_BYTES))
    digest = hashlib.sha256(source.read_bytes()).hexdigest()
    begun = time.monotonic()
    talk.kubectl(*SPACE, "cp", str(source), "talk:/tmp/big", "-c", "main")
    there_s = time.monotonic() - begun
    assert talk.kubectl(*in_talk("sha256sum", "/tmp/big")).split()[0] == digest
    begun = time.monotonic()
    talk.kubectl(*SPACE, "cp", "talk:/tmp/big", str(back), "-c", "main")
    back_s = time.monotonic() - begun
    assert hashlib.sha256(back.read_bytes()).hexdigest() == digest
    talk.kubectl(*in_talk("rm", "/tmp/big"))
    print(f"kubectl cp of 100 MB: {BIG_BYTES / there_s / 1e6:.0f} MB/s there, {BIG_BYTES / back_s / 1e6:.0f} MB/s back")


# -- port-forward and proxy


@contextlib.contextmanager
def forwarding(cluster: Cluster, target: str, ports: str, environment: str = "A=b") -> Iterator[str]:
    """Run `kubectl port-forward`, and yield the local address."""
    command = ["env", environment, "kubectl", *SPACE, "port-forward", target, ports]
    with background(cluster, *command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as client:
        found = re.search(rb"127\.0\.0\.1:(\d+)", client.stdout.readline())
        assert found is not None
        yield f"127.0.0.1:{found.group(1).decode()}"


@pytest.mark.parametrize("environment", ["A=b", "KUBECTL_PORT_FORWARD_WEBSOCKETS=false"], ids=["tunnel", "spdy"])
def test_many_connections_at_a_time_through_one_port_forward(talk, environment):
    expected = talk.kubectl(*in_talk("sha256sum", "/www/big")).split()[0]
    with forwarding(talk, "pod/talk", ":8080", environment) as address:

        def fetch(_: int) -> str:
            return talk.run("sh", "-c", f"curl -s --max-time 60 http://{address}/big | sha256sum").stdout.split()[0]

        begun = time.monotonic()
        with ThreadPoolExecutor(20) as pool:
            assert set(pool.map(fetch, range(60))) == {expected}
        print(f"60 times 3 MB in {time.monotonic() - begun:.1f} s")


def test_port_forward_to_a_service_and_to_a_closed_port(talk):
    with forwarding(talk, "service/talk", ":80") as address:
        assert talk.run("curl", "-s", f"http://{address}/index.html").stdout == "hello\n"
    with forwarding(talk, "pod/talk", ":9999") as address:
        refused = talk.run("curl", "-s", f"http://{address}/", status=None)
        assert refused.returncode in (52, 56), "kubectl hangs up, and may have read the question before"


@pytest.mark.parametrize(
    "target", ["pods/talk", "pods/talk:8080", "pods/http:talk:web", "services/talk:80", "services/talk:http"]
)
def test_the_proxies_reach_the_server(talk, target):
    path = f"/api/v1/namespaces/streams/{target}/proxy/index.html"
    eventually(lambda: talk.kubectl("get", "--raw", path) == "hello\n", f"{path} answers", 15)


def test_a_body_goes_through_the_proxy_and_comes_back(talk, tmp_path):
    body = tmp_path / "body"
    body.write_text("some text " * 1000)
    path = "/api/v1/namespaces/streams/pods/talk:8080/proxy/cgi-bin/echo"
    assert talk.kubectl("create", "--raw", path, "-f", str(body)) == body.read_text()


def test_node_proxy_reaches_the_kubelet(talk):
    assert talk.kubectl("get", "--raw", "/api/v1/nodes/w1/proxy/healthz") == "ok"
    pods = json.loads(talk.kubectl("get", "--raw", "/api/v1/nodes/w1/proxy/pods"))
    assert "talk" in {pod["metadata"]["name"] for pod in pods["items"]}
    checkpoint = "/api/v1/nodes/w1/proxy/checkpoint/streams/talk/http"
    refused = talk.run("kubectl", "create", "--raw", checkpoint, "-f", "-", status=1).stderr
    assert "container runtime does not support checkpoints" in refused


def test_kubectl_proxy(talk):
    with background(talk, "kubectl", "proxy", "--port=0", stdout=subprocess.PIPE) as client:
        address = re.search(rb"127\.0\.0\.1:\d+", client.stdout.readline()).group(0).decode()
        url = f"http://{address}/api/v1/namespaces/streams/services/talk:80/proxy/index.html"
        assert talk.run("curl", "-s", url).stdout == "hello\n"


# -- logs


def test_following_a_log_until_the_pod_ends(talk):
    talk.kubectl(
        *SPACE, "run", "count", f"--image={TOOLBOX}", "--restart=Never", "--", "sh", "-c",
        "for i in $(seq 1 200); do echo $i; done; sleep 1; echo last",
    )  # fmt: skip
    eventually(lambda: talk.get(*SPACE, "pod", "count")["status"]["phase"] != "Pending", "it runs")
    output = talk.kubectl(*SPACE, "logs", "-f", "count", limit_s=30)
    assert output.split() == [*map(str, range(1, 201)), "last"]
