"""Tests for the default RBAC policy, compared with the upstream bootstrap policy."""

from pathlib import Path

import pytest
import yaml

from kubus.actors.apiserver.authorization.rules import Attributes, compile_rules, uncovered_permissions
from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from kubus.actors.apiserver.resources.bootstrap import policy, rbac_reconciliation
from kubus.actors.apiserver.resources.bootstrap.controller_roles import CONTROLLER_ROLES
from kubus.actors.apiserver.resources.bootstrap.policy import (
    CONTROLLER_MANAGER_ROLE,
    DNS_ROLE,
    KUBUS_ROLES,
    METRICS_READER_ROLE,
    PROXY_ROLE,
)
from kubus.actors.apiserver.resources.bootstrap.system_objects import ensure_system_objects
from kubus.actors.apiserver.resources.bootstrap.system_roles import SYSTEM_ROLES
from kubus.api import features
from tests.actors.apiserver.api_harness import with_api

FACTS = yaml.safe_load((Path(__file__).parent / "kubernetes_policy.yaml").read_text())
PEOPLE = ("view", "edit", "admin")
RBAC = "/apis/rbac.authorization.k8s.io/v1"
BOOTSTRAPPER = Identity("system:bootstrap:abcdef", ("system:bootstrappers", AUTHENTICATED))


def full_name(obj: dict) -> str:
    metadata = obj["metadata"]
    return "/".join(filter(None, (metadata.get("namespace"), metadata["name"])))


def allowed(rules: list[dict]) -> dict[str, str]:
    """Return the allowed verbs for each resource, regardless of how the rules are split."""
    found: dict[str, set[str]] = {}
    for rule in rules:
        things = [f"{url} path" for url in rule.get("nonResourceURLs") or ()]
        for group in rule.get("apiGroups") or ():
            for resource in rule["resources"]:
                thing = f"{resource} in {group}" if group else resource
                things += (
                    [f"{thing} named {name}" for name in rule["resourceNames"]] if "resourceNames" in rule else [thing]
                )
        for thing in things:
            found.setdefault(thing, set()).update(rule["verbs"])
    return {thing: " ".join(sorted(verbs)) for thing, verbs in found.items()}


def made(*kinds: str) -> dict[str, dict]:
    return {full_name(obj): obj for obj in policy.default_roles_and_bindings() if obj["kind"] in kinds}


@features.using(features.FeatureSet("1.36"))
def test_roles_are_kubernetes_own():
    found = {name: allowed(role["rules"]) for name, role in made("Role", "ClusterRole").items()}
    assert set(found) - set(FACTS["roles"]) == {
        *PEOPLE,
        CONTROLLER_MANAGER_ROLE,
        DNS_ROLE,
        METRICS_READER_ROLE,
        PROXY_ROLE,
        f"kube-system/{policy.INGRESS_ROLE}",
    }
    for name, facts in FACTS["roles"].items():
        assert found[name] == facts, name


@features.using(features.FeatureSet("1.36"))
def test_bindings_are_kubernetes_own():
    found = {}
    for name, binding in made("RoleBinding", "ClusterRoleBinding").items():
        subjects = [
            " ".join(filter(None, (one["kind"], one.get("namespace"), one["name"]))) for one in binding["subjects"]
        ]
        found[name] = ", ".join([f"{binding['roleRef']['kind']} {binding['roleRef']['name']}", *subjects])
    own = {
        "system:kubelet-api-admin": "ClusterRole system:kubelet-api-admin, User kube-apiserver-kubelet-client",
        CONTROLLER_MANAGER_ROLE: f"ClusterRole {CONTROLLER_MANAGER_ROLE}, User system:kube-controller-manager",
        DNS_ROLE: f"ClusterRole {DNS_ROLE}, User system:kube-dns",
        PROXY_ROLE: f"ClusterRole {PROXY_ROLE}, User system:kube-proxy",
        f"kube-system/{policy.INGRESS_ROLE}": f"Role {policy.INGRESS_ROLE}, User system:kube-proxy",
    }
    assert found == FACTS["bindings"] | own


def test_user_facing_roles_are_aggregated():
    roles = made("ClusterRole")
    for name in PEOPLE:
        (selector,) = roles[name]["aggregationRule"]["clusterRoleSelectors"]
        parts = [
            role for role in roles.values() if selector["matchLabels"].items() <= role["metadata"]["labels"].items()
        ]
        assert allowed(roles[name]["rules"]) == allowed([rule for part in parts for rule in part["rules"]])
    assert [full_name(role) for role in roles.values() if "aggregationRule" in role] == list(PEOPLE)


def test_our_controllers_may_no_more_than_kubernetes_together():
    # The migrator may create anything, which would hide every excess.
    roles = [rules for name, rules in CONTROLLER_ROLES.items() if name != "storage-version-migrator-controller"]
    held = [rule for rules in roles for rule in rules] + SYSTEM_ROLES["system:kube-controller-manager"]
    beyond = uncovered_permissions(compile_rules(KUBUS_ROLES[CONTROLLER_MANAGER_ROLE]), compile_rules(held))
    assert allowed(beyond) == {
        "nodes": "create",
        "pods/eviction": "create",
        "services": "create",
        "ingressclasses in networking.k8s.io": "create",
        "storageclasses in storage.k8s.io": "create",
        "signers in certificates.k8s.io named kubernetes.io/kubelet-serving": "approve",
    }


def changed(obj: dict, **fields) -> dict:
    return obj | fields


ROLE = made("ClusterRole")["system:kube-dns"]
BINDING = made("ClusterRoleBinding")["system:kube-dns"]
VIEW = made("ClusterRole")["view"]
MORE = {"verbs": ["get"], "apiGroups": [""], "resources": ["secrets"]}
SOMEBODY = {"kind": "User", "apiGroup": policy.RBAC_GROUP, "name": "somebody"}


def test_up_to_date_policy_is_not_rewritten():
    for obj in policy.default_roles_and_bindings():
        assert rbac_reconciliation.reconcile_rbac_object(obj, obj) is None, full_name(obj)


def test_reconciliation_adds_missing_parts_and_removes_none():
    found = rbac_reconciliation.reconcile_rbac_object(changed(ROLE, rules=[MORE]), ROLE)
    assert found is not None and allowed(found["rules"]) == allowed([MORE, *ROLE["rules"]])
    found = rbac_reconciliation.reconcile_rbac_object(changed(BINDING, subjects=[SOMEBODY]), BINDING)
    assert found is not None and found["subjects"] == [SOMEBODY, *BINDING["subjects"]]
    selector = {"matchLabels": {"mine": "yes"}}
    found = rbac_reconciliation.reconcile_rbac_object(
        changed(VIEW, aggregationRule={"clusterRoleSelectors": [selector]}), VIEW
    )
    assert found is not None and found["aggregationRule"]["clusterRoleSelectors"][0] == selector
    assert found["aggregationRule"]["clusterRoleSelectors"][1:] == VIEW["aggregationRule"]["clusterRoleSelectors"]
    found = rbac_reconciliation.reconcile_rbac_object(
        changed(VIEW, metadata={"name": "view", "labels": {"a": "b"}}), VIEW
    )
    assert found is not None and found["metadata"]["labels"] == {"a": "b"} | VIEW["metadata"]["labels"]


def test_autoupdate_false_disables_reconciliation():
    metadata = {"name": "system:kube-dns", "annotations": {policy.AUTOUPDATE_ANNOTATION: "false"}}
    assert rbac_reconciliation.reconcile_rbac_object(changed(ROLE, rules=[], metadata=metadata), ROLE) is None


def old_binding(name: str, group: str, **metadata) -> dict:
    """Return a binding as an earlier release created it."""
    marks = {"labels": policy.BOOTSTRAP_LABELS, "annotations": {policy.AUTOUPDATE_ANNOTATION: "true"}} | metadata
    return {
        "kind": "ClusterRoleBinding", "apiVersion": policy.API_VERSION, "metadata": {"name": name, **marks},
        "roleRef": {"apiGroup": policy.RBAC_GROUP, "kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "Group", "apiGroup": policy.RBAC_GROUP, "name": group}],
    }  # fmt: skip


@with_api()
async def test_bootstrap_tokens_have_no_default_bindings(api):
    may = Attributes("create", "certificates.k8s.io", "certificatesigningrequests", "nodeclient")
    assert not await api.server.authorizer.allows(BOOTSTRAPPER, may)
    for name, group in rbac_reconciliation.OBSOLETE_BINDINGS.items():
        await api.must("POST", f"{RBAC}/clusterrolebindings", old_binding(name, group))
    await api.server.barrier.wait_until_fresh()
    assert await api.server.authorizer.allows(BOOTSTRAPPER, may)
    await ensure_system_objects(api.server, api.handler, ("127.0.0.1", 6443))
    await api.server.barrier.wait_until_fresh()
    assert not await api.server.authorizer.allows(BOOTSTRAPPER, may)
    for name in rbac_reconciliation.OBSOLETE_BINDINGS:
        assert (await api.get(f"{RBAC}/clusterrolebindings/{name}"))[0] == 404


@pytest.mark.parametrize(
    "changes",
    [{"labels": {}}, {"annotations": {policy.AUTOUPDATE_ANNOTATION: "false"}}],
    ids=["another's", "kept on purpose"],
)
def test_customized_retired_bindings_are_kept(changes):
    assert rbac_reconciliation.is_obsolete_binding(old_binding("system:node-bootstrapper", "system:bootstrappers"))
    assert not rbac_reconciliation.is_obsolete_binding(
        old_binding("system:node-bootstrapper", "system:bootstrappers", **changes)
    )
    assert not rbac_reconciliation.is_obsolete_binding(
        old_binding("system:node-bootstrapper", "system:bootstrappers:mine")
    )
