"""The sample manifests of all kinds, and their API paths."""

from pathlib import Path
from typing import Any

import yaml

from tests.actors.apiserver.api_harness import Api

DOCUMENTS: list[dict[str, Any]] = list(yaml.safe_load_all(Path(__file__).with_name("documents.yaml").read_text()))


def path_of(api: Api, obj: dict[str, Any]) -> str:
    resource = api.server.registry.by_kind(obj["apiVersion"], obj["kind"])
    base = f"/apis/{resource.group}/{resource.version}" if resource.group else f"/api/{resource.version}"
    where = f"/namespaces/{obj['metadata']['namespace']}" if resource.namespaced else ""
    return f"{base}{where}/{resource.plural}"
