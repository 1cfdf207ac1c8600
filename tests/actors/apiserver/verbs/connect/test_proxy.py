"""Tests for the proxy subresources against a scripted upstream server."""

import asyncio
import gzip
import zlib

import pytest

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.verbs.connect.target import ProxyTargetName, parse_target_name
from kubus.actors.kubelet.messages import UNREACHABLE, NodeReply, NodeRequest, TunnelData
from kubus.api.errors import ApiError
from kubus.bus import RemoteError
from tests.actors.apiserver.api_harness import ADMIN, LIMIT_S, pod, serving, with_account
from tests.actors.apiserver.verbs.connect.imagined import WEBSOCKET, Client, Kubelets

WEB = "/api/v1/namespaces/default/pods/web:8080/proxy"


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("web", ProxyTargetName("http", "web", "")),
        ("web:80", ProxyTargetName("http", "web", "80")),
        ("https:web:", ProxyTargetName("https", "web", "")),
        (":web:main", ProxyTargetName("http", "web", "main")),
        ("https:web:443", ProxyTargetName("https", "web", "443")),
    ],
)
def test_target_names_are_parsed(text, wanted):
    assert parse_target_name(text) == wanted


@pytest.mark.parametrize("text", ["ftp:web:1", "a:b:c:d", "https::1"])
def test_invalid_target_names_are_rejected(text):
    with pytest.raises(ApiError):
        parse_target_name(text)


def with_server(answer: bytes | list[bytes] | Exception, scenario):
    """Run `scenario(api, kubelets)` with a running pod whose server answers with these bytes."""
    pieces = [answer] if isinstance(answer, bytes) else answer

    def prepare(request, stream):
        if isinstance(pieces, Exception):
            stream.feed(pieces)
        else:
            stream.feed(TunnelData(b""), *map(TunnelData, pieces), TunnelData(b""))

    async def main():
        async with asyncio.timeout(LIMIT_S), serving() as api:
            api.server.kubelets = kubelets = Kubelets()
            kubelets.prepare = prepare
            await with_account(api)
            containers = [{"name": "main", "image": "x", "ports": [{"name": "web", "containerPort": 8080}]}]
            made = await api.must("POST", "/api/v1/namespaces/default/pods", pod("web", "sim-0", containers=containers))
            made["status"] = {"podIP": "10.1.2.3", "podIPs": [{"ip": "10.1.2.3"}], "phase": "Running"}
            await api.must("PUT", "/api/v1/namespaces/default/pods/web/status", made)
            await api.server.barrier.wait_until_fresh()
            await scenario(api, kubelets)

    asyncio.run(main())


def received_request(kubelets) -> tuple[str, dict[str, str], bytes]:
    """The request that the server got: its first line, its headers, its body."""
    data = b"".join(item.data for item in kubelets.opened[-1][2].received)
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    return first, dict(line.split(": ", 1) for line in lines), body


OK = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 5\r\nX-One: 1\r\n\r\nhello"


def test_request_and_response_are_forwarded():
    async def scenario(api, kubelets):
        client = Client(api)
        headers = {"X-Mine": "yes", "Authorization": "Basic x", "Accept": "text/plain", "Cookie": "a=b"}
        client.send_request("POST", f"{WEB}/a%2Fb//c?q=1&q=2", headers, b"body")
        status, answer, body = await client.head()
        assert (status, answer["content-type"], answer["x-one"], body) == (200, "text/plain", "1", b"hello")
        first, got, sent = received_request(kubelets)
        assert (first, sent) == ("POST /a%2Fb//c?q=1&q=2 HTTP/1.1", b"body")
        assert (got["Host"], got["x-forwarded-uri"]) == ("api", f"{WEB}/a%2Fb/c")
        assert (got["x-mine"], got["accept"], got["cookie"], got["Content-Length"]) == ("yes", "text/plain", "a=b", "4")
        assert {name.lower() for name in got} & {"authorization", "transfer-encoding"} == set()
        node, request, _ = kubelets.opened[0]
        assert (node, request.pod, request.port, request.inside) == ("sim-0", "web", 8080, False)

    with_server(OK, scenario)


@pytest.mark.parametrize("name", ["web", "web:web", "http:web:8080", ":web:8080"])
def test_port_is_selected_by_number_name_or_default(name):
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"/api/v1/namespaces/default/pods/{name}/proxy/", {})
        assert (await client.head())[0] == 200
        assert kubelets.opened[0][1].port == 8080

    with_server(OK, scenario)


def test_streaming_body_is_forwarded_as_it_arrives():
    pieces = [b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", b"3\r\none\r\n", b"3\r\ntwo\r\n", b"0\r\n\r\n"]

    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/", {})
        status, headers, rest = await client.head()
        while not rest.endswith(b"0\r\n\r\n"):
            rest += await client.receive()
        assert (status, headers["transfer-encoding"]) == (200, "chunked")
        assert rest == b"3\r\none\r\n3\r\ntwo\r\n0\r\n\r\n"
        assert kubelets.opened[0][2].closed.is_set()

    with_server(pieces, scenario)


def test_a_streamed_body_keeps_its_length_and_the_connection():
    async def scenario(api, kubelets):
        client = Client(api)
        for _ in range(2):
            client.send_request("GET", f"{WEB}/", {})
            status, headers, rest = await client.head()
            while len(rest) < 6:
                rest += await client.receive()
            assert (status, headers["content-length"], rest) == (200, "6", b"onetwo")
            assert "transfer-encoding" not in headers

    with_server([b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n", b"one", b"two"], scenario)


def test_body_delimited_by_connection_close_is_forwarded():
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/", {})
        _, _, rest = await client.head()
        while not rest.endswith(b"0\r\n\r\n"):
            rest += await client.receive()
        assert b"to the end" in rest

    with_server([b"HTTP/1.0 200 OK\r\n\r\n", b"to the end"], scenario)


def test_truncated_response_is_truncated_for_the_client():
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/", {})
        await client.head()
        while await client.receive():
            pass
        assert client.transport.closed

    with_server([b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n", b"only this"], scenario)


@pytest.mark.parametrize(
    ("location", "led"),
    [
        ("/login?next=1", f"{WEB}/login?next=1"),
        ("http://10.1.2.3:8080/login", f"{WEB}/login"),
        ("http://example.com/login", "http://example.com/login"),
        ("sibling", "sibling"),
        ("https://api/login/", f"https://api{WEB}/login/"),
        ("//10.1.2.3:8080/a/../b#c", f"{WEB}/b#c"),
        ("http://10.1.2.3/login", "http://10.1.2.3/login"),
        (f"{WEB}/login", f"{WEB}/login"),
    ],
)
def test_redirects_lead_through_the_proxy_again(location, led):
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/x", {})
        status, headers, _ = await client.head()
        assert (status, headers["location"]) == (302, led)

    with_server(b"HTTP/1.1 302 Found\r\nLocation: %s\r\nContent-Length: 0\r\n\r\n" % location.encode(), scenario)


@pytest.mark.parametrize("path", [WEB, "/api/v1/nodes/sim-0/proxy"])
def test_a_proxy_without_a_path_redirects_to_one(path):
    async def scenario(api, kubelets):
        await api.must("POST", "/api/v1/nodes", {"kind": "Node", "apiVersion": "v1", "metadata": {"name": "sim-0"}})
        client = Client(api)
        client.send_request("GET", f"{path}?a=b", {})
        status, headers, _ = await client.head()
        assert (status, headers["location"]) == (301, f"{path}/?a=b")

    with_server(OK, scenario)


def test_cookies_stay_separate_and_head_has_no_body():
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("HEAD", f"{WEB}/", {})
        data = await client.receive()
        assert data.count(b"set-cookie: ") == 2
        assert data.endswith(b"\r\n\r\n")

    cookies = b"HTTP/1.1 200 OK\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\nContent-Length: 5\r\n\r\n"
    with_server(cookies, scenario)


LONG_HEAD = [b"HTTP/1.1 200 OK\r\n", *(b"A: " + b"x" * 8000 + b"\r\n" for _ in range(20))]


@pytest.mark.parametrize(
    "answer",
    [RemoteError("connection refused", kind=UNREACHABLE), b"SSH-2.0-x\r\n", [], LONG_HEAD],
    ids=["refused", "no HTTP", "silence", "a long head"],
)
def test_invalid_upstream_responses_return_errors(answer):
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/", {})
        status = await client.status()
        assert (status["code"], status["reason"]) == (503, "ServiceUnavailable")
        assert "details" not in status  # with retryAfterSeconds, client libraries would retry ten times
        assert kubelets.opened[0][2].closed.is_set()

    with_server(answer, scenario)


def test_interim_response_is_skipped():
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/", {})
        status, headers, body = await client.head()
        assert (status, body, "x-early" in headers) == (200, b"hello", False)

    with_server(b"HTTP/1.1 103 Early Hints\r\nX-Early: 1\r\n\r\n" + OK, scenario)


def test_protocol_upgrade_is_forwarded():
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/ws", WEBSOCKET)
        status, headers, early = await client.head()
        assert (status, headers["sec-websocket-accept"]) == (101, "x")
        assert (early or await client.receive()) == b"\x81\x02hi"
        first, got, _ = received_request(kubelets)
        assert (got["Upgrade"], got["Connection"], got["sec-websocket-version"]) == ("websocket", "Upgrade", "13")

    switched = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    with_server(switched + b"Sec-WebSocket-Accept: x\r\n\r\n\x81\x02hi", scenario)


def test_unknown_status_code_is_forwarded():
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", f"{WEB}/", {})
        assert (await client.head())[0] == 599

    with_server(b"HTTP/1.1 599 Odd\r\nContent-Length: 0\r\n\r\n", scenario)


def with_service(api, ready: bool):
    service = {
        "kind": "Service", "apiVersion": "v1", "metadata": {"name": "web"},
        "spec": {"ports": [{"name": "main", "port": 80, "targetPort": 8080}], "selector": {"app": "web"}},
    }  # fmt: skip
    endpoint = {
        "addresses": ["10.1.2.3"], "conditions": {"ready": ready}, "nodeName": "sim-0",
        "targetRef": {"kind": "Pod", "name": "web", "namespace": "default"},
    }  # fmt: skip
    slices = {
        "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1", "addressType": "IPv4", "endpoints": [endpoint],
        "metadata": {"name": "web-1", "labels": {"kubernetes.io/service-name": "web"}},
        "ports": [{"name": "main", "port": 8080, "protocol": "TCP"}],
    }  # fmt: skip
    return service, slices


@pytest.mark.parametrize(
    ("name", "ready", "code"),
    [
        ("web:80", True, 200),
        ("web:main", True, 200),
        ("web:81", True, 503),
        ("web:80", False, 503),
        ("nope:80", True, 404),
    ],
)
def test_services_lead_to_a_ready_endpoint(name, ready, code):
    async def scenario(api, kubelets):
        service, slices = with_service(api, ready)
        await api.must("POST", "/api/v1/namespaces/default/services", service)
        await api.must("POST", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", slices)
        await api.server.barrier.wait_until_fresh()
        client = Client(api)
        client.send_request("GET", f"/api/v1/namespaces/default/services/{name}/proxy/x", {})
        assert (await client.head())[0] == code
        assert [request.port for _, request, _ in kubelets.opened] == ([8080] if code == 200 else [])

    with_server(OK, scenario)


def test_node_proxy_reaches_the_kubelet_over_the_bus():
    async def scenario(api, kubelets):
        kubelets.answer = NodeReply(200, "text/plain", b"ok")
        await api.must("POST", "/api/v1/nodes", {"kind": "Node", "apiVersion": "v1", "metadata": {"name": "sim-0"}})
        await api.server.barrier.wait_until_fresh()
        client = Client(api)
        client.send_request("GET", "/api/v1/nodes/sim-0/proxy/healthz?verbose=1", {})
        status, _, body = await client.head()
        assert (status, body) == (200, b"ok")
        assert kubelets.opened == [("sim-0", NodeRequest("sim-0", "/healthz", "verbose=1"), None)]

    with_server(OK, scenario)


HTML = "Content-Type: text/html"
PAGE = b'<a href="/next">next</a>'
REWRITTEN_PAGE = f'<a href="{WEB}/next">next</a>'.encode()


async def whole_body(api, path: str) -> bytes:
    response = await api.raw("GET", path)
    if isinstance(response, ApiResponse):
        return response.body
    try:
        return b"".join([chunk async for chunk in response.chunks])
    finally:
        await response.close()


def raw_deflate(data: bytes) -> bytes:
    return zlib.compress(data, wbits=-15)


@pytest.mark.parametrize("is_complete", [True, False])
@pytest.mark.parametrize(
    ("head", "encode", "decode", "expected"),
    [
        ("200 OK\r\nContent-Type: text/html; charset=utf-8", bytes, bytes, REWRITTEN_PAGE),
        (f"404 Not Found\r\n{HTML}\r\nContent-Encoding: gzip", gzip.compress, gzip.decompress, REWRITTEN_PAGE),
        (f"200 OK\r\n{HTML}\r\nContent-Encoding: deflate", zlib.compress, zlib.decompress, REWRITTEN_PAGE),
        (
            f"200 OK\r\n{HTML}\r\nContent-Encoding: deflate",
            raw_deflate,
            lambda data: zlib.decompress(data, -15),
            REWRITTEN_PAGE,
        ),
        (f"200 OK\r\n{HTML}\r\nContent-Encoding: br", bytes, bytes, PAGE),
        ("200 OK\r\nContent-Type: text/plain", bytes, bytes, PAGE),
        ("302 Found\r\nContent-Type: text/html\r\nLocation: /next", bytes, bytes, PAGE),
        ("206 Partial Content\r\nContent-Type: text/html", bytes, bytes, PAGE),
    ],
)
def test_links_in_html_lead_through_the_proxy(head, encode, decode, expected, is_complete):
    async def scenario(api, kubelets):
        assert decode(await whole_body(api, f"{WEB}/")) == expected
        assert kubelets.opened[0][2].closed.is_set()

    body = encode(PAGE)
    start = f"HTTP/1.1 {head}\r\nContent-Length: {len(body)}\r\n\r\n".encode()
    with_server(start + body if is_complete else [start, body[:11], body[11:]], scenario)


@pytest.mark.parametrize("body", [b"no gzip", gzip.compress(PAGE)[:-9]], ids=["corrupt", "truncated"])
def test_a_page_that_cannot_be_decompressed_is_truncated_for_the_client(body):
    async def scenario(api, kubelets):
        with pytest.raises(ApiError, match="cannot decompress"):
            await whole_body(api, f"{WEB}/")

    with_server(b"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\nContent-Encoding: gzip\r\n\r\n" + body, scenario)


def test_the_server_learns_the_client_and_cannot_allow_other_origins():
    async def scenario(api, kubelets):
        given = [(b"x-forwarded-for", b"192.0.2.1"), (b"x-forwarded-uri", b"/other")]
        call = ApiCall(ADMIN, "GET", f"{WEB}/", others=given)
        call.source = "192.0.2.2"
        response = await api.handler.handle(call)
        assert list(response.headers.items()) == [("x-one", "1")]
        _, got, _ = received_request(kubelets)
        assert (got["x-forwarded-for"], got["x-forwarded-uri"]) == ("192.0.2.1, 192.0.2.2", f"{WEB}/")
        assert got["Host"] == "10.1.2.3:8080"  # a request over the bus names no host

    with_server(OK.replace(b"X-One", b"Access-Control-Allow-Origin: *\r\nX-One"), scenario)


def test_links_in_a_page_of_the_kubelet_lead_through_the_proxy():
    async def scenario(api, kubelets):
        kubelets.answer = NodeReply(200, "text/html", PAGE)
        await api.must("POST", "/api/v1/nodes", {"kind": "Node", "apiVersion": "v1", "metadata": {"name": "sim-0"}})
        assert (
            await whole_body(api, "/api/v1/nodes/sim-0/proxy/") == b'<a href="/api/v1/nodes/sim-0/proxy/next">next</a>'
        )

    with_server(OK, scenario)
