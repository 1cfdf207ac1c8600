"""CoreDNS gives the responses that `tests/actors/dns/test_corefile.py` requires of Kubus.

It runs on the loopback interface. It has no `kubernetes` plugin, and gets cluster names from the first upstream server.
"""

import contextlib
import re
import socketserver
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from kubus.actors.dns import wire
from tests.actors.dns.corefile_cases import CASES, INVALID, KUBERNETES, describe, upstream_response
from tests.actors.dns.objects import some_answers
from tests.support.polling import eventually

pytestmark = pytest.mark.long

LOOPBACK = "127.0.0.1"
# conda-forge has only CoreDNS 1.8.4. Unlike later releases, it returns the rewritten question without an answer
# rule, and reverts chained rewrites in the wrong order.
WRONG_IN_1_8 = {
    "regular expressions": {"ui.plain.test A"},
    "partial rewrites": {"web.plain.test A"},
    "chained rewrites": {"a.test A", "x.test A"},
}


@contextlib.contextmanager
def udp_server(respond: Callable[[bytes], bytes]) -> Iterator[int]:
    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            message, listener = self.request
            listener.sendto(respond(message), self.client_address)

    with socketserver.UDPServer((LOOPBACK, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def respond_as_first(message: bytes) -> bytes:
    found = some_answers().answer(wire.parse_query(message))
    if isinstance(found, bytes):
        return message[:2] + found
    return upstream_response(1, dns.message.from_wire(message)).to_wire()


@contextlib.contextmanager
def coredns(prefix: Path, directory: Path, corefile: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    with (
        udp_server(respond_as_first) as first,
        udp_server(lambda message: upstream_response(2, dns.message.from_wire(message)).to_wire()) as second,
    ):
        with udp_server(bytes) as port:
            text = re.sub(r":53\b", f":{port}", corefile.replace(":53 {\n", f":53 {{\nbind {LOOPBACK}\n"))
        text = text.replace("FIRST", f"{LOOPBACK}:{first}").replace("SECOND", f"{LOOPBACK}:{second}")
        (directory / "Corefile").write_text(text.replace(KUBERNETES, ""))
        with subprocess.Popen([prefix / "bin" / "coredns"], cwd=directory) as process:
            try:
                yield process, port
            finally:
                process.kill()


def resolve(port: int, question: str) -> str:
    query = dns.message.make_query(*question.split())
    try:
        return describe(query, dns.query.udp(query, LOOPBACK, port=port, timeout=0.5))
    except dns.exception.Timeout:
        return ""


@pytest.mark.parametrize("case", CASES)
def test_responses(prefix: Path, tmp_path: Path, case: str):
    corefile, expected = CASES[case]
    if b"CoreDNS-1.8." in subprocess.check_output([prefix / "bin" / "coredns", "-version"]):
        expected = {key: value for key, value in expected.items() if key not in WRONG_IN_1_8.get(case, ())}
    with coredns(prefix, tmp_path, corefile) as (process, port):
        eventually(lambda: process.poll() is not None or resolve(port, next(iter(expected))), "CoreDNS starts")
        assert process.poll() is None
        assert {question: resolve(port, question) for question in expected} == expected


@pytest.mark.parametrize("corefile", INVALID)
def test_invalid_corefiles(prefix: Path, tmp_path: Path, corefile: str):
    with coredns(prefix, tmp_path, corefile) as (process, _):
        assert process.wait(timeout=10) == 1
