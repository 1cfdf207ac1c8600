"""Tests for audit policy matching, audit events and log rotation."""

import os
import tempfile
from pathlib import Path
from unittest import mock

import orjson
import pytest
import structlog

from kubus.actors.apiserver.monitoring.audit.file import LineWriter, RotatingFile
from kubus.actors.apiserver.monitoring.audit.policy import (
    NAME_OF_LEVEL,
    InvalidAuditPolicyError,
    compile_policy,
    load_policy,
)
from kubus.actors.apiserver.request.call import AUTHENTICATED, ApiCall, Identity
from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.api import errors
from kubus.api.config import AuditConfig
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver.admission.plugins.hooks import add, allow, configure, install, patch, unanswered, webhook
from tests.actors.apiserver.api_harness import ADMIN, config_map, pod, with_account, with_api
from tests.actors.apiserver.monitoring.audit_events import audited

MERGE = "application/merge-patch+json"
REGISTRATION = "/apis/admissionregistration.k8s.io/v1"
CMS = "/api/v1/namespaces/default/configmaps"
JANE = Identity("jane", ("dev", AUTHENTICATED))
POLICY = {
    "kind": "Policy",
    "apiVersion": "audit.k8s.io/v1",
    "omitStages": ["RequestReceived"],
    "rules": [
        {"level": "None", "users": ["system:kube-proxy"], "verbs": ["watch"]},
        {"level": "None", "nonResourceURLs": ["/healthz*", "/version"]},
        {"level": "Metadata", "resources": [{"group": "", "resources": ["secrets"]}]},
        {"level": "Request", "resources": [{"group": "", "resources": ["pods/log", "*/status"]}]},
        {"level": "Request", "userGroups": ["dev"], "namespaces": ["default"]},
        {"level": "RequestResponse", "resources": [{"group": "apps"}], "omitStages": ["ResponseComplete"]},
        {
            "level": "RequestResponse",
            "resources": [{"group": "", "resources": ["configmaps"], "resourceNames": ["special"]}],
            "omitManagedFields": True,
        },
        {"level": "Metadata", "resources": [{"group": "", "resources": ["configmaps"]}]},
        {"level": "None", "resources": [{"group": "coordination.k8s.io"}]},
        {"level": "Metadata"},
    ],
}


@pytest.mark.parametrize(
    ("identity", "method", "path", "level"),
    [
        (Identity("system:kube-proxy"), "GET", "/api/v1/services?watch=1", None),
        (Identity("system:kube-proxy"), "GET", "/api/v1/services", "Metadata"),
        (ADMIN, "GET", "/healthz/ping", None),
        (ADMIN, "GET", "/version", None),
        (ADMIN, "GET", "/versions", "Metadata"),
        (JANE, "GET", "/api/v1/namespaces/default/secrets/x", "Metadata"),
        (ADMIN, "GET", "/api/v1/namespaces/default/pods/x/log", "Request"),
        (ADMIN, "PUT", "/api/v1/namespaces/default/pods/x/status", "Request"),
        (ADMIN, "GET", "/api/v1/namespaces/default/pods/x", "Metadata"),
        (JANE, "GET", "/api/v1/namespaces/default/pods/x", "Request"),
        (JANE, "GET", "/api/v1/namespaces/other/pods/x", "Metadata"),
        (ADMIN, "GET", "/apis/apps/v1/deployments", "RequestResponse"),
        (ADMIN, "GET", f"{CMS}/special", "RequestResponse"),
        (ADMIN, "GET", f"{CMS}/plain", "Metadata"),
        (ADMIN, "GET", "/apis/coordination.k8s.io/v1/leases", None),
    ],
)
def test_the_first_rule_that_matches_decides(identity, method, path, level):
    path, _, query = path.partition("?")
    rule = compile_policy(POLICY, "test").rule_for(identity, parse_request_info(method, path, query))
    assert (rule and NAME_OF_LEVEL[rule.level]) == level


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({"kind": "Pod"}, "expected an object of kind Policy"),
        ({"apiVersion": "audit.k8s.io/v2"}, "expected apiVersion"),
        ({"rules": []}, "at least one"),
        ({"rules": [{"level": "Loud"}]}, "rules[0].level"),
        ({"rules": [{"level": "None", "users": "me"}]}, "rules[0].users"),
        ({"rules": [{"level": "None", "nonResourceURLs": ["/x"], "namespaces": ["a"]}]}, "not both"),
        ({"omitStages": ["Never"]}, "omitStages"),
    ],
)
def test_invalid_policy_error_names_the_field(changed, expected):
    with pytest.raises(InvalidAuditPolicyError) as caught:
        compile_policy({**POLICY, **changed}, "policy.yaml")
    assert expected in str(caught.value) and "policy.yaml" in str(caught.value)


def test_a_policy_may_be_a_file_or_be_in_the_config(tmp_path):
    (tmp_path / "p.yaml").write_bytes(orjson.dumps(POLICY))
    assert load_policy(AuditConfig(policy_file="p.yaml"), tmp_path) is not None
    assert load_policy(AuditConfig(policy=POLICY), tmp_path) is not None
    with pytest.raises(InvalidAuditPolicyError, match="cannot be read"):
        load_policy(AuditConfig(policy_file="none.yaml"), tmp_path)


def everything(level: str, **more) -> dict:
    return {"kind": "Policy", "apiVersion": "audit.k8s.io/v1", "rules": [{"level": level, **more}]}


@with_api()
async def test_protobuf_list_is_recorded_as_json(api):
    await api.must("POST", CMS, config_map("a"))
    lines = audited(api, everything("RequestResponse"))
    response = await api.raw("GET", CMS, accept="application/vnd.kubernetes.protobuf,application/json")
    assert response.content_type == "application/vnd.kubernetes.protobuf"
    recorded = lines[-1]["responseObject"]
    assert recorded == await api.must("GET", CMS)


@with_api()
async def test_write_events_record_user_object_and_result(api):
    lines = audited(api, everything("RequestResponse", omitManagedFields=True))
    call = ApiCall(ADMIN, "POST", CMS, "dryRun=All", content_type="application/json", user_agent="kubectl")
    call.body = orjson.dumps(config_map("a"))
    call.source, call.impersonator = "10.0.0.9", JANE
    assert (await api.handler.handle(call)).status == 201
    received, complete = lines
    assert (received["stage"], complete["stage"]) == ("RequestReceived", "ResponseComplete")
    assert received["auditID"] == complete["auditID"]
    assert received["auditID"] == call.audit_id
    assert "responseStatus" not in received
    assert {key: complete[key] for key in ("requestURI", "verb", "sourceIPs", "userAgent", "level")} == {
        "requestURI": f"{CMS}?dryRun=All", "verb": "create", "sourceIPs": ["10.0.0.9"], "userAgent": "kubectl",
        "level": "RequestResponse",
    }  # fmt: skip
    assert (complete["user"]["username"], complete["impersonatedUser"]["username"]) == ("jane", "admin")
    assert complete["objectRef"] == {
        "resource": "configmaps", "namespace": "default", "name": "a", "apiVersion": "v1",
    }  # fmt: skip
    assert complete["responseStatus"]["code"] == 201
    assert complete["requestObject"]["data"] == {"k": "v"}
    assert complete["responseObject"]["metadata"]["uid"]
    assert "managedFields" not in complete["responseObject"]["metadata"]
    assert complete["annotations"]["authorization.k8s.io/decision"] == "allow"


@with_api()
async def test_an_event_is_one_line_however_an_object_was_written(api):
    """Otherwise a client could forge another user's audit event."""
    lines = audited(api, everything("RequestResponse", omitStages=["RequestReceived"]))
    body = orjson.dumps(config_map("a"), option=orjson.OPT_INDENT_2 | orjson.OPT_APPEND_NEWLINE)
    call = ApiCall(ADMIN, "POST", CMS, "pretty=true", content_type="application/json", body=body)
    assert (await api.handler.handle(call)).status == 201
    assert lines[0]["requestObject"]["data"] == lines[0]["responseObject"]["data"] == {"k": "v"}


@with_api()
async def test_admission_annotations_are_logged(api):
    lines = audited(api, everything("Metadata", omitStages=["RequestReceived"]))
    rules = [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["configmaps"]}]
    policy = {
        "metadata": {"name": "p"},
        "spec": {
            "matchConstraints": {"resourceRules": rules},
            "variables": [{"name": "size", "expression": "size(object.data)"}],
            "validations": [
                {"expression": "variables.size > 1", "messageExpression": "'only ' + string(variables.size)"}
            ],
            "auditAnnotations": [{"key": "size", "valueExpression": "string(variables.size)"}],
        },
    }
    await api.must("POST", f"{REGISTRATION}/validatingadmissionpolicies", policy)
    binding = {"metadata": {"name": "b"}, "spec": {"policyName": "p", "validationActions": ["Audit"]}}
    await api.must("POST", f"{REGISTRATION}/validatingadmissionpolicybindings", binding)
    await api.server.barrier.wait_until_fresh()
    await api.must("POST", CMS, config_map("a"))
    annotations = lines[-1]["annotations"]
    assert annotations["p/size"] == "1"
    [failure] = orjson.loads(annotations["validation.policy.admission.k8s.io/validation_failure"])
    assert failure == {
        "message": "only 1", "policy": "p", "binding": "b", "expressionIndex": 0, "validationActions": ["Audit"],
    }  # fmt: skip
    await api.must("PUT", f"{CMS}/a", config_map("a", data={"a": "b", "c": "d"}))
    assert lines[-1]["annotations"].get("p/size") == "2"
    assert "validation.policy.admission.k8s.io/validation_failure" not in lines[-1]["annotations"]


@with_api()
async def test_webhook_calls_and_patches_are_logged(api):
    hooks = install(api)
    hooks.answers["a.b.c"] = hooks.answers["d.b.c"] = allow
    hooks.answers["b.b.c"] = patch(add("/data/b", "1"))
    hooks.answers["c.b.c"] = hooks.answers["e.b.c"] = unanswered("EOF")
    await configure(
        api, "Mutating", "m", webhook("a.b.c", reinvocationPolicy="IfNeeded"), webhook("b.b.c"),
        webhook("c.b.c", failurePolicy="Ignore"),
    )  # fmt: skip
    await configure(api, "Validating", "v", webhook("d.b.c"), webhook("e.b.c", failurePolicy="Ignore"))
    lines = audited(api, everything("Request", omitStages=["RequestReceived"]))
    await api.must("POST", CMS, config_map("a"))
    annotations = {key: text for key, text in lines[-1]["annotations"].items() if "webhook" in key}
    mutation, by_patch = "mutation.webhook.admission.k8s.io/round_", "patch.webhook.admission.k8s.io/round_0_index_1"
    assert {key: orjson.loads(text) for key, text in annotations.items() if key.startswith(mutation)} == {
        f"{mutation}0_index_0": {"configuration": "m", "webhook": "a.b.c", "mutated": False},
        f"{mutation}0_index_1": {"configuration": "m", "webhook": "b.b.c", "mutated": True},
        f"{mutation}0_index_2": {"configuration": "m", "webhook": "c.b.c", "mutated": False},
        f"{mutation}1_index_0": {"configuration": "m", "webhook": "a.b.c", "mutated": False},
    }
    assert orjson.loads(annotations[by_patch]) == {
        "configuration": "m", "webhook": "b.b.c", "patch": [add("/data/b", "1")], "patchType": "JSONPatch",
    }  # fmt: skip
    assert annotations["failed-open.mutating.webhook.admission.k8s.io/round_0_index_2"] == "c.b.c"
    assert annotations["failed-open.validating.webhook.admission.k8s.io/round_0_index_1"] == "e.b.c"
    lines = audited(api, everything("Metadata", omitStages=["RequestReceived"]))
    await api.must("POST", CMS, config_map("b"))
    assert by_patch not in lines[-1]["annotations"]


@with_api()
async def test_yaml_bomb_is_not_logged(api):
    lines = audited(api, everything("Request", omitStages=["RequestReceived"]))
    bomb = "a: &a [x,x,x,x,x,x,x,x,x]\n" + "".join(
        f"{name}: &{name} [{', '.join(['*' + before] * 9)}]\n"
        for before, name in zip("abcdefgh", "bcdefghi", strict=True)
    )
    status, _ = await api.post(CMS, bomb.encode(), content_type="application/yaml")
    assert status == 400 and "requestObject" not in lines[-1]


@with_api()
async def test_enforced_pod_security_level_is_logged(api):
    lines = audited(api, everything("Metadata", omitStages=["RequestReceived"]))
    labels = {"pod-security.kubernetes.io/enforce": "privileged", "pod-security.kubernetes.io/audit": "baseline"}
    await api.must("PATCH", "/api/v1/namespaces/default", {"metadata": {"labels": labels}}, content_type=MERGE)
    await api.server.barrier.wait_until_fresh()
    await with_account(api)
    await api.must("POST", "/api/v1/namespaces/default/pods", pod("p", hostNetwork=True))
    annotations = lines[-1]["annotations"]
    assert annotations["pod-security.kubernetes.io/enforce-policy"] == "privileged:latest"
    assert "host namespaces" in annotations["pod-security.kubernetes.io/audit-violations"]


@with_api()
async def test_denied_and_anonymous_requests_are_logged(api):
    lines = audited(api, everything("Metadata", omitStages=["RequestReceived"]))
    assert (await api.get(CMS, identity=JANE))[0] == 403
    (event,) = lines
    assert event["responseStatus"]["code"] == 403 and event["responseStatus"]["reason"] == "Forbidden"
    assert event["annotations"]["authorization.k8s.io/decision"] == "forbid"
    assert "requestObject" not in event and "responseObject" not in event
    answer = api.handler.reject_request(ApiCall(JANE, "GET", CMS), errors.unauthorized())
    assert answer.status == 401 and lines[1]["responseStatus"]["code"] == 401


@with_api()
async def test_watch_is_logged_at_start_and_end(api):
    lines = audited(api, everything("RequestResponse"))
    watch = await api.watch(f"{CMS}?watch=1")
    assert [event["stage"] for event in lines] == ["RequestReceived", "ResponseStarted"]
    await watch.close()
    assert [event["stage"] for event in lines][2:] == ["ResponseComplete"]


def written(path, **limits) -> RotatingFile:
    settings = {"max_bytes": 100, "max_backups": 2, "max_age_days": 0} | limits
    clock = ManualClock()
    file = RotatingFile(path, clock, **settings)
    for number in range(20):
        file.write(f"{number:02d}".encode() * 20 + b"\n")
        clock.advance(1)
    return file


def test_newest_backup_stays_after_the_clock_was_set_back(tmp_path):
    clock = ManualClock()
    file = RotatingFile(tmp_path / "audit.log", clock, max_bytes=3, max_backups=1, max_age_days=0)
    for line in (b"a\n", b"b\n", b"c\n"):
        file.write(line)
        clock.jump(-3600)
    assert {path.read_bytes() for path in tmp_path.iterdir()} == {b"b\n", b"c\n"}


def test_log_files_rotate_and_excess_backups_are_deleted(tmp_path):
    written(tmp_path / "logs" / "audit.log")
    files = sorted((tmp_path / "logs").iterdir())
    assert len(files) == 3 and all(file.stat().st_size <= 100 for file in files)
    assert files[-1].name == "audit.log" and files[-1].stat().st_mode & 0o777 == 0o600
    kept = b"".join(file.read_bytes() for file in files)
    assert kept.count(b"\n") == 6 and b"19" * 20 in kept


def test_backups_are_deleted_by_age(tmp_path):
    file = written(tmp_path / "audit.log", max_backups=0, max_age_days=1)
    old = next(tmp_path.glob("audit-*.log"))
    os.utime(old, (1_600_000_000, 1_600_000_000))
    file.write(b"x" * 99)
    assert not old.exists()


def test_write_error_drops_only_the_events(tmp_path):
    (tmp_path / "audit.log").mkdir()
    file = RotatingFile(tmp_path / "audit.log", ManualClock(), max_bytes=0, max_backups=0, max_age_days=0)
    writer = LineWriter(file, structlog.get_logger())
    writer.append(b"{}\n")
    assert (writer.written, writer.dropped) == (0, 1)


@with_api()
async def test_an_acknowledged_write_is_already_in_the_file(api):
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "audit.log")
        file = RotatingFile(path, api.clock, max_bytes=0, max_backups=0, max_age_days=0)
        audited(api, everything("Metadata"), LineWriter(file, structlog.get_logger()))
        assert (await api.raw("POST", CMS, {"metadata": {"name": "acknowledged"}})).status == 201
        last = orjson.loads(path.read_bytes().splitlines()[-1])
    assert (last["stage"], last["objectRef"]["name"]) == ("ResponseComplete", "acknowledged")


@with_api()
async def test_internal_error_has_no_panic_stage(api):
    lines = audited(api, everything("Metadata"))
    with mock.patch.object(api.server.registry, "lookup", side_effect=RuntimeError("bug")):
        assert (await api.raw("GET", CMS)).status == 500
    assert [line["stage"] for line in lines] == ["RequestReceived", "ResponseComplete"]
