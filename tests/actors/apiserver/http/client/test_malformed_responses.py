"""Tests that valid JSON responses with arbitrary parts replaced are parsed or cleanly rejected."""

import asyncio
import copy
from collections.abc import Iterator
from typing import Any

import jwt
import orjson
import pytest
import structlog

from kubus.actors.apiserver.admission.webhooks.review import (
    InvalidReviewError,
    UndecodablePatchError,
    denial_error,
    parse_response,
)
from kubus.actors.apiserver.authentication.jwt_issuers import ClaimMapping, Issuer
from kubus.actors.apiserver.authentication.oidc import OidcAuthenticator, ProviderError
from kubus.actors.apiserver.authorization.webhook_authorizer import WebhookError, parse_decision
from kubus.actors.apiserver.customresources.webhook import WebhookConverter
from kubus.api.errors import ApiError
from kubus.api.token_keys import as_jwt_key
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver.authentication.provider_keys import provider_key

ANYTHING = (None, True, 0, -1, 1.5, 1 << 70, "", "x", "AAAA", [], [None], [[]], {}, {"a": {"b": 1}}, [{"op": 1}])


def spoilt(right: Any) -> Iterator[Any]:
    """Yield a document with each of its parts replaced by each thing, or missing."""
    yield from ANYTHING
    for path in list(_paths(right)):
        for thing in (*ANYTHING, KeyError):
            made = copy.deepcopy(right)
            inner = made
            for key in path[:-1]:
                inner = inner[key]
            if thing is KeyError:
                del inner[path[-1]]
            else:
                inner[path[-1]] = thing
            yield made


def _paths(value: Any) -> Iterator[tuple[Any, ...]]:
    pairs = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for key, inner in pairs:
        yield (key,)
        yield from ((key, *rest) for rest in _paths(inner))


def in_json(document: Any) -> bytes:
    try:
        return orjson.dumps(document)
    except TypeError:  # a number that is longer than orjson's
        return repr(document).replace("'", '"').replace("None", "null").replace("True", "true").encode()


REVIEW = {
    "apiVersion": "admission.k8s.io/v1",
    "kind": "AdmissionReview",
    "response": {
        "uid": "1", "allowed": True, "patchType": "JSONPatch", "patch": "W10=", "warnings": ["a"],
        "auditAnnotations": {"a": "b"}, "status": {"message": "no", "code": 403, "reason": "Forbidden", "details": {}},
    },
}  # fmt: skip


@pytest.mark.parametrize("allowed", [True, False])
def test_a_malformed_admission_review_raises_its_error(allowed):
    right = copy.deepcopy(REVIEW)
    right["response"]["allowed"] = allowed  # type: ignore[index]
    for document in spoilt(right):
        try:
            verdict = parse_response(in_json(document), "1", mutating=True)
        except InvalidReviewError, UndecodablePatchError:
            continue
        error = denial_error("hook", verdict.status)
        assert 400 <= error.code < 600
        assert orjson.dumps(error.status())


def test_a_malformed_subject_access_review_raises_its_error():
    for document in spoilt({"status": {"allowed": True, "denied": False, "reason": "so"}}):
        try:
            assert parse_decision(in_json(document)).allowed in (True, False, None)
        except WebhookError:
            continue


def test_a_malformed_conversion_review_raises_its_error():
    client = {"url": "https://example.test/convert"}
    converter = WebhookConverter(None, "things.example.com", client)  # type: ignore[arg-type]
    old = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a", "uid": "u", "labels": {"a": "b"}}}
    new = {**old, "apiVersion": "example.com/v2"}
    right = {"response": {"uid": "1", "result": {"status": "Success"}, "convertedObjects": [new]}}
    assert converter._parse_response(in_json(right), "1", [old], "example.com/v2") == [new]
    for document in spoilt(right):
        try:
            (made,) = converter._parse_response(in_json(document), "1", [old], "example.com/v2")
        except ApiError:
            continue
        assert made["metadata"]["name"] == "a"


KEY = {**jwt.algorithms.RSAAlgorithm.to_jwk(provider_key("one").public_key(), as_dict=True), "kid": "one", "use": "sig"}
ISSUER = Issuer("https://id.test", ("kubus",), ClaimMapping("sub"), ClaimMapping("groups"), ClaimMapping("id"))


def tokens(*documents: Any) -> OidcAuthenticator:
    """Return the tokens of a provider that answers with these, one after the other."""
    left = list(documents)

    async def fetch(url: str) -> Any:
        found = left.pop(0)
        if not isinstance(found, dict):
            raise ProviderError("not a JSON object")
        return found

    return OidcAuthenticator(ISSUER, fetch, ManualClock(), structlog.get_logger())


def test_malformed_oidc_documents_are_handled():
    discovery = {"issuer": ISSUER.url, "jwks_uri": f"{ISSUER.url}/keys"}
    for document in spoilt(discovery):
        asyncio.run(tokens(document, {"keys": [KEY]}).refresh_signing_keys())
    for keys in spoilt({"keys": [KEY]}):
        asyncio.run(tokens(discovery, keys).refresh_signing_keys())


def test_malformed_oidc_claims_are_handled():
    found = tokens({"issuer": ISSUER.url, "jwks_uri": f"{ISSUER.url}/keys"}, {"keys": [KEY]})
    asyncio.run(found.refresh_signing_keys())
    right = {
        "iss": ISSUER.url,
        "aud": "kubus",
        "sub": "jane",
        "exp": 4_000_000_000,
        "nbf": 1,
        "groups": ["a"],
        "id": "1",
    }
    for claims in (right, *spoilt(right)):
        if not isinstance(claims, dict):
            continue
        token = jwt.api_jws.encode(
            in_json(claims), as_jwt_key(provider_key("one"), "RS256"), "RS256", headers={"kid": "one"}
        )
        identity = found.authenticate(token)
        assert identity is not None or claims != right
