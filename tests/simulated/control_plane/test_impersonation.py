"""Constrained impersonation, which limits both the identities that a client can assume and its requests as them."""

import pytest

from tests.judges.conformance.access import Refused
from tests.judges.conformance.pods import Space, container, pod
from tests.simulated.control_plane.support import grant
from tests.support.in_process import StartCluster, spaces_of
from tests.support.in_process_api import InProcessApi

AUTHENTICATION = "authentication.k8s.io"
DEPUTY = "system:serviceaccount:default:default"


def acting_as(space: Space, user: str, token_spec: dict | None = None, **parts: str) -> Space:
    issued = space.api.json("POST", space.path("serviceaccounts", "default", "token"), {"spec": token_spec or {}})
    headers = {f"Impersonate-{name}": value for name, value in {"user": user, **parts}.items()}
    return Space(InProcessApi(space.api.cluster, headers, issued["status"]["token"]), "")


def allow_listing_pods_as_reader(whole: Space) -> None:
    grant(whole, DEPUTY, "impersonate:user-info", AUTHENTICATION, "users", "reader")
    grant(whole, DEPUTY, "impersonate-on:user-info:list", "", "pods")
    grant(whole, "reader", "*", "", "*")


def test_both_the_identity_and_the_request_need_permission(newest):
    space, whole = newest
    allow_listing_pods_as_reader(whole)
    grant(whole, DEPUTY, "impersonate:user-info", AUTHENTICATION, "groups")
    assert acting_as(space, "reader", group="staff").list("pods") == []
    for user, parts, resource, message in [
        ("reader", {}, "secrets", 'cannot impersonate-on:user-info:list resource "secrets"'),
        ("writer", {}, "pods", 'cannot impersonate:user-info resource "users"'),
        ("reader", {"uid": "1"}, "pods", 'cannot impersonate:user-info resource "uids"'),
        ("reader", {"group": "system:masters"}, "pods", "impersonating the system:masters group is not allowed"),
        ("reader", {"extra-scope": "a"}, "pods", "impersonating an invalid key in extra is not allowed"),
        ("system:serviceaccount:a:b", {}, "pods", "cannot impersonate-on:serviceaccount:list"),
        ("system:node:w1", {"group": "system:nodes"}, "pods", 'cannot impersonate resource "users"'),
    ]:
        with pytest.raises(Refused, match=message):
            acting_as(space, user, **parts).list(resource)
    grant(whole, DEPUTY, "impersonate", "", "users", "reader")
    assert acting_as(space, "reader").list("secrets") == []


def test_pod_can_act_only_as_its_own_node(newest):
    space, whole = newest
    grant(whole, DEPUTY, "impersonate:associated-node", AUTHENTICATION, "nodes")
    grant(whole, DEPUTY, "impersonate-on:associated-node:get", "", "nodes")
    name = space.start(pod(container(None), nodeName="w1"))
    bound = {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": name}}
    assert acting_as(space, "system:node:w1", bound).has("nodes", "w1")
    for node, token_spec in (("w2", bound), ("w1", None)):
        with pytest.raises(Refused, match="cannot impersonate-on:arbitrary-node:get"):
            acting_as(space, f"system:node:{node}", token_spec).get("nodes", node)


def test_constrained_verbs_grant_nothing_without_the_gate(start_cluster: StartCluster):
    space, whole = spaces_of(start_cluster(nodes=1, feature_gates={"ConstrainedImpersonation": False}))
    allow_listing_pods_as_reader(whole)
    with pytest.raises(Refused, match='cannot impersonate resource "users"'):
        acting_as(space, "reader").list("pods")
