"""Reads the discovery and OpenAPI documents."""

import json

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.definitions import Custom

V2 = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


def aggregated(api: Api, accept: str = V2) -> dict[str, dict[str, Object]]:
    """Return the resources of the aggregated documents, by group version and name."""
    found: dict[str, dict[str, Object]] = {}
    for path in ("/api", "/apis"):
        answer = api.send_request("GET", path, headers={"Accept": accept})
        assert answer.headers["content-type"] == V2
        listed = json.loads(answer.body)
        assert (listed["kind"], listed["apiVersion"]) == ("APIGroupDiscoveryList", "apidiscovery.k8s.io/v2")
        for group in listed["items"]:
            for version in group["versions"]:
                name = group["metadata"].get("name", "")
                of_version = f"{name}/{version['version']}" if name else version["version"]
                found[of_version] = {item["resource"]: item for item in version["resources"]}
    return found


def described(text: str) -> Object:
    return {"type": "object", "description": text, "properties": {"spec": {"type": "object"}}}


def descriptions(api: Api, custom: Custom, of_version: str) -> tuple[str, str]:
    """Return the OpenAPI v2 and v3 descriptions of one version of a kind, or nothing if it is not published."""
    name = f"{'.'.join(reversed(custom.group.split('.')))}.{of_version}.{custom.kind}"
    v2 = api.json("GET", "/openapi/v2")["definitions"].get(name, {})
    path = f"apis/{custom.group}/{of_version}"
    if path not in api.json("GET", "/openapi/v3")["paths"]:
        return v2.get("description", ""), ""
    schemas = api.json("GET", f"/openapi/v3/{path}")["components"]["schemas"]
    return v2.get("description", ""), schemas.get(name, {}).get("description", "")


def is_published(api: Api, custom: Custom, of_version: str, text: str, *, is_free_form: bool = False) -> None:
    """Kubernetes publishes a kind that preserves unknown fields as a bare object in v2."""
    expected = "" if is_free_form else text, text
    api.wait_for(lambda: descriptions(api, custom, of_version) == expected, f"{of_version} is published", 15)
