"""sig-api-machinery: API aggregation."""

import base64
from collections.abc import Iterator

import pytest

from tests.judges.conformance.access import Api, Refused
from tests.judges.conformance.control_plane.documents import aggregated
from tests.judges.conformance.pods import Space
from tests.judges.conformance.watching import watching
from tests.processes.e2e.extension_server import GROUP, VERSION, ExtensionServer
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(60)]


@pytest.fixture
def extension(api: Api, whole: Space) -> Iterator[ExtensionServer]:
    """An extension API server with its Service and APIService."""
    server = ExtensionServer(api.cluster.data_dir / "pki" / "front-proxy-ca.crt", "sample.default.svc")
    service = {"type": "ExternalName", "externalName": "localhost", "ports": [{"port": server.port}]}
    default = Space(api, "default")
    default.create("services", {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "sample"}, "spec": service})
    yield server
    server.close()
    default.delete("services", "sample")


def test_aggregator_supports_the_sample_apiserver(api: Api, whole: Space, extension: ExtensionServer):
    """aggregator-supports-the-sample-apiserver"""
    services, name = "apiregistration.k8s.io/v1/apiservices", f"{VERSION}.{GROUP}"
    spec = {
        "group": GROUP,
        "version": VERSION,
        "groupPriorityMinimum": 2000,
        "versionPriority": 200,
        "service": {"namespace": "default", "name": "sample", "port": extension.port},
        "caBundle": base64.b64encode(extension.certificate).decode(),
    }
    metadata = {"name": name, "labels": {"of": "sample"}}
    whole.create(
        services,
        {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": metadata, "spec": spec},
    )

    def available() -> bool:
        conditions = whole.get(services, name, "status").get("status", {}).get("conditions", [])
        return any((one["type"], one["status"]) == ("Available", "True") for one in conditions)

    try:
        eventually(available, "the server behind ours is available", 15)
        assert GROUP in {group["name"] for group in api.json("GET", "/apis")["groups"]}
        assert "flunders" in aggregated(api)[f"{GROUP}/{VERSION}"]
        default, flunders = Space(api, "default"), f"{GROUP}/{VERSION}/flunders"
        made = {"apiVersion": f"{GROUP}/{VERSION}", "kind": "Flunder", "metadata": {"name": "one"}}
        assert default.create(flunders, made)["metadata"]["uid"]
        assert [item["metadata"]["name"] for item in default.list(flunders)] == ["one"]
        with watching(api, default.path(flunders)) as watch:
            assert watch.next_of("one", 1) == ["ADDED"]
        assert "kubernetes-admin" in [caller["user"] for caller in extension.callers]
        default.delete(flunders, "one")
        assert not default.has(flunders, "one")
        assert whole.patch(services, name, {"metadata": {"labels": {"p": "q"}}})["metadata"]["labels"]["p"] == "q"
        whole.modify(services, name, lambda found: found["metadata"]["labels"].update(u="v"))
        assert [item["metadata"]["name"] for item in whole.list(services, "of=sample,p=q,u=v")] == [name]
    finally:
        whole.delete_all(services, "of=sample")
    with pytest.raises(Refused):
        api.json("GET", f"/apis/{GROUP}/{VERSION}")
