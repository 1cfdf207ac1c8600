"""Build unaggregated and aggregated (apidiscovery.k8s.io/v2) discovery documents.

Local resources come from the registry. `AggregatedApis` supplies APIService priorities and the resources of extension
API servers. The document of each group version is cached until its resources change, because clients repeat discovery
after every CRD change and there may be thousands of CRDs.
"""

import base64
import functools
import hashlib
import platform
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import orjson

from kubus.actors.apiserver.resources.discovery.priorities import (
    GroupVersion,
    Priority,
    default_priority,
    sort_by_priority,
)
from kubus.actors.apiserver.resources.resource import Registry, Resource, Subresource
from kubus.api import features
from kubus.runtime.system.architecture import go_architecture
from kubus.runtime.time_slice import Steps

_SOURCE_DIRECTORY = Path(__file__).resolve().parents[2]


def version_info() -> dict[str, str]:
    """Return the /version response.

    Kubus has no build step, so gitCommit is a digest of the API server's source files.
    """
    minor = features.current().minor
    emulation = {"emulationMajor": "1", "emulationMinor": str(minor)}
    emulation |= {"minCompatibilityMajor": "1", "minCompatibilityMinor": str(minor - 1)}
    return {
        "major": "1",
        "minor": str(minor),
        **(emulation if features.enabled("VersionReportsEmulation") else {}),
        "gitVersion": features.current().git_version,
        "gitCommit": source_code_digest(),
        "gitTreeState": "archive",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": f"{platform.python_implementation().lower()}{platform.python_version()}",
        "compiler": platform.python_implementation(),
        "platform": f"{platform.system().lower()}/{go_architecture(platform.machine())}",
    }


@functools.cache
def source_code_digest() -> str:
    """Return a digest of the API server's source files, with the length of a Git commit hash."""
    digest = hashlib.sha1(usedforsecurity=False)
    for path in sorted(_SOURCE_DIRECTORY.rglob("*.py")):
        digest.update(path.relative_to(_SOURCE_DIRECTORY).as_posix().encode() + b"\0" + path.read_bytes())
    return digest.hexdigest()


STORAGE_HASH_BYTES = 8  # of a storageVersionHash, as in Kubernetes
_DISCOVERY_LIST_PREFIX = (
    b'{"kind":"APIGroupDiscoveryList","apiVersion":"apidiscovery.k8s.io/v2","metadata":{},"items":['
)


class AggregatedApis(Protocol):
    """The discovery information that the aggregation layer provides."""

    generation: int  # incremented on every change

    def priorities(self) -> Mapping[GroupVersion, Priority]:
        """Return the priorities that the APIServices specify."""

    def extension_server_versions(self) -> Mapping[GroupVersion, dict[str, Any]]:
        """Return the aggregated discovery entry of each group version that an extension API server serves."""


class NoAggregatedApis:
    """The discovery information of an API server that has no APIServices."""

    generation = 0

    def priorities(self) -> Mapping[GroupVersion, Priority]:
        return {}

    def extension_server_versions(self) -> Mapping[GroupVersion, dict[str, Any]]:
        return {}


class DocumentWithETag(NamedTuple):
    body: bytes
    tag: str


class _CachedGroupVersion(NamedTuple):
    rows: list[Resource]
    body: bytes


class Discovery:
    """The discovery documents of the local registry and the aggregated APIs."""

    def __init__(self, registry: Registry, others: AggregatedApis | None = None) -> None:
        self._registry = registry
        self.others: AggregatedApis = others or NoAggregatedApis()
        self._seen = (-1, -1)
        self._orders: dict[bool, dict[str, list[str]]] = {}
        self._documents: dict[bool, DocumentWithETag] = {}
        self._versions: dict[GroupVersion, _CachedGroupVersion] = {}

    def groups(self, by_api_service: bool = False) -> dict[str, list[str]]:
        """Return the versions of each group, with groups and versions in priority order."""
        self._invalidate_if_changed()
        if by_api_service not in self._orders:
            specified = self.others.priorities()
            found = {(group, version) for group, versions in self._registry.groups().items() for version in versions}
            found |= self.others.extension_server_versions().keys()
            priorities = {one: specified.get(one) or default_priority(*one) for one in found}
            self._orders[by_api_service] = sort_by_priority(priorities, by_api_service)
        return self._orders[by_api_service]

    def api_group_list(self) -> dict[str, Any]:
        """Return the response for /apis."""
        groups = [_build_api_group(group, versions) for group, versions in self.groups(True).items() if group]
        return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}

    def api_group(self, group: str) -> dict[str, Any] | None:
        """Return the response for /apis/GROUP, or None if the group does not exist."""
        versions = self.groups(True).get(group)
        if not group or not versions:
            return None
        return {"kind": "APIGroup", "apiVersion": "v1", **_build_api_group(group, versions)}

    def aggregated_document(self, core_only: bool) -> Steps[DocumentWithETag]:
        """Return the APIGroupDiscoveryList of /api (the core group only) or of /apis (all the others)."""
        self._invalidate_if_changed()
        if core_only in self._documents:
            return self._documents[core_only]
        seen, remote, items = self._seen, self.others.extension_server_versions(), []
        for group, versions in self.groups().items():
            if (group == "") != core_only:
                continue
            made = []
            for version in versions:
                if (other := remote.get((group, version))) is None:
                    made.append((yield from self._encode_group_version(group, version)))
                else:
                    made.append(orjson.dumps(other))
            metadata = orjson.dumps({"name": group} if group else {})
            items.append(b'{"metadata":%b,"versions":[%b]}' % (metadata, b",".join(made)))
        body = _DISCOVERY_LIST_PREFIX + b",".join(items) + b"]}\n"
        tagged = DocumentWithETag(body, hashlib.sha256(body).hexdigest().upper())
        if seen == self._seen:
            self._documents[core_only] = tagged
        return tagged

    def _encode_group_version(self, group: str, version: str) -> Steps[bytes]:
        rows, cached = self._registry.resources_in_group_version(group, version), self._versions.get((group, version))
        if cached is None or cached.rows != rows:
            cached = self._versions[group, version] = _CachedGroupVersion(
                rows, orjson.dumps(_build_version_discovery(version, rows))
            )
            yield
        return cached.body

    def _invalidate_if_changed(self) -> None:
        """Invalidate cached documents if the registry or the APIServices changed."""
        seen = (self._registry.generation, self.others.generation)
        if seen != self._seen:
            self._seen = seen
            self._orders.clear()
            self._documents.clear()
            for gone in [one for one in self._versions if not self._registry.resources_in_group_version(*one)]:
                del self._versions[gone]


def api_versions(server_address: str = "") -> dict[str, Any]:
    """Return the response for /api."""
    addresses = [{"clientCIDR": "0.0.0.0/0", "serverAddress": server_address}] if server_address else []
    return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": addresses}


def _build_api_group(group: str, versions: list[str]) -> dict[str, Any]:
    forms = [{"groupVersion": f"{group}/{version}", "version": version} for version in versions]
    return {"name": group, "versions": forms, "preferredVersion": forms[0]}


def api_resource_list(group: str, version: str, registry: Registry) -> dict[str, Any] | None:
    """Return the response for /apis/GROUP/VERSION or /api/v1, or None if the version does not exist."""
    resources = registry.resources_in_group_version(group, version)
    if not resources:
        return None
    rows: list[dict[str, Any]] = []
    for resource in resources:
        rows.append(_build_api_resource(resource))
        rows += [_build_api_subresource(resource, part) for part in resource.subresources.values()]
    rows.sort(key=lambda row: row["name"])
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": resources[0].api_version, "resources": rows}


def _build_api_resource(resource: Resource) -> dict[str, Any]:
    row: dict[str, Any] = {
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "kind": resource.kind,
        "verbs": list(resource.verbs),
    }
    if resource.short_names:
        row["shortNames"] = list(resource.short_names)
    if resource.categories:
        row["categories"] = list(resource.categories)
    if not resource.is_virtual:
        row["storageVersionHash"] = _storage_version_hash(resource)
    return row


def _storage_version_hash(resource: Resource) -> str:
    """Return the storageVersionHash, which storage migrators compare to detect a new storage version."""
    group, _, version = resource.stored_api_version.rpartition("/")
    if group == "apiextensions.k8s.io":  # Kubernetes stores CRDs in a version that it does not serve
        version = "v1beta1"
    digest = hashlib.sha256(f"{group}/{version}/{resource.kind}".encode()).digest()
    return base64.b64encode(digest[:STORAGE_HASH_BYTES]).decode()


def _build_api_subresource(resource: Resource, part: Subresource) -> dict[str, Any]:
    row: dict[str, Any] = {
        "name": f"{resource.plural}/{part.name}",
        "singularName": "",
        "namespaced": resource.namespaced,
        "kind": part.kind,
        "verbs": list(part.verbs),
    }
    if part.group_version != resource.api_version:
        row |= {"group": part.group, "version": part.version}
    return row


def _build_version_discovery(version: str, rows: list[Resource]) -> dict[str, Any]:
    resources = sorted(map(_build_resource_discovery, rows), key=lambda row: row["resource"])
    return {"version": version, "resources": resources, "freshness": "Current"}


def _response_kind(resource: Resource, api_version: str, kind: str) -> dict[str, str]:
    """As in Kubernetes, a built-in resource leaves the group and version empty if they are its own."""
    is_implied = resource.custom is None and api_version == resource.api_version
    group, _, version = ("" if is_implied else api_version).rpartition("/")
    return {"group": group, "version": version, "kind": kind}


def _build_resource_discovery(resource: Resource) -> dict[str, Any]:
    row: dict[str, Any] = {
        "resource": resource.plural,
        "responseKind": _response_kind(resource, resource.api_version, resource.kind),
        "scope": "Namespaced" if resource.namespaced else "Cluster",
        "singularResource": resource.singular,
        "verbs": list(resource.verbs),
    }
    if resource.short_names:
        row["shortNames"] = list(resource.short_names)
    if resource.categories:
        row["categories"] = list(resource.categories)
    if resource.subresources:
        row["subresources"] = [
            {
                "subresource": part.name,
                "responseKind": _response_kind(resource, part.group_version, part.kind),
                "verbs": list(part.verbs),
            }
            for part in sorted(resource.subresources.values(), key=lambda part: part.name)
        ]
    return row
