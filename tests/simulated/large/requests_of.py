"""Creates and patches with large objects, in every encoding."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import orjson

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.serializer.protobuf import encode as protobuf
from tests.simulated.large.objects import Place, document

NAMESPACE = "default"


@dataclass(frozen=True)
class Sent:
    """A request. If `is_change` is true, a small version of the object must exist first."""

    method: str
    path: str
    content_type: str
    body: bytes
    is_change: bool


def path_of(api_version: str, kind: str) -> str:
    resource = REGISTRY.by_kind(api_version, kind)
    assert resource is not None, kind
    base = f"/apis/{api_version}" if resource.group else f"/api/{api_version}"
    return f"{base}/namespaces/{NAMESPACE}/{resource.plural}" if resource.namespaced else f"{base}/{resource.plural}"


def small(place: Place) -> dict[str, Any]:
    """Return the small object from which a large one is built."""
    found = document(place.api_version, place.kind)
    return {**found, "metadata": {**found["metadata"], "namespace": NAMESPACE}}


def _created(content_type: str, encode: Callable[[dict[str, Any]], bytes]) -> Callable[[Place, dict[str, Any]], Sent]:
    return lambda place, obj: Sent("POST", path_of(place.api_version, place.kind), content_type, encode(obj), False)


def _changed(content_type: str, encode: Callable[[Place, dict[str, Any]], Any]) -> Callable[..., Sent]:
    def sent(place: Place, obj: dict[str, Any]) -> Sent:
        path = f"{path_of(place.api_version, place.kind)}/{small(place)['metadata']['name']}"
        method = "PATCH" if "patch" in content_type else "PUT"
        query = "?fieldManager=large&force=true" if "apply" in content_type else ""
        return Sent(method, path + query, content_type, orjson.dumps(encode(place, obj)), True)

    return sent


def _operations(place: Place, obj: dict[str, Any]) -> list[dict[str, Any]]:
    return [{"op": "add", "path": f"/{place.path[0]}", "value": obj[place.path[0]]}]


def _whole(place: Place, obj: dict[str, Any]) -> dict[str, Any]:
    return obj


WAYS: dict[str, Callable[[Place, dict[str, Any]], Sent]] = {
    "JSON": _created("application/json", orjson.dumps),
    "YAML": _created("application/yaml", orjson.dumps),  # which JSON is
    "Protobuf": _created("application/vnd.kubernetes.protobuf", protobuf.encode),
    "update": _changed("application/json", _whole),
    "JSON patch": _changed("application/json-patch+json", _operations),
    "merge patch": _changed("application/merge-patch+json", _whole),
    "strategic patch": _changed("application/strategic-merge-patch+json", _whole),
    "apply": _changed("application/apply-patch+yaml", _whole),
}
