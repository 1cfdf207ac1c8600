"""sig-network: Service, Endpoints and EndpointSlice objects, without traffic."""

import statistics
from typing import Any

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import Space, condition_of, container, pod
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep

SLICES = "discovery.k8s.io/v1/endpointslices"
LATENCIES = 100


def service(name: str, *ports: Object, **spec: Any) -> Object:
    metadata = {"name": name, "labels": {"of": name}}
    fields = {"ports": list(ports) or [{"port": 80}], **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": fields}


def start(space: Space, name: str, label: str, **ports: int) -> str:
    """Start a pod with named ports; return its address once it is ready."""
    named = [{"name": port, "containerPort": number} for port, number in ports.items()]
    space.start(pod(container(None, ports=named), name=name, labels={"app": label}))
    return str(space.ready(name)["status"]["podIP"])


def endpoints_of(space: Space, name: str) -> dict[str, set[int]]:
    """Return the ports of each address of the Endpoints object, which must be there."""
    found: dict[str, set[int]] = {}
    for subset in space.get("endpoints", name).get("subsets") or ():
        for address in subset.get("addresses") or ():
            found.setdefault(address["ip"], set()).update(port["port"] for port in subset["ports"])
    return found


def slices_of(space: Space, name: str) -> list[Object]:
    return space.list(SLICES, f"kubernetes.io/service-name={name}")


def sliced(space: Space, name: str) -> dict[str, set[int]]:
    found: dict[str, set[int]] = {}
    for one in slices_of(space, name):
        for endpoint in one["endpoints"] or ():
            if endpoint["conditions"]["ready"]:
                found.setdefault(endpoint["addresses"][0], set()).update(port["port"] for port in one["ports"] or ())
    return found


def become(space: Space, name: str, wanted: dict[str, set[int]]) -> None:
    space.settle()
    assert endpoints_of(space, name) == sliced(space, name) == wanted, f"{name} has {wanted}"


def test_find_kubernetes_service_in_default_namespace(whole: Space):
    """Find Kubernetes Service in default Namespace"""
    found = [(item["metadata"]["namespace"], item["metadata"]["name"]) for item in whole.list("services")]
    assert ("default", "kubernetes") in found


def test_kubernetes_service_has_an_https_port(api: Api):
    """Kubernetes Service"""
    (port,) = Space(api, "default").get("services", "kubernetes")["spec"]["ports"]
    assert (port["name"], port["port"]) == ("https", 443)


def test_collection_of_services_is_deleted(space: Space):
    """Service, deletes a collection of services"""
    for name in ("a", "b", "c"):
        space.create("services", service(name))
    assert len(space.list("services")) == 3
    space.delete_all("services", "of in (a,c)")
    assert [item["metadata"]["name"] for item in space.list("services")] == ["b"]


def test_endpoints_list_the_matching_pods(space: Space):
    """Endpoints, creation/deletion"""
    first, second = start(space, "first", "web", http=3000), start(space, "second", "web", http=3001)
    cases = {
        "numbered": (3000, "web", {first: {3000}, second: {3000}}),
        "named": ("http", "web", {first: {3000}, second: {3001}}),
        "unmatched": (3000, "nobody", {}),
    }
    for name, (target, label, expected) in cases.items():
        space.create(
            "services", service(name, {"name": "web", "port": 80, "targetPort": target}, selector={"app": label})
        )
        become(space, name, expected)
    subsets = space.get("endpoints", "named")["subsets"]
    assert [(port["name"], port["protocol"]) for subset in subsets for port in subset["ports"]] == [("web", "TCP")] * 2
    targets = {address["ip"]: address["targetRef"] for subset in subsets for address in subset["addresses"]}
    for found in space.list("pods"):
        identity = {key: found["metadata"][key] for key in ("namespace", "name", "uid")}
        assert targets[found["status"]["podIP"]] == {"kind": "Pod", **identity}


def test_endpoints_empty_service(space: Space):
    """
    Endpoints, "empty" Service
    EndpointSlice, "empty" Service
    """
    space.create("services", service("empty", selector={"app": "nobody"}))
    become(space, "empty", {})
    (placeholder,) = slices_of(space, "empty")
    manager = placeholder["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"]
    assert manager == "endpointslice-controller.k8s.io" and not placeholder["endpoints"]
    space.delete("services", "empty")
    space.settle()
    assert not space.has("endpoints", "empty"), "its Endpoints are gone"
    assert slices_of(space, "empty") == [], "its slices are gone"


def test_endpoint_slice_creation_deletion(space: Space):
    """EndpointSlice, creation/deletion"""
    port = {"name": "http", "port": 80, "targetPort": "web"}
    space.create("services", service("sliced", port, selector={"app": "sliced"}))
    addresses = {start(space, f"sliced-{number}", "sliced", web=3000 + number) for number in range(2)}
    space.settle()
    assert set(sliced(space, "sliced")) == set(endpoints_of(space, "sliced")) == addresses, "both are in"
    found = slices_of(space, "sliced")
    assert {port["port"] for one in found for port in one["ports"]} == {3000, 3001}
    assert {endpoint["targetRef"]["name"] for one in found for endpoint in one["endpoints"]} == {"sliced-0", "sliced-1"}
    space.delete("services", "sliced")
    space.settle()
    assert slices_of(space, "sliced") == [], "the slices are gone"
    assert not space.has("endpoints", "sliced"), "its Endpoints are gone"


def test_service_endpoints(space: Space):
    """Service, endpoints"""
    space.create("services", service("follows", {"port": 80, "targetPort": 8080}, selector={"app": "follows"}))
    become(space, "follows", {})
    first = start(space, "follows-1", "follows", web=8080)
    become(space, "follows", {first: {8080}})
    second = start(space, "follows-2", "follows", web=8080)
    become(space, "follows", {first: {8080}, second: {8080}})
    space.delete("pods", "follows-2", grace_s=0)
    become(space, "follows", {first: {8080}})
    space.delete("pods", "follows-1", grace_s=0)
    become(space, "follows", {})


def test_service_endpoints_with_multiple_ports(space: Space):
    """Service, endpoints with multiple ports"""
    ports = ({"name": "one", "port": 80, "targetPort": "first"}, {"name": "two", "port": 81, "targetPort": "second"})
    space.create("services", service("ports", *ports, selector={"app": "ports"}))
    become(space, "ports", {})
    first = start(space, "ports-1", "ports", first=100)
    become(space, "ports", {first: {100}})
    second = start(space, "ports-2", "ports", second=101)
    become(space, "ports", {first: {100}, second: {101}})
    space.delete("pods", "ports-1", grace_s=0)
    become(space, "ports", {second: {101}})
    space.delete("pods", "ports-2", grace_s=0)
    become(space, "ports", {})


def test_endpoint_resource_lifecycle(space: Space, api: Api):
    """Endpoint resource lifecycle"""
    metadata = {"name": "own", "labels": {"static": "yes"}}
    subsets = [{"addresses": [{"ip": "10.0.0.24"}], "ports": [{"name": "http", "port": 80, "protocol": "TCP"}]}]
    with watching(api, space.path("endpoints"), labelSelector="static=yes") as watch:
        space.create("endpoints", {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets})
        watch.until("ADDED", "own")
        everywhere = api.json("GET", "/api/v1/endpoints", labelSelector="static=yes")["items"]
        assert [item["metadata"]["name"] for item in everywhere] == ["own"]
        space.modify("endpoints", "own", lambda found: found["metadata"]["labels"].update(updated="yes"))
        assert watch.until("MODIFIED", "own")["metadata"]["labels"]["updated"] == "yes"
        other = [{"addresses": [{"ip": "10.0.0.25"}], "ports": [{"name": "http-test", "port": 8080}]}]
        space.patch("endpoints", "own", {"metadata": {"labels": {"patched": "yes"}}, "subsets": other})
        found = watch.until("MODIFIED", "own")
        assert (found["metadata"]["labels"]["patched"], endpoints_of(space, "own")) == ("yes", {"10.0.0.25": {8080}})
        space.delete_all("endpoints", "static=yes")
        watch.until("DELETED", "own")


def test_endpoint_slice_mirroring(space: Space, api: Api):
    """EndpointSlice Mirroring"""
    served = {item["name"]: item for item in api.json("GET", "/apis/discovery.k8s.io/v1")["resources"]}
    assert served["endpointslices"]["kind"] == "EndpointSlice"
    space.create("services", service("mirrored", {"name": "example", "port": 80}))
    subsets = [{"addresses": [{"ip": "10.1.2.3"}], "ports": [{"name": "example", "port": 80, "protocol": "TCP"}]}]
    made = {"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "mirrored"}, "subsets": subsets}
    space.create("endpoints", made)
    become(space, "mirrored", {"10.1.2.3": {80}})
    (found,) = slices_of(space, "mirrored")
    assert (found["addressType"], found["ports"][0]["name"]) == ("IPv4", "example")
    other = [{"addresses": [{"ip": "10.2.3.4"}], "ports": [{"name": "example", "port": 9090, "protocol": "TCP"}]}]
    space.modify("endpoints", "mirrored", lambda one: one.update(subsets=other))
    become(space, "mirrored", {"10.2.3.4": {9090}})
    space.delete("endpoints", "mirrored")
    space.settle()
    assert slices_of(space, "mirrored") == [], "the slice is gone"


def test_service_complete_service_status_lifecycle(space: Space, api: Api):
    """Service, complete ServiceStatus lifecycle"""
    with watching(api, space.path("services"), labelSelector="of=status") as watch:
        space.create("services", service("status", type="LoadBalancer", loadBalancerClass="example.com/of-nobody"))
        watch.until("ADDED", "status")
        assert space.get("services", "status", "status")["status"] == {"loadBalancer": {}}
        ingress = {"loadBalancer": {"ingress": [{"ip": "203.0.113.1"}]}}
        patched = {"metadata": {"annotations": {"patched": "yes"}}, "status": ingress}
        space.patch("services", "status", patched, "status")
        found = watch.until("MODIFIED", "status")
        assert found["status"]["loadBalancer"]["ingress"][0]["ip"] == "203.0.113.1"
        assert found["metadata"]["annotations"] == {"patched": "yes"}
        condition = {"type": "StatusUpdate", "status": "True", "reason": "E2E", "message": "Set from an e2e test"}
        condition["lastTransitionTime"] = "2026-01-01T00:00:00Z"
        space.modify("services", "status", lambda one: one["status"].update(conditions=[condition]), "status")
        assert condition_of(watch.until("MODIFIED", "status"), "StatusUpdate") == "True"
        space.patch("services", "status", {"metadata": {"labels": {"patched": "yes"}}})
        assert watch.until("MODIFIED", "status")["metadata"]["labels"]["patched"] == "yes"
        space.delete("services", "status")
        watch.until("DELETED", "status")


def test_service_endpoint_latency_thresholds(space: Space):
    """Service endpoint latency, thresholds"""
    start(space, "latency", "latency", web=80)
    cluster, latencies_s = space.api.cluster, []
    with watching(space.api, space.path("endpoints")) as watch:
        for number in range(LATENCIES):
            name, began_s = f"latency-{number}", cluster.now_s
            space.create("services", service(name, selector={"app": "latency"}))
            assert watch.until("ADDED", name)["subsets"][0]["addresses"]
            latencies_s.append(cluster.now_s - began_s)
            space.delete("services", name)
    percentiles = statistics.quantiles(latencies_s, n=100)
    assert percentiles[49] < 20
    assert percentiles[89] < 50
