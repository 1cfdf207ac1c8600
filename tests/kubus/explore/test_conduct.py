"""The conduct report of hand-written recordings.

tests/processes/operators/test_least_rbac.py applies the generated RBAC.
"""

import pytest
import yaml

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.explore.conduct import HOT_LOOP_REQUESTS, MAX_LINES, conduct_report

RBAC = "rbac.authorization.k8s.io"
READ_PODS = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}


def request(verb, resource="secrets", name="a", *, time=0.0, namespace="default", **more):
    resource, _, subresource = resource.partition("/")
    resource, _, group = resource.partition(".")
    return RecordedRequest(time, verb, group, resource, subresource, namespace, name, **more)


def create(resource="secrets", name="a", **more):
    return request("create", resource, name, code=201, changed=True, **more)


def report(*recording, objects=(), faulted=(), user="ada"):
    return conduct_report(recording, objects, user=user, faulted=faulted)


def granted(*recording, **more):
    """Return the generated rules as `NAMESPACE RESOURCE VERBS [NAME]`, with `*` for the whole cluster."""
    return {
        " ".join(
            [
                role["metadata"].get("namespace", "*"),
                *rule.get("resources", rule.get("nonResourceURLs")),
                ",".join(rule["verbs"]),
                *rule.get("resourceNames", ()),
            ]
        )
        for role in yaml.safe_load_all(report(*recording, **more).rbac)
        for rule in role.get("rules", ())
    }


def rbac_object(kind, **content):
    return {"apiVersion": f"{RBAC}/v1", "kind": kind, "metadata": {"name": "a", "namespace": "default"}, **content}


@pytest.mark.parametrize(
    ("recording", "rules"),
    [
        ([request("get"), request("get", name="b"), create()], {"default secrets create,get"}),
        ([request("get"), request("get", namespace="other")], {"default secrets get", "other secrets get"}),
        ([request("list"), request("list", namespace=""), create()], {"* secrets list", "default secrets create"}),
        ([request("get", "namespaces", "default")], {"* namespaces get"}),
        ([request("patch", "pods/status")], {"default pods/status patch"}),
        ([request("patch", server_side_apply=True, code=201)], {"default secrets create,patch"}),
        ([request("patch", server_side_apply=True, code=403)], {"default secrets create,patch"}),
        ([request("patch", server_side_apply=True)], {"default secrets patch"}),
        ([request("update", "leases.coordination.k8s.io", code=201)], {"default leases create,update"}),
        ([request("get", "pods/exec", code=101)], {"default pods/exec create,get"}),
        ([request("watch", name="", streaming_list=True)], {"default secrets list,watch"}),
        ([request("get", code=404), request("delete", code=403)], {"default secrets delete,get"}),
        ([RecordedRequest(0, "get", path=path) for path in ("/metrics", "/apis/apps", "/version")], {"* /metrics get"}),
        ([create("selfsubjectaccessreviews.authorization.k8s.io", namespace="")], set()),
    ],
)
def test_rules_of_requests(recording, rules):
    assert granted(*recording) == rules


def test_rules_that_only_a_faulted_run_needs_are_marked():
    rbac = report(create(), faulted=[create(), request("get")]).rbac
    usual, after_faults = rbac.split("# Needed only after a fault:")
    assert '["create"]' in usual and '["get"]' in after_faults
    assert "after a fault" not in conduct_report([], [], user="ada", faulted=[create()], usual=[create()]).rbac


def test_author_of_a_role_holds_its_rules_and_needs_neither_escalate_nor_bind():
    objects = [
        rbac_object("Role", rules=[READ_PODS]),
        rbac_object("RoleBinding", roleRef={"kind": "Role", "name": "a"}),
    ]
    rules = granted(create(f"roles.{RBAC}"), create(f"rolebindings.{RBAC}"), objects=objects)
    assert rules == {"default roles create", "default rolebindings create", "default pods get"}


def test_role_with_unknown_rules_needs_escalate():
    assert granted(create(f"roles.{RBAC}")) == {"default roles create,escalate"}
    twice = create(f"roles.{RBAC}"), request("update", f"roles.{RBAC}", changed=True)
    assert granted(*twice, objects=[rbac_object("Role", rules=[READ_PODS])]) == {"default roles create,escalate,update"}


def test_binding_of_another_role_needs_bind():
    binding = rbac_object("RoleBinding", roleRef={"kind": "ClusterRole", "name": "view"})
    assert "default clusterroles bind view" in granted(create(f"rolebindings.{RBAC}"), objects=[binding])
    assert {"default clusterroles bind", "default roles bind"} < granted(create(f"rolebindings.{RBAC}"))


def test_approval_needs_permission_for_the_signer():
    csr = {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": {"name": "a"}}
    approval = request("update", "certificatesigningrequests.certificates.k8s.io/approval", namespace="")
    rules = granted(approval, objects=[csr | {"spec": {"signerName": "example.com/ca"}}])
    assert rules == {"* certificatesigningrequests/approval update", "* signers approve example.com/ca"}


@pytest.mark.parametrize(
    ("user", "subject"),
    [
        ("kubus:sites", {"apiGroup": RBAC, "kind": "User", "name": "kubus:sites"}),
        ("system:serviceaccount:no:123", {"kind": "ServiceAccount", "namespace": "no", "name": "123"}),
    ],
)
def test_binding_names_the_operator(user, subject):
    role, binding = yaml.safe_load_all(report(create(), user=user).rbac)
    assert binding["subjects"] == [subject]
    assert binding["roleRef"] == {"apiGroup": RBAC, "kind": "Role", "name": role["metadata"]["name"]}


def test_denied_requests_are_counted_in_one_run():
    denied = request("list", name="", code=403)
    found = report(denied, denied, request("get", code=404), faulted=[denied] * 9 + [request("get", code=403)])
    assert found.denied == {"list secrets in default": 2, "get secrets default/a": 1}


def test_only_successful_writes_that_can_store_something_count_as_unchanged():
    others = create(), request("update", code=409), request("create", "serviceaccounts/token", code=201)
    review = request("create", "tokenreviews.authentication.k8s.io", code=201)
    found = report(*others, review, request("patch", "deployments.apps/status"), faulted=[request("patch")])
    assert found.unchanged_writes == {"patch deployments.apps/status default/a": 1}


def test_hot_loop_is_rapid_repetition_without_progress():
    turns = range(HOT_LOOP_REQUESTS)
    alternating = [request("patch", name=name, time=turn / 100, changed=True) for turn in range(30) for name in "ab"]
    assert report(*alternating).hot_loops == {"patch secrets default/a": 30, "patch secrets default/b": 30}
    assert report(*(request("get", time=turn) for turn in turns)).hot_loops == {}
    assert report(*(each for turn in turns for each in (request("get"), create(name=f"{turn}")))).hot_loops == {}


def test_objects_left_behind_were_created_by_the_operator_and_have_no_owner():
    names = ("unowned", "owned", "patched", "lease")
    objects = [{"metadata": {"name": name, "namespace": "default", "uid": name}} for name in names]
    objects[1]["metadata"]["ownerReferences"] = [{"uid": "patched"}]
    created = [create(name=name, uid=name) for name in ("unowned", "owned", "deleted")]
    others = request("patch", uid="patched", changed=True), create("leases.coordination.k8s.io", uid="lease")
    assert report(*created, *others, objects=objects).left_behind == ["secrets default/unowned"]


def test_text_limits_each_list():
    text = str(report(*(request("patch", name=f"s{number}") for number in range(MAX_LINES + 2))))
    assert "Denied requests: none\nWrites that changed nothing:\n  patch secrets default/s0\n" in text
    assert "  and 2 more\n" in text and "  kind: Role\n" in text


@pytest.mark.parametrize(("count", "is_hot"), [(60, False), (600, True)])
def test_access_reviews_are_a_hot_loop_only_if_they_outlast_the_start(count, is_hot):
    review = ("create", "authorization.k8s.io", "selfsubjectaccessreviews")
    recording = [RecordedRequest(30 + number / 50, *review, code=201) for number in range(count)]
    assert bool(conduct_report(recording, [], user="operator").hot_loops) == is_hot


def test_denied_events_are_one_entry():
    assert report(*(request("create", "events", name, code=403) for name in "ab")).denied == {
        "create events in default": 2
    }
