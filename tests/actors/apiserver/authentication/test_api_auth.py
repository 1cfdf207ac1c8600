"""Tests for RBAC, the Node authorizer, tokens, reviews, impersonation and escalation prevention."""

import msgspec
import pytest

from kubus.actors.apiserver.authentication import x509
from kubus.actors.apiserver.authentication.bus_identity import BusIdentities
from kubus.actors.apiserver.authentication.impersonation import impersonate
from kubus.actors.apiserver.authentication.tokens import StaticTokenAuthenticator
from kubus.actors.apiserver.authorization.rules import Attributes, Rule, compile_rules, uncovered_permissions
from kubus.actors.apiserver.request.call import ANONYMOUS, AUTHENTICATED, Identity
from kubus.actors.apiserver.resources.kinds.access.reviews import AccessReviewStrategy
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.errors import ApiError
from kubus.api.objects.pod_references import referenced_objects
from tests.actors.apiserver.api_harness import config_map, pod, with_account, with_api

RBAC = "/apis/rbac.authorization.k8s.io/v1"
CMS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
JANE = Identity("jane", (AUTHENTICATED,))
KUBELET = Identity("system:node:w1", ("system:nodes", AUTHENTICATED), nodes=frozenset({"w1"}))


def role(name: str, rules: list[dict], kind: str = "Role") -> dict:
    return {"kind": kind, "apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": name}, "rules": rules}


def binding(name: str, role_kind: str, role_name: str, *subjects: dict, kind: str = "RoleBinding") -> dict:
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": role_kind, "name": role_name}
    body = {"kind": kind, "apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": name}}
    return body | {"roleRef": reference, "subjects": list(subjects)}


def user(name: str) -> dict:
    return {"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": name}


async def grant(api, name: str, role_name: str, *subjects: dict, cluster: bool = False) -> None:
    where = "clusterrolebindings" if cluster else "namespaces/default/rolebindings"
    kind = "ClusterRoleBinding" if cluster else "RoleBinding"
    await api.must("POST", f"{RBAC}/{where}", binding(name, "ClusterRole", role_name, *subjects, kind=kind))
    await api.server.barrier.wait_until_fresh()


@pytest.mark.parametrize(
    ("rule", "attributes", "allowed"),
    [
        ({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}, Attributes("get", "", "pods"), True),
        ({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}, Attributes("get", "", "pods", "log"), False),
        ({"verbs": ["get"], "apiGroups": [""], "resources": ["*/log"]}, Attributes("get", "", "pods", "log"), True),
        ({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}, Attributes("x", "y", "z", "a"), True),
        (
            {"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": ["a"]},
            Attributes("get", "", "pods", name="b"),
            False,
        ),
        (
            {"verbs": ["get"], "nonResourceURLs": ["/x/*"]},
            Attributes("get", path="/x/y", is_resource=False),
            True,
        ),
        ({"verbs": ["get"], "nonResourceURLs": ["/x"]}, Attributes("get", path="/x/y", is_resource=False), False),
    ],
)
def test_rbac_rule_matches_requests(rule, attributes, allowed):
    assert Rule(rule).allows(attributes) is allowed


def test_rules_cover_narrower_ones():
    held = compile_rules([{"verbs": ["get", "list"], "apiGroups": [""], "resources": ["pods", "configmaps"]}])
    inside = compile_rules([{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": ["a"]}])
    outside = compile_rules([{"verbs": ["get", "delete"], "apiGroups": [""], "resources": ["pods"]}])
    assert uncovered_permissions(inside, held) == []
    assert uncovered_permissions(outside, held) == [{"verbs": ["delete"], "apiGroups": [""], "resources": ["pods"]}]
    assert uncovered_permissions(compile_rules([{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]), held)


def test_oversized_rule_must_be_covered_by_a_single_rule():
    many = [f"x{number}" for number in range(2_000)]
    [rule] = compile_rules([{"verbs": many, "apiGroups": many, "resources": many, "resourceNames": many}])
    assert (
        uncovered_permissions([rule], compile_rules([{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}])) == []
    )
    assert uncovered_permissions(
        [rule], compile_rules([{"verbs": ["*"], "apiGroups": ["x1"], "resources": ["*"]}])
    ) == [rule.source]


@with_api()
async def test_requests_are_denied_by_default(api):
    status, answer = await api.get(CMS, identity=JANE)
    assert status == 403 and answer["message"] == (
        'configmaps is forbidden: User "jane" cannot list resource "configmaps" in API group "" '
        'in the namespace "default"'
    )
    await grant(api, "jane", "view", user("jane"))
    assert (await api.get(CMS, identity=JANE))[0] == 200
    assert (await api.get("/api/v1/configmaps", identity=JANE))[0] == 403
    assert (await api.get("/api/v1/namespaces/default/secrets", identity=JANE))[0] == 403
    assert (await api.post(CMS, config_map("a"), identity=JANE))[0] == 403
    await api.must("DELETE", f"{RBAC}/namespaces/default/rolebindings/jane")
    await api.server.barrier.wait_until_fresh()
    assert (await api.get(CMS, identity=JANE))[0] == 403


@with_api()
async def test_cached_decision_applies_only_to_the_same_user_and_names(api):
    rules = [{"verbs": ["get"], "apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["a"]}]
    role = {"kind": "ClusterRole", "apiVersion": f"{RBAC[6:]}", "metadata": {"name": "one"}, "rules": rules}
    await api.must("POST", f"{RBAC}/clusterroles", role)
    await grant(api, "jane", "one", user("jane"))
    for name in ("a", "b"):
        await api.must("POST", CMS, config_map(name))
    for _ in range(2):
        assert [(await api.get(f"{CMS}/{name}", identity=JANE))[0] for name in ("a", "b")] == [200, 403]
    await grant(api, "jane-all", "view", user("jane"))
    for _ in range(2):
        assert [(await api.get(f"{CMS}/{name}", identity=JANE))[0] for name in ("a", "b")] == [200, 200]
        assert (await api.get("/api/v1/namespaces/default/secrets/a", identity=JANE))[0] == 403
    assert (await api.get(f"{CMS}/a", identity=Identity("john", JANE.groups)))[0] == 403


@with_api()
async def test_aggregated_role_includes_selected_roles(api):
    await grant(api, "jane", "view", user("jane"), cluster=True)
    assert (await api.get("/apis/coordination.k8s.io/v1/leases", identity=JANE))[0] == 403
    more = role("leases", [{"verbs": ["list"], "apiGroups": ["coordination.k8s.io"], "resources": ["leases"]}])
    more["kind"] = "ClusterRole"
    more["metadata"]["labels"] = {"rbac.authorization.k8s.io/aggregate-to-view": "true"}
    await api.must("POST", f"{RBAC}/clusterroles", more)
    await api.server.barrier.wait_until_fresh()
    assert (await api.get("/apis/coordination.k8s.io/v1/leases", identity=JANE))[0] == 200
    editor = Identity("ed", (AUTHENTICATED,))
    await grant(api, "ed", "edit", user("ed"), cluster=True)
    assert (await api.get("/apis/coordination.k8s.io/v1/leases", identity=editor))[0] == 200


@with_api()
async def test_anonymous_sees_health_and_version_only(api):
    for path in ("/healthz", "/livez", "/readyz", "/version"):
        assert (await api.get(path, identity=ANONYMOUS))[0] == 200
    for path in ("/api", "/metrics", CMS, "/openapi/v3", "/livez/ping"):
        assert (await api.get(path, identity=ANONYMOUS))[0] == 401, path
    assert (await api.get("/metrics", identity=JANE))[0] == 403
    assert (await api.get("/apis", identity=JANE))[0] == 200


@with_api()
async def test_user_cannot_grant_permissions_they_do_not_hold(api):
    await grant(api, "jane", "admin", user("jane"))
    assert (await api.get(f"{RBAC}/namespaces/default/roles", identity=JANE))[0] == 200
    rules = [
        {"verbs": ["watch", "get"], "apiGroups": [""], "resources": ["nodes", "pods"]},
        {"verbs": ["get"], "apiGroups": [""], "resources": ["pv"]},
    ]
    status, answer = await api.post(f"{RBAC}/namespaces/default/roles", role("r", rules), identity=JANE)
    expected = (
        'user "jane" (groups=["system:authenticated"]) is attempting to grant RBAC permissions not currently held:',
        '{APIGroups:[""], Resources:["nodes"], Verbs:["watch" "get"]}',
        '{APIGroups:[""], Resources:["pv"], Verbs:["get"]}',
    )
    assert status == 403 and answer["message"].endswith(" is forbidden: " + "\n".join(expected))
    rules = [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}]
    assert (await api.post(f"{RBAC}/namespaces/default/roles", role("r", rules), identity=JANE))[0] == 201
    bindings = f"{RBAC}/namespaces/default/rolebindings"
    body = binding("b", "ClusterRole", "cluster-admin", user("jane"))
    assert (await api.post(bindings, body, identity=JANE))[0] == 403
    body = binding("b", "ClusterRole", "view", user("joe"))
    assert (await api.post(bindings, body, identity=JANE))[0] == 201


@with_api()
async def test_components_have_their_required_permissions(api):
    identities = BusIdentities(api.server.config)
    allowed = {
        "scheduler@m1": [("list", "", "pods", ""), ("create", "", "pods", "binding"), ("create", "", "events", "")],
        "controller-manager@m1": [("create", "apps", "replicasets", ""), ("delete", "", "configmaps", "")],
        "proxy@w1": [("watch", "", "services", ""), ("watch", "discovery.k8s.io", "endpointslices", "")],
        "kubelet@w1": [("create", "", "nodes", ""), ("watch", "", "services", "")],
        "kubelet@sim": [("watch", "", "pods", ""), ("list", "", "nodes", "")],
    }
    refused = {
        "scheduler@m1": ("list", "", "secrets", ""),
        "proxy@w1": ("list", "", "secrets", ""),
        "kubelet@w1": ("list", "", "secrets", ""),
        "kubelet@sim": ("list", "", "secrets", ""),
    }
    for name, requests in allowed.items():
        identity = identities.for_sender(name, name.partition("@")[0])
        for verb, group, resource, subresource in requests:
            attributes = Attributes(verb, group, resource, subresource, "default")
            assert await api.server.authorizer.allows(identity, attributes), (name, attributes)
    for name, requests in refused.items():
        identity = identities.for_sender(name, name.partition("@")[0])
        assert not await api.server.authorizer.allows(identity, Attributes(*requests, "default")), name
    assert identities.for_sender("state@m1", "state") is None


@with_api()
async def test_kubelet_reads_only_objects_that_its_pods_reference(api):
    await with_account(api)
    secrets = "/api/v1/namespaces/default/secrets"
    for name in ("mine", "other"):
        await api.must("POST", secrets, {"kind": "Secret", "apiVersion": "v1", "metadata": {"name": name}})
    volume = [{"name": "v", "secret": {"secretName": "mine"}}]
    await api.must("POST", PODS, pod("a", "w1", volumes=volume))
    await api.must("POST", PODS, pod("b", "w2", volumes=[{"name": "v", "secret": {"secretName": "other"}}]))
    await api.server.barrier.wait_until_fresh()
    assert (await api.get(f"{secrets}/mine", identity=KUBELET))[0] == 200
    assert (await api.get(f"{secrets}/other", identity=KUBELET))[0] == 403
    assert (await api.get(secrets, identity=KUBELET))[0] == 403
    assert (await api.get(f"{secrets}?fieldSelector=metadata.name=mine", identity=KUBELET))[0] == 200
    await api.must("DELETE", f"{PODS}/a?gracePeriodSeconds=0")
    await api.server.barrier.wait_until_fresh()
    assert (await api.get(f"{secrets}/mine", identity=KUBELET))[0] == 403


@with_api()
async def test_kubelet_writes_only_its_own_objects(api):
    await with_account(api)
    node = {"kind": "Node", "apiVersion": "v1", "metadata": {"name": "w1"}}
    assert (await api.post("/api/v1/nodes", node, identity=KUBELET))[0] == 201
    node["metadata"] = {"name": "w2"}
    assert (await api.post("/api/v1/nodes", node, identity=KUBELET))[0] == 403
    await api.must("POST", PODS, pod("a", "w1"))
    await api.must("POST", PODS, pod("b", "w2"))
    await api.server.barrier.wait_until_fresh()
    status = {"status": {"phase": "Running"}}
    assert (await api.patch(f"{PODS}/a/status", status, identity=KUBELET))[0] == 200
    assert (await api.patch(f"{PODS}/b/status", status, identity=KUBELET))[0] == 403
    assert (await api.post(PODS, pod("c", "w1"), identity=KUBELET))[0] == 403
    taint = {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}}
    assert (await api.patch("/api/v1/nodes/w1", taint, identity=KUBELET))[0] == 403


@with_api()
async def test_kubelet_sets_only_the_restricted_labels_of_its_config(api):
    own, other = "node-role.kubernetes.io/edge", "node-role.kubernetes.io/control-plane"
    nodes = {"w1": NodeConfig(labels={own: "a"}), "w2": NodeConfig(labels={other: ""})}
    api.server.config = msgspec.structs.replace(api.server.config, nodes=nodes)
    await api.must("POST", "/api/v1/nodes", {"metadata": {"name": "w1", "labels": {own: "a"}}}, identity=KUBELET)
    for labels in ({own: "b"}, {own: None}, {other: ""}):
        assert (await api.patch("/api/v1/nodes/w1", {"metadata": {"labels": labels}}, identity=KUBELET))[0] == 403


@with_api()
async def test_kubelet_lists_require_a_selector_for_its_node(api):
    await with_account(api)
    for name in ("w1", "w2"):
        await api.must("POST", "/api/v1/nodes", {"kind": "Node", "apiVersion": "v1", "metadata": {"name": name}})
        await api.must("POST", PODS, pod(f"on-{name}", name))
    await api.server.barrier.wait_until_fresh()
    answers = {
        "/api/v1/pods": 403,
        "/api/v1/pods?fieldSelector=spec.nodeName=w2": 403,
        "/api/v1/pods?fieldSelector=spec.nodeName!=w2": 403,
        "/api/v1/pods?fieldSelector=spec.nodeName=w1": 200,
        "/api/v1/nodes": 403,
        "/api/v1/nodes/w2": 403,
        "/api/v1/nodes/w1": 200,
        "/api/v1/nodes?fieldSelector=metadata.name=w1": 200,
        f"{PODS}/on-w1": 200,
        f"{PODS}/on-w2": 403,
    }
    assert {path: (await api.get(path, identity=KUBELET))[0] for path in answers} == answers


@with_api()
async def test_kubelet_reads_the_volumes_of_its_claims(api):
    await with_account(api)
    volume = {
        "kind": "PersistentVolume",
        "apiVersion": "v1",
        "metadata": {"name": "pv"},
        "spec": {
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": "/x"},
            "claimRef": {"namespace": "default", "name": "mine"},
        },
    }
    await api.must("POST", "/api/v1/persistentvolumes", volume)
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "mine"}}]
    await api.must("POST", PODS, pod("a", "w2", volumes=volumes))
    await api.server.barrier.wait_until_fresh()
    assert (await api.get("/api/v1/persistentvolumes/pv", identity=KUBELET))[0] == 403
    await api.must("POST", PODS, pod("b", "w1", volumes=volumes))
    await api.server.barrier.wait_until_fresh()
    assert (await api.get("/api/v1/persistentvolumes/pv", identity=KUBELET))[0] == 200


@with_api()
async def test_access_reviews_include_the_reason(api):
    await grant(api, "jane", "view", user("jane"))
    spec = {"user": "jane", "resourceAttributes": {"verb": "get", "resource": "pods", "namespace": "default"}}
    body = {"kind": "SubjectAccessReview", "apiVersion": "authorization.k8s.io/v1", "spec": spec}
    path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    assert (await api.must("POST", path, body))["status"] == {
        "allowed": True,
        "reason": 'RBAC: allowed by RoleBinding "jane/default" of ClusterRole "view" to User "jane"',
    }
    node = {"user": "system:node:w1", "groups": ["system:nodes"]}
    pinned = {"requirements": [{"key": "spec.nodeName", "operator": "In", "values": ["w1"]}]}
    spec = {**node, "resourceAttributes": {"verb": "list", "resource": "pods", "fieldSelector": pinned}}
    assert (await api.must("POST", path, {**body, "spec": spec}))["status"]["allowed"]
    pinned["requirements"][0]["values"] = ["w2"]
    assert not (await api.must("POST", path, {**body, "spec": spec}))["status"]["allowed"]
    spec = {"user": "jane", "nonResourceAttributes": {"path": "/"}}
    local = {**body, "kind": "LocalSubjectAccessReview", "spec": spec}
    path = "/apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews"
    assert (await api.post(path, local))[0] == 422


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"resourceAttributes": {}}, {"spec.user": "at least one of user or group must be specified"}),
        (
            {"user": "u", "resourceAttributes": {}, "nonResourceAttributes": {}},
            {"spec.nonResourceAttributes": "cannot be specified in combination with resourceAttributes"},
        ),
        (
            {"user": "u", "resourceAttributes": {"fieldSelector": {"rawSelector": "a=b", "requirements": [{}]}}},
            {
                "spec.resourceAttributes.fieldSelector.rawSelector": "at the same time as requirements",
                "spec.resourceAttributes.fieldSelector.requirements[0].key": "must be specified",
            },
        ),
        (
            {"user": "u", "resourceAttributes": {"labelSelector": {}}},
            {"spec.resourceAttributes.labelSelector.requirements": "requirements or rawSelector is required"},
        ),
        (
            {"user": "u", "resourceAttributes": {"labelSelector": {"requirements": [{"key": "a", "operator": "In"}]}}},
            {"spec.resourceAttributes.labelSelector.requirements[0].values": "when `operator` is 'In' or 'NotIn'"},
        ),
    ],
)
def test_invalid_access_reviews_are_rejected(spec, expected):
    causes = {one.field: one.message for one in AccessReviewStrategy().validate({"metadata": {}, "spec": spec})}
    assert causes.keys() == expected.keys() and all(expected[at] in causes[at] for at in expected)


def test_a_local_access_review_is_about_its_namespace():
    spec = {"user": "u", "resourceAttributes": {"namespace": "other"}}
    (cause,) = AccessReviewStrategy(is_local_review=True).validate({"metadata": {"namespace": "mine"}, "spec": spec})
    assert cause.message == 'Invalid value: "other": must match metadata.namespace'


def test_objects_referenced_by_a_pod_are_found():
    spec = {
        "serviceAccountName": "sa",
        "imagePullSecrets": [{"name": "pull"}],
        "volumes": [
            {"name": "a", "configMap": {"name": "cm"}},
            {"name": "b", "projected": {"sources": [{"secret": {"name": "proj"}}]}},
        ],
        "containers": [
            {
                "name": "c",
                "envFrom": [{"secretRef": {"name": "from"}}],
                "env": [{"name": "x", "valueFrom": {"configMapKeyRef": {"name": "ref", "key": "k"}}}],
            }
        ],
    }
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "gpus"}}
    assert set(referenced_objects({"spec": spec, "status": status})) == {
        ("serviceaccounts", "sa"), ("secrets", "pull"), ("configmaps", "cm"), ("secrets", "proj"),
        ("secrets", "from"), ("configmaps", "ref"), ("resourceclaims", "gpus"),
    }  # fmt: skip


def test_simulated_kubelet_acts_for_all_its_nodes():
    config = ClusterConfig(nodes={"sim": NodeConfig(roles=["kubelet"], count=2)})
    assert BusIdentities(config).for_sender("kubelet@sim", "kubelet").nodes == {"sim", "sim-0", "sim-1"}


def test_custom_actor_gets_its_configured_identity():
    identities = BusIdentities(ClusterConfig(nodes={"w1": NodeConfig(actors={"shop": "shop:Shop"})}))
    assert identities.for_sender("shop@w1", "shop") == Identity("kubus:shop", ("kubus:actors", AUTHENTICATED))
    assert identities.for_sender("other@w1", "other") is None


def test_a_client_certificate_names_user_and_groups():
    certificate = {"subject": ((("organizationName", "dev"),), (("commonName", "jane"),))}
    assert x509.identity_from_certificate(certificate) == Identity("jane", ("dev", AUTHENTICATED))
    assert x509.identity_from_certificate({"subject": ((("organizationName", "dev"),),)}) is None
    kubelet = {"subject": ((("commonName", "system:node:w1"),), (("organizationName", "system:nodes"),))}
    found = x509.identity_from_certificate(kubelet, b"der")
    assert found.nodes == {"w1"} and found.extra[x509.CREDENTIAL_ID][0].startswith("X509SHA256=")
    assert x509.identity_from_certificate(None) is None


def test_a_static_token_names_user_and_groups(tmp_path):
    file = tmp_path / "tokens.csv"
    file.write_text('secret,jane,1,"dev,ops"\nother,joe,2\n')
    tokens = StaticTokenAuthenticator(file)
    assert tokens.authenticate("secret") == Identity("jane", ("dev", "ops", AUTHENTICATED), "1")
    assert tokens.authenticate("nope") is None
    file.write_text("only-a-token\n")
    with pytest.raises(ValueError, match=r"tokens.csv, line 1"):
        StaticTokenAuthenticator(file)


async def token(api, account: str = "default", **spec) -> tuple[int, dict]:
    body = {"kind": "TokenRequest", "apiVersion": "authentication.k8s.io/v1", "spec": spec}
    return await api.post(f"/api/v1/namespaces/default/serviceaccounts/{account}/token", body)


@with_api()
async def test_token_lives_as_long_as_its_account(api):
    await with_account(api)
    status, made = await token(api)
    assert status == 201 and made["spec"]["expirationSeconds"] == 3600
    text = made["status"]["token"]
    await api.server.barrier.wait_until_fresh()
    identity = api.server.tokens.authenticate(text)
    assert identity.user == "system:serviceaccount:default:default"
    assert identity.groups == ("system:serviceaccounts", "system:serviceaccounts:default", AUTHENTICATED)
    await api.must("DELETE", "/api/v1/namespaces/default/serviceaccounts/default")
    await with_account(api)
    await api.server.barrier.wait_until_fresh()
    assert api.server.tokens.authenticate(text) is None


@with_api()
async def test_expired_or_forged_token_is_rejected(api):
    await with_account(api)
    _, made = await token(api, expirationSeconds=600)
    await api.server.barrier.wait_until_fresh()
    text = made["status"]["token"]
    assert api.server.tokens.authenticate(text)
    head, claims, signature = text.split(".")
    assert api.server.tokens.authenticate(f"{head}.{claims}.{signature[::-1]}") is None
    assert api.server.tokens.authenticate("nonsense") is None
    api.clock.advance(601)
    assert api.server.tokens.authenticate(text) is None


@with_api()
async def test_bound_token_is_invalid_after_its_pod_is_deleted(api):
    await with_account(api)
    made = await api.must("POST", PODS, pod("a", "w1"))
    bound = {"kind": "Pod", "apiVersion": "v1", "name": "a", "uid": made["metadata"]["uid"]}
    _, issued = await token(api, boundObjectRef=bound)
    await api.server.barrier.wait_until_fresh()
    identity = api.server.tokens.authenticate(issued["status"]["token"])
    assert identity.extra["authentication.kubernetes.io/pod-name"] == ["a"]
    _, status = await api.call("GET", PODS, identity=identity)
    (uid,) = identity.extra["authentication.kubernetes.io/pod-uid"]
    assert (await api.must("GET", "/debug/pods/denials"))[uid]["message"] == status["message"]
    for path in ("/debug/pods/denials", "/debug/controllers/waits"):
        assert (await api.call("GET", path, identity=identity))[0] == 403
    await api.must("DELETE", f"{PODS}/a?gracePeriodSeconds=0")
    await api.server.barrier.wait_until_fresh()
    assert api.server.tokens.authenticate(issued["status"]["token"]) is None
    assert (await token(api, boundObjectRef=bound))[0] == 404
    assert (await token(api, expirationSeconds=5))[0] == 422
    assert (await token(api, account="none"))[0] == 404


@with_api()
async def test_token_is_valid_only_for_its_audience(api):
    await with_account(api)
    _, made = await token(api, audiences=["vault"])
    await api.server.barrier.wait_until_fresh()
    text = made["status"]["token"]
    assert api.server.tokens.authenticate(text) is None
    review = {"kind": "TokenReview", "apiVersion": "authentication.k8s.io/v1"}
    path = "/apis/authentication.k8s.io/v1/tokenreviews"
    answer = await api.must("POST", path, {**review, "spec": {"token": text, "audiences": ["vault", "x"]}})
    assert answer["status"]["authenticated"] and answer["status"]["audiences"] == ["vault"]
    assert not (await api.must("POST", path, {**review, "spec": {"token": text}}))["status"].get("authenticated")


@with_api()
async def test_reviews_return_identity_and_permissions(api):
    await grant(api, "jane", "view", user("jane"))
    group = "/apis/authorization.k8s.io/v1"
    kind = {"apiVersion": "authorization.k8s.io/v1"}
    attributes = {"verb": "list", "resource": "pods", "namespace": "default"}
    body = {**kind, "kind": "SelfSubjectAccessReview", "spec": {"resourceAttributes": attributes}}
    answer = await api.must("POST", f"{group}/selfsubjectaccessreviews", body, identity=JANE)
    assert answer["status"]["allowed"] is True
    body = {**kind, "kind": "SubjectAccessReview", "spec": {"user": "joe", "resourceAttributes": attributes}}
    assert (await api.must("POST", f"{group}/subjectaccessreviews", body))["status"]["allowed"] is False
    assert (await api.post(f"{group}/subjectaccessreviews", body, identity=JANE))[0] == 403
    body = {**kind, "kind": "SelfSubjectRulesReview", "spec": {"namespace": "default"}}
    rules = await api.must("POST", f"{group}/selfsubjectrulesreviews", body, identity=JANE)
    assert any("pods" in rule["resources"] for rule in rules["status"]["resourceRules"])
    body = {"kind": "SelfSubjectReview", "apiVersion": "authentication.k8s.io/v1"}
    answer = await api.must("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", body, identity=JANE)
    assert answer["status"]["userInfo"] == {"username": "jane", "groups": [AUTHENTICATED]}


@with_api()
async def test_impersonation_is_authorized_by_name(api):
    authorizer = api.server.authorizer
    headers = [(b"impersonate-user", b"system:serviceaccount:default:bob")]
    request = Attributes("list", "", "pods")
    assert (await impersonate(authorizer, api.identity, headers, request)).identity == Identity(
        "system:serviceaccount:default:bob", ("system:serviceaccounts", "system:serviceaccounts:default", AUTHENTICATED)
    )
    for refused in (headers, [(b"impersonate-user", b"x")]):
        with pytest.raises(ApiError, match="cannot impersonate"):
            await impersonate(authorizer, JANE, refused, request)
    with pytest.raises(ApiError, match="without a user"):
        await impersonate(authorizer, api.identity, [(b"impersonate-group", b"g")], request)
    nobody = (
        await impersonate(authorizer, api.identity, [(b"impersonate-user", b"system:anonymous")], request)
    ).identity
    assert (await api.get("/apis", identity=nobody))[0] == 403, (
        "a client that impersonates the anonymous user has authenticated"
    )
