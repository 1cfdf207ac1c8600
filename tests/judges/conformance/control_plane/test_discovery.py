"""sig-api-machinery: discovery."""

import json
import re
from typing import Any

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.control_plane.documents import V2, aggregated
from tests.judges.conformance.definitions import DEFINITIONS, definition, established
from tests.judges.conformance.lives import Life, is_discovered
from tests.judges.conformance.pods import Space

pytestmark = pytest.mark.sweep


V2BETA1 = V2.replace("v=v2", "v=v2beta1")
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"

# Of every built-in group and version: one resource, and of the core group all that conformance is about.
BUILT_IN = {
    "v1": "pods nodes configmaps secrets services namespaces endpoints events limitranges resourcequotas "
    "serviceaccounts replicationcontrollers persistentvolumes persistentvolumeclaims podtemplates",
    "admissionregistration.k8s.io/v1": "mutatingwebhookconfigurations validatingwebhookconfigurations "
    "validatingadmissionpolicies validatingadmissionpolicybindings mutatingadmissionpolicies",
    "apiextensions.k8s.io/v1": "customresourcedefinitions",
    "apiregistration.k8s.io/v1": "apiservices",
    "apps/v1": "controllerrevisions daemonsets deployments replicasets statefulsets",
    "authentication.k8s.io/v1": "tokenreviews selfsubjectreviews",
    "authorization.k8s.io/v1": "subjectaccessreviews localsubjectaccessreviews selfsubjectaccessreviews "
    "selfsubjectrulesreviews",
    "autoscaling/v1": "horizontalpodautoscalers",
    "autoscaling/v2": "horizontalpodautoscalers",
    "batch/v1": "jobs cronjobs",
    "certificates.k8s.io/v1": "certificatesigningrequests",
    "coordination.k8s.io/v1": "leases",
    "discovery.k8s.io/v1": "endpointslices",
    "events.k8s.io/v1": "events",
    "flowcontrol.apiserver.k8s.io/v1": "flowschemas prioritylevelconfigurations",
    "networking.k8s.io/v1": "ingresses ingressclasses networkpolicies ipaddresses servicecidrs",
    "node.k8s.io/v1": "runtimeclasses",
    "policy/v1": "poddisruptionbudgets",
    "rbac.authorization.k8s.io/v1": "roles rolebindings clusterroles clusterrolebindings",
    "resource.k8s.io/v1": "deviceclasses resourceclaims resourceclaimtemplates resourceslices",
    "scheduling.k8s.io/v1": "priorityclasses",
    "storage.k8s.io/v1": "storageclasses volumeattachments csidrivers csinodes csistoragecapacities "
    "volumeattributesclasses",
}


def all_are_in(found: dict[str, dict[str, Any]]) -> None:
    missing = {one: set(names.split()) - set(found.get(one, ())) for one, names in BUILT_IN.items()}
    assert {one: names for one, names in missing.items() if names} == {}


def test_aggregated_discovery_interface(api: Api):
    """Aggregated Discovery Interface"""
    found = aggregated(api)
    all_are_in(found)
    pods, deployments = found["v1"]["pods"], found["apps/v1"]["deployments"]
    assert (pods["responseKind"]["kind"], pods["scope"], pods["shortNames"]) == ("Pod", "Namespaced", ["po"])
    versions = {part["subresource"]: part["responseKind"]["version"] for part in pods["subresources"]}
    assert (pods["responseKind"]["version"], versions["status"], versions["eviction"]) == ("", "", "v1")
    assert {"status", "scale"} <= {sub["subresource"] for sub in deployments["subresources"]}

    tag = api.send_request("GET", "/apis", headers={"Accept": V2}).headers["etag"]
    assert api.send_request("GET", "/apis", headers={"Accept": V2, "If-None-Match": tag}).code == 304


def test_aggregated_discovery_endpoint_accept_headers(api: Api):
    """Aggregated Discovery Endpoint Accept Headers"""
    for accept in (V2, f"{V2},application/json", f"{V2},{V2BETA1},application/json", f"application/yaml;q=0.1,{V2}"):
        all_are_in(aggregated(api, accept))
    for path, kind in (("/api", "APIVersions"), ("/apis", "APIGroupList")):
        for accept in ("application/json", "*/*", ""):
            answer = api.send_request("GET", path, headers={"Accept": accept} if accept else {})
            assert (answer.headers["content-type"], json.loads(answer.body)["kind"]) == ("application/json", kind)
    assert api.send_request("GET", "/apis", headers={"Accept": "application/nothing"}).code == 406


def test_the_core_group_names_the_address_of_the_server(api: Api):
    answer = api.send_request("GET", "/api", headers={"Host": "example.test:6443"})
    [found] = json.loads(answer.body)["serverAddressByClientCIDRs"]
    assert found["clientCIDR"] == "0.0.0.0/0"
    assert re.fullmatch(r"[\d.]+:\d+", found["serverAddress"]), "the address does not depend on the request"


def test_aggregated_discovery_interface_crds(api: Api, whole: Space):
    """
    Aggregated Discovery Interface CRDs
    Aggregated Discovery Endpoint Accept Headers CRDs
    """
    with established(whole, definition()) as custom:
        found = aggregated(api)[f"{custom.group}/v1"][custom.plural]
        assert (found["responseKind"]["kind"], found["scope"]) == (custom.kind, "Namespaced")
        assert aggregated(api, f"{V2},{V2BETA1},application/json")[f"{custom.group}/v1"][custom.plural] == found
        assert "deletecollection" in found["verbs"]
    assert custom.plural not in aggregated(api).get(f"{custom.group}/v1", {})
    assert not whole.has(DEFINITIONS, custom.name)


def served_resources(api: Api) -> dict[str, dict[str, Object]]:
    """Return the resources of each group version, by name; all documents must agree."""
    found = {"v1": {item["name"]: item for item in api.json("GET", "/api/v1")["resources"]}}
    for group in api.json("GET", "/apis")["groups"]:
        alone = api.json("GET", f"/apis/{group['name']}")
        assert (alone["preferredVersion"], alone["versions"]) == (group["preferredVersion"], group["versions"])
        for version in group["versions"]:
            listed = api.json("GET", f"/apis/{version['groupVersion']}")
            assert (listed["kind"], listed["groupVersion"]) == ("APIResourceList", version["groupVersion"])
            assert version["groupVersion"] == f"{group['name']}/{version['version']}"
            found[version["groupVersion"]] = {item["name"]: item for item in listed["resources"]}
    assert all(found.values())
    return found


def test_discovery_confirm_the_group_verion_and_a_resourcefrom_each_api_group(api: Api):
    """Discovery, confirm the groupVerion and a resourcefrom each apiGroup"""
    all_are_in(served_resources(api))


def test_each_group_prefers_one_of_its_versions(api: Api):
    """Discovery, confirm the PreferredVersion for each api group"""
    groups = api.json("GET", "/apis/")["groups"]  # upstream's test ends these paths with a slash
    assert groups
    for listed in groups:
        group = api.json("GET", f"/apis/{listed['name']}/")
        assert group["preferredVersion"] in group["versions"]


def test_custom_resource_definitions_are_discovered(whole: Space):
    """Custom Resource Definition, discovery"""
    is_discovered(Life(DEFINITIONS, "CustomResourceDefinition", {}), whole)


def test_confirm_a_server_version(api: Api):
    """Confirm a server version"""
    version = api.json("GET", "/version")
    assert version["major"].isdigit() and version["minor"].isdigit()
    assert version["gitVersion"].startswith(f"v{version['major']}.{version['minor']}.")


def test_api_metadata_http_return(api: Api):
    """API metadata HTTP return"""
    spec = {"resourceAttributes": {"verb": "get", "resource": "pods", "namespace": "default"}}
    kind = "SelfSubjectAccessReview"
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": kind, "spec": spec}
    path = f"/apis/authorization.k8s.io/v1/{kind.lower()}s"
    answer = api.send_request("POST", path, review, {"Accept": TABLE, "Content-Type": "application/json"})
    status = json.loads(answer.body)
    assert (answer.code, status["code"], status["reason"]) == (406, 406, "NotAcceptable")
