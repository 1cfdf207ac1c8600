"""An operator works with exactly the RBAC of its conduct report, and is denied without any one permission."""

import base64
import copy
import uuid
from collections.abc import Iterator
from functools import partial
from types import SimpleNamespace

import pytest
import yaml

import kubus
from kubus.actors.apiserver.fault_injection.messages import InjectRequest, RecordingRequest, RecordRequest
from kubus.cluster.client.connection import load_actor_directory
from kubus.explore.conduct import conduct_report
from tests.judges.conformance.access import MERGE, TIMEOUT_S, Api, Refused
from tests.judges.differential.reference import Reference
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

USER = "tenant-operator"
APPLY = "application/apply-patch+yaml"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
CORE_DEFAULT, RBAC_DEFAULT = "/api/v1/namespaces/default", f"{RBAC}/namespaces/default"


def reconcile(api: Api) -> None:
    """Set up a new tenant. Most of these requests need more than a rule for their verb and resource."""
    name = f"tenant-{uuid.uuid4().hex}"
    named = {"metadata": {"name": name}}
    api.request("GET", "/apis/apps/v1")
    api.request("GET", "/openid/v1/jwks")
    api.request("GET", "/api/v1/namespaces/default")
    api.request("GET", "/api/v1/configmaps")
    api.request("GET", f"{CORE_DEFAULT}/configmaps")
    api.request("GET", "/api/v1/namespaces/kube-public/secrets")
    service = {"apiVersion": "v1", "kind": "Service", "spec": {"clusterIP": "None"}} | named
    api.request("PATCH", f"{CORE_DEFAULT}/services/{name}", service, APPLY, fieldManager=USER)
    api.request("PATCH", f"{CORE_DEFAULT}/services/{name}/status", {"status": {}}, MERGE)
    api.request("PUT", f"/apis/coordination.k8s.io/v1/namespaces/default/leases/{name}", named)
    rules = [{"apiGroups": [""], "resources": ["pods/log"], "verbs": ["get"]}]
    api.request("POST", f"{RBAC_DEFAULT}/roles", named | {"rules": rules})
    for kind, role in (("Role", name), ("ClusterRole", "cluster-admin")):
        api.request("POST", f"{RBAC_DEFAULT}/rolebindings", binding(f"{name}-{kind}", kind, role, name))


def binding(name: str, kind: str, role: str, user: str) -> dict:
    subjects = [{"kind": "User", "name": user}]
    return {"metadata": {"name": name}, "roleRef": {"kind": kind, "name": role}, "subjects": subjects}


def is_allowed(operator: Api) -> bool:
    try:
        reconcile(operator)
    except Refused as refused:
        if refused.code != 403:
            raise
        return False
    return True


@pytest.fixture(scope="module")
def generated(simulated_cluster: Cluster) -> list[dict]:
    """The least RBAC, from a recording in which the operator is an administrator."""
    admin = Api(simulated_cluster)
    operator = admin.acting_as(USER)
    admin.request("POST", f"{RBAC}/clusterrolebindings", binding(USER, "ClusterRole", "cluster-admin", USER))
    eventually(lambda: is_allowed(operator), "the operator is an administrator")
    with kubus.connect(simulated_cluster.data_dir) as running:
        (server,) = load_actor_directory(running.data_dir, running._run_dir).work_of_role("apiserver")
        send = partial(running._actor_client.request, server, timeout_s=TIMEOUT_S)
        send(RecordRequest(USER))
        send(InjectRequest())
        reconcile(operator)
        recording = send(RecordingRequest()).requests
        send(RecordRequest())
    admin.request("DELETE", f"{RBAC}/clusterrolebindings/{USER}")
    eventually(lambda: not is_allowed(operator), "the operator has no permissions")
    objects = [
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind} | obj
        for kind in ("Role", "RoleBinding")
        for obj in admin.json("GET", f"{RBAC}/{kind.lower()}s")["items"]
    ]
    return list(yaml.safe_load_all(conduct_report(recording, objects, user=USER).rbac))


def apply(admin: Api, obj: dict) -> None:
    namespace = obj["metadata"].get("namespace")
    place = f"{RBAC}/namespaces/{namespace}" if namespace else RBAC
    admin.request("PATCH", f"{place}/{obj['kind'].lower()}s/{obj['metadata']['name']}", obj, APPLY, fieldManager="test")


def without_one_verb(role: dict) -> Iterator[tuple[str, dict]]:
    for number, rule in enumerate(role.get("rules", ())):
        for verb in rule["verbs"]:
            reduced = copy.deepcopy(role)
            reduced["rules"][number]["verbs"].remove(verb)
            reduced["rules"] = [each for each in reduced["rules"] if each["verbs"]]
            yield f"{verb} of {rule}", reduced


def check_is_sufficient_and_minimal(admin: Api, operator: Api, generated: list[dict]) -> None:
    for obj in generated:
        apply(admin, obj)
    removals = [(role, *each) for role in generated for each in without_one_verb(role)]
    assert len(removals) == 13
    for role, removed, reduced in removals:
        eventually(lambda: is_allowed(operator), "the operator works with the generated RBAC")
        apply(admin, reduced)
        eventually(lambda: not is_allowed(operator), f"the operator is denied without {removed}")
        apply(admin, role)


def test_generated_rbac_is_sufficient_and_minimal(simulated_cluster, generated):
    admin = Api(simulated_cluster)
    check_is_sufficient_and_minimal(admin, admin.acting_as(USER), generated)


@pytest.mark.long
def test_generated_rbac_is_sufficient_and_minimal_in_kubernetes(generated, tmp_path):
    with Reference() as reference:
        authority = base64.b64encode((reference.directory / "certs" / "apiserver.crt").read_bytes()).decode()
        cluster = {"server": reference.url, "certificate-authority-data": authority}
        (tmp_path / "kubeconfig").write_text(yaml.safe_dump({"clusters": [{"cluster": cluster}]}))
        place = SimpleNamespace(data_dir=tmp_path, namespace="")
        admin, operator = (Api(place, headers, reference.token) for headers in ({}, {"Impersonate-User": USER}))
        eventually(lambda: admin.request("GET", "/api/v1/namespaces/kube-public"), "the system namespaces exist")
        check_is_sufficient_and_minimal(admin, operator, generated)
