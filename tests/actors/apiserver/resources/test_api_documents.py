"""Tests for HTTP caching of OpenAPI documents and for the Audit-Id response header."""

from kubus.actors.apiserver.request.call import ApiCall
from tests.actors.apiserver.api_harness import ADMIN, with_api
from tests.actors.apiserver.http.peer import Peer

APPS = "/openapi/v3/apis/apps/v1"


async def get_document(api, path: str, tag: str = ""):
    path, _, query = path.partition("?")
    others = [(b"if-none-match", tag.encode())] if tag else []
    return await api.handler.handle(ApiCall(ADMIN, "GET", path, query, accept="application/json", others=others))


@with_api()
async def test_openapi_document_is_cacheable_by_its_hash(api):
    index = await api.must("GET", "/openapi/v3")
    url = index["paths"]["apis/apps/v1"]["serverRelativeURL"]
    answer = await get_document(api, url)
    assert answer.status == 200 and answer.headers["Cache-Control"] == "public, immutable"
    assert "Expires" in answer.headers and answer.headers["ETag"] == f'"{url.rpartition("=")[2]}"'
    old = await get_document(api, f"{APPS}?hash=0123")
    assert (old.status, old.headers["Location"]) == (301, url)


@with_api()
async def test_cached_openapi_document_is_not_sent_again(api):
    for path in ("/openapi/v2", "/openapi/v3", APPS):
        first = await get_document(api, path)
        assert first.status == 200 and "Cache-Control" not in first.headers
        again = await get_document(api, path, first.headers["ETag"])
        assert (again.status, again.body) == (304, b"")
        assert (await get_document(api, path, '"other"')).status == 200


@with_api()
async def test_every_response_has_an_audit_id(api):
    peer = Peer(api)
    ids = set()
    for _ in range(2):
        peer.transport.written = b""
        peer.send("GET /healthz HTTP/1.1\n\n")
        ids.add((await peer.receive()).lower().partition(b"audit-id: ")[2][:36])
    assert len(ids) == 2 and all(len(one) == 36 for one in ids)
    peer.transport.written = b""
    peer.send("GET /healthz HTTP/1.1\nAudit-ID: mine\n\n")
    assert b"audit-id: mine\r\n" in await peer.receive()
    peer.transport.written = b""
    peer.send(f"GET {APPS}?hash=1 HTTP/1.1\n\n")
    assert (await peer.receive()).count(b"location: ") == 1
