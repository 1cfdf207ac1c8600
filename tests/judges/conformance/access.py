"""An HTTPS client for a test cluster's API server that runs in the test's own process.

A socket stays in the network namespace in which it was created. A short-lived thread therefore enters the cluster's
namespace and connects, which avoids a process for each request.
"""

import base64
import ctypes
import http.client
import json
import os
import socket
import ssl
import tempfile
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple
from urllib.parse import urlencode, urlsplit

import yaml

from kubus.harness.launched_cluster import LaunchedCluster
from tests.support.polling import eventually

CLONE_NEWNET = 0x40000000
TIMEOUT_S = 30.0
MERGE = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"
PROTOBUF = "application/vnd.kubernetes.protobuf"
STRATEGIC = "application/strategic-merge-patch+json"

Object = dict[str, Any]


def go_json(value: Any) -> bytes:
    """Encode a value as Go encodes maps, for a comparison with a field that Go keeps as raw JSON."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return text.translate({ord(char): f"\\u{ord(char):04x}" for char in "<>&"}).encode()


class Refused(AssertionError):
    """An error for a response with a failure Status."""

    def __init__(self, what: str, status: Object):
        super().__init__(f"{what}: {status.get('code')} {status.get('reason')}: {status.get('message')}")
        self.code, self.reason, self.status = status.get("code"), status.get("reason"), status


class Answer(NamedTuple):
    code: int
    headers: dict[str, str]  # by lower-case name
    body: bytes


class Api:
    """A client with the administrator's credentials. `headers` are added to every request."""

    def __init__(self, cluster: LaunchedCluster, headers: dict[str, str] | None = None, token: str = ""):
        config = yaml.safe_load((cluster.data_dir / "kubeconfig").read_text())
        self.cluster, self.namespace = cluster, cluster.namespace
        url = urlsplit(config["clusters"][0]["cluster"]["server"])
        self.address = (url.hostname or "", url.port or 443)
        self.tls = _tls(config["clusters"][0]["cluster"], None if token else config["users"][0]["user"])
        self.headers = (headers or {}) | ({"Authorization": f"Bearer {token}"} if token else {})
        self._local = threading.local()  # a connection for each thread: http.client's are not shared

    def acting_as(self, user: str) -> Api:
        """Return a client that impersonates another user."""
        return type(self)(self.cluster, {"Impersonate-User": user})

    def wait_for(self, condition: Callable[[], Any], what: str, limit_s: float) -> Any:
        """Return the result of a condition once it holds. This is for helpers that serve every type of cluster."""
        return eventually(condition, what, limit_s)

    def plain_socket(self) -> socket.socket:
        """Return a new connection to the API server, before TLS."""
        with ThreadPoolExecutor(1) as aside:
            return aside.submit(_connect_in, self.namespace, self.address).result()

    def request(self, method: str, path: str, body: Any = None, kind: str = "application/json", **query: Any) -> bytes:
        """Send one request. Raises Refused unless it succeeds."""
        answer = self.send_request(method, path, body, {"Content-Type": kind} if body is not None else {}, **query)
        if answer.code >= 300:
            raise Refused(f"{method} {path} {query}", _status(answer.code, answer.body))
        return answer.body

    def send_request(
        self, method: str, path: str, body: Any = None, headers: dict | None = None, **query: Any
    ) -> Answer:
        """Send one request with a raw or JSON body, and reconnect if the kept-alive connection was closed."""
        target = f"{path}?{urlencode(query)}" if query else path
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        for last in (False, True):
            connection = self.connection(fresh=last)
            try:
                connection.request(method, target, data, self.headers | (headers or {}))
                answer = connection.getresponse()
                text = answer.read()
            except ConnectionError, ssl.SSLEOFError, http.client.HTTPException:
                if last:
                    raise
                continue
            return Answer(answer.status, {name.lower(): value for name, value in answer.getheaders()}, text)
        raise AssertionError("unreachable")

    def json(self, method: str, path: str, body: Any = None, kind: str = "application/json", **query: Any) -> Object:
        return json.loads(self.request(method, path, body, kind, **query))

    def connection(self, fresh: bool) -> http.client.HTTPConnection:
        """Return this thread's connection, or replace it with a new one."""
        connection = getattr(self._local, "connection", None)
        if connection is None or fresh:
            connection = self._local.connection = self.connect()
        return connection

    def connect(self) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(*self.address, timeout=TIMEOUT_S)
        connection.sock = self.tls.wrap_socket(self.plain_socket(), server_hostname=self.address[0])
        return connection


def _status(code: int, text: bytes) -> Object:
    try:
        return json.loads(text)
    except ValueError:
        return {"code": code, "message": text.decode(errors="replace")}


def enter(namespace: str) -> None:
    """Move the calling thread into a network namespace, unless the name is empty. Do not reuse the thread."""
    if not namespace:
        return
    handle = os.open(f"/var/run/netns/{namespace}", os.O_RDONLY)
    try:
        if ctypes.CDLL(None, use_errno=True).setns(handle, CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")
    finally:
        os.close(handle)


def _connect_in(namespace: str, address: tuple[str, int]) -> socket.socket:
    """Connect from within a network namespace. Only the calling thread enters it, so it must not be used again."""
    enter(namespace)
    made = socket.create_connection(address, timeout=TIMEOUT_S)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # http.client sends head and body one by one
    return made


def _tls(cluster: Object, user: Object | None) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
    if user is None:
        return context
    with tempfile.NamedTemporaryFile() as both:
        for field in ("client-certificate-data", "client-key-data"):
            both.write(base64.b64decode(user[field]) + b"\n")
        both.flush()
        context.load_cert_chain(both.name)
    return context
