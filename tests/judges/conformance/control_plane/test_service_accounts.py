"""sig-auth: ServiceAccounts, their tokens, the root CA and access reviews."""

import base64

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import Space
from tests.judges.conformance.watching import watching
from tests.support.in_process_api import InProcessApi

pytestmark = pytest.mark.sweep


ACCOUNTS, ROOT_CA = "serviceaccounts", "kube-root-ca.crt"
RBAC = "rbac.authorization.k8s.io/v1"


def account(name: str, **fields: Object) -> Object:
    metadata = {"name": name, "labels": {"of": name}}
    return {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata, **fields}


def test_service_account_lifecycle_test(space: Space, api: Api):
    """ServiceAccount lifecycle test"""
    with watching(api, space.path(ACCOUNTS), labelSelector="of=life") as watch:
        space.create(ACCOUNTS, account("life"))
        assert watch.until("ADDED", "life")["metadata"]["labels"] == {"of": "life"}
        patched = space.patch(ACCOUNTS, "life", {"automountServiceAccountToken": False})
        assert patched["automountServiceAccountToken"] is False
        listed = api.json("GET", f"/api/v1/{ACCOUNTS}", labelSelector="of=life")["items"]
        assert [(item["metadata"]["name"], item["automountServiceAccountToken"]) for item in listed] == [
            ("life", False)
        ]
        space.delete_all(ACCOUNTS, "of=life")
        watch.until("DELETED", "life")


def test_service_account_update_a_service_account(space: Space):
    """ServiceAccount, update a ServiceAccount"""
    space.create(ACCOUNTS, account("updated", automountServiceAccountToken=False))
    space.modify(ACCOUNTS, "updated", lambda found: found.update(automountServiceAccountToken=True))
    assert space.get(ACCOUNTS, "updated")["automountServiceAccountToken"] is True


def test_service_account_create_and_review_token(space: Space, whole: Space):
    """ServiceAccount, create and review token"""
    space.create(ACCOUNTS, account("robot"))
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"expirationSeconds": 600}}
    token = space.api.json("POST", space.path(ACCOUNTS, "robot", "token"), request)["status"]["token"]
    assert token
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
    status = whole.create("authentication.k8s.io/v1/tokenreviews", review)["status"]
    assert status["authenticated"] is True and not status.get("error")
    assert status["user"]["username"] == f"system:serviceaccount:{space.name}:robot"


def test_root_ca_config_map_test(space: Space, api: Api, whole: Space):
    """RootCA ConfigMap test"""

    def has_it(name: str) -> str:
        return Space(api, name).get("configmaps", ROOT_CA)["data"]["ca.crt"]

    authority = has_it(space.name)
    assert authority == (api.cluster.data_dir / "pki" / "ca.crt").read_text()
    for item in whole.list("namespaces"):
        if item["status"]["phase"] == "Active":
            assert has_it(item["metadata"]["name"]) == authority
    space.delete("configmaps", ROOT_CA)
    space.settle()
    assert has_it(space.name) == authority
    space.patch("configmaps", ROOT_CA, {"data": {"ca.crt": "", "other": "x"}})
    good = {"ca.crt": authority}
    space.settle()
    assert space.get("configmaps", ROOT_CA)["data"] == good, "it is put right"


def test_subject_review_api_operations(space: Space, api: Api, whole: Space):
    """SubjectReview, API Operations"""
    space.create(ACCOUNTS, account("asker"))
    user = f"system:serviceaccount:{space.name}:asker"
    as_it = api.acting_as(user)

    def reviews(verb: str) -> list[bool]:
        attributes = {"verb": verb, "resource": "configmaps", "namespace": space.name}
        spec = {"user": user, "resourceAttributes": attributes}
        kinds = ((whole, "SubjectAccessReview"), (space, "LocalSubjectAccessReview"))
        found = []
        for place, kind in kinds:
            review = {"apiVersion": "authorization.k8s.io/v1", "kind": kind, "spec": spec}
            if place is space:
                review["metadata"] = {"namespace": space.name}
            found.append(place.create(f"authorization.k8s.io/v1/{kind.lower()}s", review)["status"]["allowed"])
        return found

    assert reviews("list") == [False, False]
    assert as_it.send_request("GET", space.path("configmaps")).code == 403
    rules = [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["list"]}]
    metadata = {"metadata": {"name": "lists"}}
    space.create(f"{RBAC}/roles", {"apiVersion": RBAC, "kind": "Role", **metadata, "rules": rules})
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "lists"}
    subjects = [{"kind": "ServiceAccount", "name": "asker", "namespace": space.name}]
    binding = {"apiVersion": RBAC, "kind": "RoleBinding", **metadata, "roleRef": reference, "subjects": subjects}
    space.create(f"{RBAC}/rolebindings", binding)
    assert reviews("list") == [True, True]
    assert as_it.send_request("GET", space.path("configmaps")).code == 200
    assert reviews("delete") == [False, False]
    assert as_it.send_request("DELETE", space.path("configmaps", ROOT_CA)).code == 403


def test_oidc_discovery_is_served_to_service_accounts(space: Space, api: Api):
    """OIDC Discovery (ServiceAccountIssuerDiscovery): the documents are served to every service account"""
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
    token = api.json("POST", space.path(ACCOUNTS, "default", "token"), request)["status"]["token"]
    client = InProcessApi(api.cluster, token=token)
    found = client.json("GET", "/.well-known/openid-configuration")
    claims = base64.urlsafe_b64decode(token.split(".")[1] + "==")
    assert f'"iss":"{found["issuer"]}"'.encode() in claims.replace(b": ", b":")
    assert client.json("GET", "/openid/v1/jwks")["keys"]
