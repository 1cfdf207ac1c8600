"""Tests for the AuthorizationConfiguration and authorization webhooks."""

from pathlib import Path
from typing import Any

import orjson
import pytest
import structlog

from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.authorization.authorization_config import (
    DEFAULT_AUTHORIZERS,
    NODE,
    RBAC,
    WebhookConfig,
    compile_authorizers,
)
from kubus.actors.apiserver.authorization.authorizer import Authorizer
from kubus.actors.apiserver.authorization.webhook_authorizer import (
    WebhookAuthorizer,
    WebhookError,
    parse_decision,
)
from kubus.actors.apiserver.request.call import Decision, Identity
from tests.actors.apiserver.api_harness import with_api
from tests.actors.apiserver.authorization.configurations import KUBECONFIG, configuration, hook

PODS = "/api/v1/namespaces/default/pods"
JANE = authenticated_identity("jane", ["dev"])


@pytest.fixture
def beside(tmp_path: Path) -> Path:
    (tmp_path / "hook.yaml").write_text(KUBECONFIG)
    return tmp_path


OF_NODES, OF_ROLES = {"type": "Node", "name": "node"}, {"type": "RBAC", "name": "rbac"}


def test_caching_of_a_webhook_can_be_disabled(beside: Path):
    uncached = hook(cacheAuthorizedRequests=False, cacheUnauthorizedRequests=False)
    first, *_ = compile_authorizers(configuration(uncached, OF_NODES, OF_ROLES), "x", beside)
    assert (first.authorized_ttl_s, first.unauthorized_ttl_s) == (0, 0)


def test_a_valid_authorization_configuration_is_read(beside: Path):
    more = {
        "authorizedTTL": "1m", "matchConditionSubjectAccessReviewVersion": "v1",
        "matchConditions": [{"expression": "has(request.resourceAttributes)"}],
    }  # fmt: skip
    first, node, rbac = compile_authorizers(configuration(hook(**more), OF_NODES, OF_ROLES), "x", beside)
    assert (node, rbac) == DEFAULT_AUTHORIZERS and isinstance(first, WebhookConfig)
    assert (first.timeout_s, first.authorized_ttl_s, first.unauthorized_ttl_s) == (3.0, 60.0, 30.0)
    assert (first.endpoint.url, first.endpoint.token) == ("https://hook.example/authorize", "secret")


@pytest.mark.parametrize(
    ("authorizers", "why"),
    [
        ((), "at least one authorization mode must be defined"),
        (({"type": "AlwaysAllow", "name": "a"},), "is not one of Node, RBAC, Webhook"),
        ((OF_ROLES, {"type": "RBAC", "name": "again"}), "RBAC is listed more than once"),
        ((hook(), hook()), "must be a unique DNS name"),
        (({"type": "RBAC", "name": "A_B"},), "must be a unique DNS name"),
        (({"type": "Webhook", "name": "a"},), "webhook: is required"),
        ((hook(subjectAccessReviewVersion="v1beta1"),), "expected v1"),
        ((hook(failurePolicy="Fail"),), "failurePolicy"),
        ((hook(timeout="31s"),), "timeout: is required and must be at most 30s"),
        ((hook(matchConditions=[{"expression": "true"}]),), "matchConditionSubjectAccessReviewVersion"),
        ((hook(matchConditionSubjectAccessReviewVersion="v1", matchConditions=[{"expression": "1"}]),), "to bool"),
        ((hook(connectionInfo={"type": "InClusterConfig"}),), "expected KubeConfigFile"),
        ((hook(connectionInfo={"type": "KubeConfigFile", "kubeConfigFile": "no"}),), "cannot be read"),
        ((hook(unauthorizedTTL="soon"),), "expected a duration"),
        ((hook(more=1),), "unknown field more"),
    ],
)
def test_invalid_authorization_configuration_is_rejected(authorizers: tuple, why: str, beside: Path):
    with pytest.raises(InvalidConfigurationError) as refused:
        compile_authorizers(configuration(*authorizers), "x", beside)
    assert why in str(refused.value)


@pytest.mark.parametrize(
    ("answer", "decision"),
    [
        (b'{"status": {"allowed": true, "reason": "why"}}', Decision(True, "why")),
        (b'{"status": {"allowed": false, "denied": true}}', Decision(False)),
        (b'{"status": {"allowed": false}}', Decision(None)),
        (b'{"status": {"allowed": true, "denied": true}}', None),
        (b'{"kind": "Other"}', None),
        (b"[]", None),
        (b"no", None),
    ],
)
def test_webhook_response_is_parsed_to_a_decision(answer: bytes, decision: Any):
    if decision is not None:
        assert parse_decision(answer) == decision
        return
    with pytest.raises(WebhookError):
        parse_decision(answer)


class Hook:
    """A webhook that answers by the user's name."""

    def __init__(self) -> None:
        self.requests: list[dict[str, Any]] = []
        self.is_down = False

    async def post(self, body: bytes) -> bytes:
        if self.is_down:
            raise WebhookError("down")
        spec = orjson.loads(body)["spec"]
        self.requests.append(spec)
        statuses = {
            "jane": {"allowed": True, "reason": "she may"},
            "eve": {"allowed": False, "denied": True, "reason": "no"},
        }
        return orjson.dumps({"status": statuses.get(spec["user"], {"allowed": False})})


def with_hook(api: Any, beside: Path, *, last: bool = False, **more: Any) -> Hook:
    """Configure an authorization webhook before or after the built-in authorizers."""
    found = Hook()
    [made] = compile_authorizers(configuration(hook(**more)), "x", beside)
    assert isinstance(made, WebhookConfig)
    step = WebhookAuthorizer(made, found.post, api.clock, structlog.get_logger())
    steps = (NODE, RBAC, step) if last else (step, NODE, RBAC)
    api.server.authorizer = Authorizer(api.cache, steps)
    return found


def test_a_webhook_decides_before_roles(beside: Path):
    @with_api()
    async def check(api: Any) -> None:
        found = with_hook(api, beside)
        assert (await api.get(f"{PODS}?fieldSelector=spec.nodeName=w1", identity=JANE))[0] == 200
        assert found.requests[0] == {
            "user": "jane", "groups": ["dev", "system:authenticated"],
            "resourceAttributes": {
                "verb": "list", "version": "v1", "resource": "pods", "namespace": "default",
                "fieldSelector": {"rawSelector": "spec.nodeName=w1"},
            },
        }  # fmt: skip
        status, answer = await api.get(PODS, identity=authenticated_identity("eve"))
        assert (status, answer["message"].endswith('in the namespace "default": no')) == (403, True)
        assert (await api.get(PODS, identity=authenticated_identity("bob")))[0] == 403
        assert (await api.get("/apis", identity=authenticated_identity("bob")))[0] == 200, (
            "RBAC lets everybody discover"
        )
        assert found.requests[-1]["nonResourceAttributes"] == {"path": "/apis", "verb": "get"}
        count = len(found.requests)
        assert (await api.get(PODS))[0] == 200 and len(found.requests) == count, "system:masters bypasses the webhook"

    check()


def test_decisions_are_cached_for_their_ttl(beside: Path):
    @with_api()
    async def check(api: Any) -> None:
        found = with_hook(api, beside, authorizedTTL="1m", cacheUnauthorizedRequests=False)
        for identity, times in ((JANE, 1), (authenticated_identity("bob"), 2)):
            found.requests.clear()
            await api.get(PODS, identity=identity)
            await api.get(PODS, identity=identity)
            assert len(found.requests) == times
        api.clock.advance(61)
        found.requests.clear()
        await api.get(PODS, identity=JANE)
        assert len(found.requests) == 1

    check()


@pytest.mark.parametrize(("policy", "status"), [("NoOpinion", 200), ("Deny", 500)])
def test_failed_webhook_call_follows_the_failure_policy(policy: str, status: int, beside: Path):
    @with_api()
    async def check(api: Any) -> None:
        found = with_hook(api, beside, failurePolicy=policy)
        found.is_down = True
        assert (await api.get("/apis", identity=authenticated_identity("bob")))[0] == status
        status_of_pods, answer = await api.get(PODS, identity=authenticated_identity("bob"))
        assert (status_of_pods, answer["message"]) == (500, "Internal error occurred: down")
        review = {"spec": {"user": "bob", "resourceAttributes": {"verb": "get", "resource": "pods"}}}
        review_status = (await api.must("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", review))["status"]
        assert review_status == {"allowed": False, "evaluationError": "down"} | (
            {"denied": True} if policy == "Deny" else {}
        )

    check()


def test_match_conditions_decide_whether_the_webhook_is_called(beside: Path):
    @with_api()
    async def check(api: Any) -> None:
        conditions = [{"expression": "request.resourceAttributes.namespace == 'default'"}]
        found = with_hook(
            api, beside, last=True, matchConditions=conditions, matchConditionSubjectAccessReviewVersion="v1"
        )
        reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews"

        async def may(user: str, namespace: str) -> dict[str, Any]:
            attributes = {"verb": "get", "resource": "pods", "namespace": namespace}
            review = {"spec": {"user": user, "resourceAttributes": attributes}}
            return (await api.must("POST", reviews, review))["status"]

        assert await may("jane", "default") == {"allowed": True, "reason": "she may"}
        assert await may("eve", "default") == {"allowed": False, "denied": True, "reason": "no"}
        assert await may("jane", "other") == {"allowed": False}
        assert len(found.requests) == 2
        assert (await may(Identity("x").user, "default"))["allowed"] is False

    check()


def test_false_match_condition_overrides_errors_in_others(beside: Path):
    @with_api()
    async def check(api: Any) -> None:
        conditions = [
            {"expression": "request.resourceAttributes.namespace == 'nowhere'"},  # fails for a non-resource request
            {"expression": "request.user == 'jane'"},
        ]
        found = with_hook(
            api, beside, failurePolicy="Deny", matchConditions=conditions,
            matchConditionSubjectAccessReviewVersion="v1",
        )  # fmt: skip
        assert (await api.get("/apis", identity=authenticated_identity("bob")))[0] == 200
        assert (await api.get("/api/v1/nodes", identity=JANE))[0] == 403, "an empty namespace is one to compare with"
        assert (await api.get("/apis", identity=JANE))[0] == 500
        assert found.requests == []

    check()


def test_create_by_put_or_apply_is_authorized_as_create(beside: Path):
    @with_api()
    async def check(api: Any) -> None:
        found = with_hook(api, beside)
        leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "one"}, "spec": {}}
        assert (await api.put(f"{leases}/one", lease, identity=JANE))[0] == 201
        assert [spec["resourceAttributes"]["verb"] for spec in found.requests] == ["update", "create"]
        found.requests.clear()
        status, _ = await api.call(
            "PATCH", f"{leases}/two?fieldManager=x", lease | {"metadata": {"name": "two"}}, identity=JANE,
            content_type="application/apply-patch+yaml",
        )  # fmt: skip
        assert status == 201
        assert [spec["resourceAttributes"]["verb"] for spec in found.requests] == ["patch", "create"]

    check()
