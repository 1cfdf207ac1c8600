"""Tests for responses that clients compare literally, such as Statuses, 404 pages, health and version."""

import orjson
import pytest

from kubus.actors.apiserver.request.call import error_response
from kubus.api import errors
from kubus.api.errors import ApiError, Cause
from tests.actors.apiserver.api_harness import config_map, with_api

CMS = "/api/v1/namespaces/default/configmaps"
HEAD = '{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":'

TEXTS = {
    errors.not_found("deployments.apps", "web"): '"deployments.apps \\"web\\" not found","reason":"NotFound",'
    '"details":{"name":"web","group":"apps","kind":"deployments"},"code":404}',
    errors.unauthorized(): '"Unauthorized","reason":"Unauthorized","code":401}',
    errors.path_not_found(): '"the server could not find the requested resource","reason":"NotFound","details":{},'
    '"code":404}',
    errors.invalid("Pod", "p", [Cause("FieldValueRequired", "Required value", "spec")]): '"Pod \\"p\\" is invalid: '
    'spec: Required value","reason":"Invalid","details":{"name":"p","kind":"Pod","causes":[{"reason":'
    '"FieldValueRequired","message":"Required value","field":"spec"}]},"code":422}',
    errors.too_many_requests("later", 2): '"later","reason":"TooManyRequests","details":{"retryAfterSeconds":2},'
    '"code":429}',
    errors.internal("oh"): '"Internal error occurred: oh","reason":"InternalError","details":{"causes":[{"message":'
    '"oh"}]},"code":500}',
    errors.too_large("limit is 3"): '"Request entity too large: limit is 3","reason":"RequestEntityTooLarge",'
    '"code":413}',
    errors.unavailable("soon"): '"soon","reason":"ServiceUnavailable","code":503}',
}


@pytest.mark.parametrize("error", TEXTS, ids=lambda error: error.reason)
def test_status_is_encoded_as_in_kubernetes(error):
    assert error_response(error).body.decode() == HEAD + TEXTS[error] + "\n"
    again = ApiError.from_status(orjson.loads(error_response(error).body))
    assert again.status() == error.status()


@with_api()
async def test_objects_end_with_a_newline_where_those_of_kubernetes_do(api):
    await api.must("POST", CMS, config_map("a"))
    meta = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
    listed = meta.replace("Metadata;", "MetadataList;")
    review = {"kind": "SelfSubjectReview", "apiVersion": "authentication.k8s.io/v1"}
    answers = [
        await api.raw("GET", f"{CMS}/a"), await api.raw("GET", CMS), await api.raw("GET", f"{CMS}/a", accept=meta),
        await api.raw("GET", CMS, accept=listed), await api.raw("PUT", f"{CMS}/a", config_map("a", data={"k": "w"})),
        await api.raw("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", review),
        await api.raw("GET", "/apis"), await api.raw("GET", "/api/v1"), await api.raw("DELETE", f"{CMS}/a"),
    ]  # fmt: skip
    for answer in answers:
        assert answer.status < 300
        assert (answer.body.count(b"\n"), answer.body[-2:]) == (1, b"}\n")
        assert answer.size_bytes == len(answer.body)


@with_api()
async def test_unknown_paths_return_404(api):
    for path in ("/nope", "/apis/nope.example.com/v1/things", "/apis/nope.example.com", "/api/v2", "/healthz/nope"):
        answer = await api.raw("GET", path)
        assert (answer.status, answer.body) == (404, b"404 page not found\n"), path
        assert answer.content_type == "text/plain; charset=utf-8"
    status, response = await api.get("/api/v1/nopes")
    assert (status, response["reason"], response["details"]) == (404, "NotFound", {})


@with_api()
async def test_health_and_version_responses_match_kubernetes(api):
    assert (await api.raw("GET", "/healthz")).body == b"ok"
    assert (await api.raw("GET", "/readyz?verbose")).body == b"[+]ping ok\nreadyz check passed\n"
    version = (await api.raw("GET", "/version")).body
    assert version.startswith(b'{\n  "major": "1",\n  "minor": "37",\n  "emulationMajor": "1",')
    assert version.endswith(b'"\n}')
