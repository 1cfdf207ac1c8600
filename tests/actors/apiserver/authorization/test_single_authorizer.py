"""An authorization webhook decides every check of the API server, and not only the request itself."""

import base64
import datetime

import orjson
import pytest
import structlog

from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.authentication.impersonation import impersonate
from kubus.actors.apiserver.authorization.authorization_config import NODE, RBAC, WebhookConfig, compile_authorizers
from kubus.actors.apiserver.authorization.authorizer import Authorizer
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.authorization.webhook_authorizer import WebhookAuthorizer, WebhookError
from kubus.actors.controller_manager.ingress.certificates import create_ca
from kubus.api.errors import ApiError
from tests.actors.apiserver.admission.plugins.policy_objects import (
    CMS,
    CONFIG_MAPS,
    REGISTRATION,
    binding,
    install,
    policy,
)
from tests.actors.apiserver.api_harness import config_map, with_api
from tests.actors.apiserver.authorization.configurations import KUBECONFIG, configuration, hook
from tests.actors.apiserver.monitoring.audit_events import audited

ROLES = "/apis/rbac.authorization.k8s.io/v1"
NOW = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
JANE = authenticated_identity("jane")
MAY_APPROVE = "authorizer.group('').resource('secrets').namespace('default').check('approve')"

# RBAC always says the opposite of the webhook, which comes first.
either_decision = pytest.mark.parametrize("is_allowed", [True, False])


@pytest.fixture
def configure(tmp_path):
    """Return a function after which the webhook allows or denies some of Jane's verbs, and allows her other ones."""
    (tmp_path / "hook.yaml").write_text(KUBECONFIG)
    [config] = compile_authorizers(configuration(hook()), "x", tmp_path)
    assert isinstance(config, WebhookConfig)

    async def configure(api, is_allowed, *verbs):
        async def post(body):
            if not orjson.loads(body)["spec"]["resourceAttributes"]["verb"].startswith(verbs):
                return b'{"status": {"allowed": true}}'
            if is_allowed is None:
                raise WebhookError("down")
            return orjson.dumps({"status": {"allowed": is_allowed, "denied": not is_allowed, "reason": "by the hook"}})

        if is_allowed is False:
            rule = {"verbs": verbs, "apiGroups": ["*"], "resources": ["*"]}
            await api.must("POST", f"{ROLES}/clusterroles", {"metadata": {"name": "jane"}, "rules": [rule]})
            await api.must("POST", f"{ROLES}/clusterrolebindings", role_binding("jane"))
            await api.server.barrier.wait_until_fresh()
        webhook = WebhookAuthorizer(config, post, api.clock, structlog.get_logger())
        api.server.authorizer = Authorizer(api.cache, (webhook, NODE, RBAC))

    return configure


def role_binding(role):
    subjects = [{"kind": "User", "name": "jane"}]
    return {
        "metadata": {"name": f"jane-{role}"},
        "roleRef": {"kind": "ClusterRole", "name": role},
        "subjects": subjects,
    }


@either_decision
def test_impersonation(configure, is_allowed):
    @with_api()
    async def check(api):
        await configure(api, is_allowed, "impersonate")
        headers, request = [(b"impersonate-user", b"bob")], Attributes("list", "", "secrets")
        if is_allowed:
            assert (await impersonate(api.server.authorizer, JANE, headers, request)).identity.user == "bob"
        else:
            with pytest.raises(ApiError, match=r"cannot impersonate.*: by the hook"):
                await impersonate(api.server.authorizer, JANE, headers, request)

    check()


@either_decision
def test_escalate_bind_and_attest(configure, is_allowed):
    @with_api()
    async def check(api):
        await configure(api, is_allowed, "escalate", "bind", "attest")
        rule = {"verbs": ["get"], "apiGroups": [""], "resources": ["secrets"]}
        spec = {"signerName": "a.test/b", "trustBundle": base64.b64decode(create_ca(NOW)["tls.crt"]).decode()}
        for path, body in (
            (f"{ROLES}/clusterroles", {"metadata": {"name": "a"}, "rules": [rule]}),
            (f"{ROLES}/clusterrolebindings", role_binding("cluster-admin")),
            ("/apis/certificates.k8s.io/v1/clustertrustbundles", {"metadata": {"name": "a.test:b:c"}, "spec": spec}),
        ):
            status, answer = await api.call("POST", path, body, identity=JANE)
            assert status == (201 if is_allowed else 403), answer

    check()


@either_decision
def test_validating_policy(configure, is_allowed):
    @with_api()
    async def check(api):
        validations = [
            {"expression": "object.metadata.name == 'never'", "message": "first"},
            {"expression": "variables.approval.allowed()", "messageExpression": "variables.approval.reason()"},
        ]
        made = policy(validations=validations, variables=[{"name": "approval", "expression": MAY_APPROVE}])
        await install(api, made, binding(validationActions=["Warn"]))
        await configure(api, is_allowed, "approve")
        answer = await api.raw("POST", CMS, config_map("one"), identity=JANE)
        assert [each.rpartition(": ")[2] for each in answer.warnings] == (
            ["first"] if is_allowed else ["first", "by the hook"]
        )

    check()


def test_policy_sees_the_failure_of_a_webhook(configure):
    @with_api()
    async def check(api):
        validation = {"expression": f"!{MAY_APPROVE}.errored()", "messageExpression": f"{MAY_APPROVE}.error()"}
        await install(api, policy(validations=[validation]), binding())
        await configure(api, None, "approve")
        status, answer = await api.post(CMS, config_map("one"), identity=JANE)
        assert (status, answer["message"].rpartition(": ")[2]) == (422, "down")

    check()


@either_decision
def test_mutating_policy(configure, is_allowed):
    @with_api()
    async def check(api):
        expression = f"Object{{data: {{'k': string({MAY_APPROVE}.allowed())}}}}"
        mutation = {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}
        await install(
            api, policy(kind="Mutating", mutations=[mutation], reinvocationPolicy="Never"), binding(kind="Mutating")
        )
        await configure(api, is_allowed, "approve")
        assert (await api.must("POST", CMS, config_map("one"), identity=JANE))["data"] == {"k": str(is_allowed).lower()}

    check()


@either_decision
def test_match_condition_of_an_admission_webhook(configure, is_allowed):
    @with_api()
    async def check(api):
        webhook = {
            "name": "a.example.com",
            "clientConfig": {"service": {"namespace": "default", "name": "missing"}},
            "rules": [CONFIG_MAPS],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "matchConditions": [{"name": "unapproved", "expression": f"!{MAY_APPROVE}.allowed()"}],
        }
        made = {"metadata": {"name": "a"}, "webhooks": [webhook]}
        await api.must("POST", f"{REGISTRATION}/validatingwebhookconfigurations", made)
        await api.server.barrier.wait_until_fresh()
        await configure(api, is_allowed, "approve")
        assert (await api.post(CMS, config_map("one"), identity=JANE))[0] == (201 if is_allowed else 500)

    check()


@either_decision
def test_audit_log(configure, is_allowed):
    @with_api()
    async def check(api):
        await configure(api, is_allowed, "list")
        events = audited(api, {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata"}]})
        await api.get(CMS, identity=JANE)
        assert events[-1]["annotations"] == {
            "authorization.k8s.io/decision": "allow" if is_allowed else "forbid",
            "authorization.k8s.io/reason": "by the hook",
        }

    check()


def test_rules_review_is_incomplete(configure):
    @with_api()
    async def check(api):
        await configure(api, False, "list")
        path, review = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", {"spec": {"namespace": "default"}}
        assert (await api.must("POST", path, review, identity=JANE))["status"]["incomplete"] is True

    check()
