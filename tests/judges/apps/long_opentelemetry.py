"""An OpenTelemetry Collector receives a client's span and the trace of the rollout that the client has started.

otel-tui is a distribution of the Collector whose only exporter is a terminal interface, so the test reads its screen.
"""

import itertools
import json
import os
import pty
import re
import select
import subprocess
import sys
import termios
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = pytest.mark.long

# Creates a Deployment within a span of the OpenTelemetry SDK, and prints the IDs of that span.
CLIENT = """
import kubernetes
from opentelemetry import propagate
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider, export

provider = TracerProvider()
provider.add_span_processor(export.SimpleSpanProcessor(OTLPSpanExporter("http://127.0.0.1:4318/v1/traces")))
client = kubernetes.config.new_client_from_config()
container = {"name": "web", "image": "kubus.local/toolbox", "command": ["sleep", "1000"]}
template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}}
body = {"metadata": {"name": "web"}, "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}}
with provider.get_tracer("client").start_as_current_span("release") as span:
    propagate.inject(client.default_headers)
    kubernetes.client.AppsV1Api(client).create_namespaced_deployment("default", body)
print(f"{span.context.trace_id:032x} {span.context.span_id:016x}")
"""
SCREEN_LINES = 200  # enough for all spans of the rollout


class Screen:
    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self._widths = itertools.cycle((400, 401))

    def wait_for(self, *texts: str) -> None:
        """Wait until the screen shows all texts. Spaces are ignored, because the program skips them when it draws."""

        def check() -> bool:
            termios.tcsetwinsize(self.descriptor, (SCREEN_LINES, next(self._widths)))  # makes it draw everything again
            output = b""
            while select.select([self.descriptor], [], [], 0.5)[0]:
                output += os.read(self.descriptor, 65536)
            shown = re.sub(r"\x1b\[[0-?]*[ -/]*[@-~]|\x1b\(B|\s", "", output.decode(errors="replace"))
            missing = [text for text in texts if text.replace(" ", "") not in shown]
            assert not missing, f"{missing} are not in {re.sub('[│║─═]+', ' ', shown)}"
            return True

        eventually(check, "the collector's screen")


@pytest.fixture
def screen(cluster: Cluster, prefix: Path) -> Iterator[Screen]:
    """The screen of a collector that listens on the loopback interface of the cluster's network namespace."""
    ours, theirs = pty.openpty()
    command = ["setsid", "--ctty", str(prefix / "bin" / "otel-tui"), "--host=127.0.0.1", "--disable-internal-metrics"]
    environment = os.environ | {"TERM": "xterm"}
    with subprocess.Popen(
        cluster.inside(command), stdin=theirs, stdout=theirs, stderr=theirs, env=environment
    ) as process:
        try:
            Screen(ours).wait_for("Traces")
            eventually(lambda: ":4318" in cluster.run("ss", "-ltn").stdout, "the collector's port")
            yield Screen(ours)
        finally:
            process.kill()
            os.close(ours)
            os.close(theirs)


def test_collector_joins_the_span_of_a_client_and_the_trace_of_its_rollout(cluster: Cluster, screen: Screen, tmp_path):
    send_one, send_all = examples("debugging.md", "Exporting to OpenTelemetry")
    terminal = Terminal(cluster, tmp_path)
    cluster.kubus("trace", "--on")
    try:
        trace_id, client_span_id = cluster.run(sys.executable, "-c", CLIENT).stdout.split()
        cluster.kubectl("rollout", "status", "deployment/web")
        spans = json.loads(cluster.kubus("trace", "deployment/web", "-o", "json").stdout)["spans"]
        assert trace_id in terminal.type(send_one)
        screen.wait_for(trace_id, "apiserver", "state", "controller-manager", "scheduler", "kubelet")

        os.write(screen.descriptor, b"\r")  # opens the tree of the first trace, whose root is the client's span
        screen.wait_for("release", "create deployments.apps", "RunPodSandbox", *{span["name"] for span in spans})
        os.write(screen.descriptor, b"j")  # selects the first child
        screen.wait_for(f"span id: {spans[0]['id']}", f"parent span id: {client_span_id}")

        os.write(screen.descriptor, b"\x1b")  # returns to the list
        with terminal.following(send_all) as output:
            eventually(lambda: "Sending" in output(), "the start of the export")
            cluster.kubectl("create", "configmap", "followed")
            screen.wait_for("create configmaps")
    finally:
        cluster.kubus("trace", "--off")
        cluster.kubectl("delete", "deployment/web", "configmap/followed", "--ignore-not-found")
