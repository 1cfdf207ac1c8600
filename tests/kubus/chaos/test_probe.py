"""Tests of which probe targets are allowed and what counts as success."""

import asyncio
import http.server
import threading

import pytest

from kubus.chaos.probe import InvalidProbeError, create_probe, run_probe_loop
from kubus.runtime.supervisor.process import start_time
from tests.cluster import eventually

CLUSTER = ["10.96.0.0/16"]


@pytest.mark.parametrize(
    ("probe", "said"),
    [
        ("http://app.example/", "must be an IP address or localhost"),
        ("http://:80/", "must be an IP address or localhost"),
        ("http://127.0.0.1:port/", "must be an IP address or localhost"),
        ("https://192.0.2.7/", "neither on this machine nor in the cluster"),
        ("http://10.97.0.1/", "neither on this machine nor in the cluster"),
    ],
)
def test_external_address_is_rejected_before_any_request(probe, said):
    with pytest.raises(InvalidProbeError, match=said):
        create_probe(probe, CLUSTER, {})


def test_cluster_and_loopback_addresses_are_allowed():
    for probe in ("http://10.96.3.4:8080/healthz?full=1", "https://localhost/", "http://[::1]:1/"):
        assert create_probe(probe, CLUSTER, {})


class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(int(self.path.strip("/")))
        self.end_headers()

    def log_message(self, *_):
        pass


def test_url_probe_succeeds_by_http_status():
    with http.server.HTTPServer(("127.0.0.1", 0), Answer) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        base = f"http://localhost:{server.server_port}"
        answers = {status: asyncio.run(create_probe(f"{base}/{status}", [], {})()) for status in (200, 204, 404, 503)}
        server.shutdown()
    assert answers == {200: True, 204: True, 404: False, 503: False}
    assert not asyncio.run(create_probe(base, [], {})())  # nobody is there any more


def test_command_probe_succeeds_by_exit_status_and_is_killed_on_cancel(tmp_path):
    assert asyncio.run(create_probe("exit 0", [], {})())
    assert not asyncio.run(create_probe("exit 3", [], {})())
    assert asyncio.run(create_probe('[ "$KUBECONFIG" = ours ] && [ -n "$PATH" ]', [], {"KUBECONFIG": "ours"})())

    async def give_up() -> None:
        begun = tmp_path / "begun"
        asked = asyncio.create_task(create_probe(f"sleep 1000 & echo $! > {begun}; wait", [], {})())
        while not (begun.exists() and begun.read_text().endswith("\n")):
            await asyncio.sleep(0.01)
        asked.cancel()
        await asyncio.wait((asked,))

    asyncio.run(give_up())
    pid = int((tmp_path / "begun").read_text())
    eventually(lambda: start_time(pid) == 0, "what the command started has ended")


def test_each_success_is_reported():
    async def told() -> int:
        answers: list[int] = []

        async def ask() -> bool:
            if len(answers) == 3:
                watching.cancel()
            return True

        watching = asyncio.create_task(run_probe_loop(ask, lambda: answers.append(1)))
        await asyncio.wait((watching,))
        return len(answers)

    assert asyncio.run(told()) >= 3
