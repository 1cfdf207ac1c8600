"""Routes requests to extension API servers and adds their groups to discovery.

An APIService that references a Service is proxied while it is available, unless its version is served locally. Built-in
substitutes for extension APIs, such as metrics, are served only while no such APIService exists. The resources of each
extension API server are polled and cached, so that discovery never waits for that server.
"""

from kubus.actors.apiserver.aggregator.api_service import api_service_resource, is_available
from kubus.actors.apiserver.aggregator.remote import ExtensionServer, FrontProxy
from kubus.actors.apiserver.customresources.served import ServedResources
from kubus.actors.apiserver.resources.discovery.priorities import API_REGISTRATION_GROUP, GroupVersion, Priority
from kubus.actors.apiserver.storage.cache.entry import DELETED, CacheEvent, Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api import errors
from kubus.api.meta import Object
from kubus.api.objects.resource_lists import Row


class ApiServiceInfo:
    """An APIService that references a Service, with its cached discovery information."""

    def __init__(self, api_service: Object, remote: ExtensionServer) -> None:
        self.api_service = api_service
        self.remote = remote
        self.resources: list[Row] | None = None  # from its APIResourceList
        self.check_at = 0.0  # monotonic time of the next availability check
        self.failed_checks = 0  # since the last one that passed

    @property
    def name(self) -> str:
        return self.api_service["metadata"]["name"]


class Aggregator:
    """An index of the APIServices in the watch cache."""

    def __init__(self, registry: ServedResources, cache: WatchCache, proxy: FrontProxy | None) -> None:
        self._registry = registry
        self._proxy = proxy
        self._all: dict[str, Object] = {}
        self._known: dict[GroupVersion, ApiServiceInfo] = {}
        self.generation = 0  # incremented on every change that affects discovery
        cache.observe(api_service_resource(), self._on_cache_reloaded, self._on_api_service_event)

    def api_services(self) -> dict[str, Object]:
        return dict(self._all)

    def remote_api_services(self) -> list[ApiServiceInfo]:
        return list(self._known.values())

    def is_registered(self, group: str, version: str) -> bool:
        """Return whether an APIService assigns a group version to an extension API server."""
        return (group, version) in self._known

    def versions_of(self, group: str) -> list[str]:
        return [version for known_group, version in self._known if known_group == group]

    def extension_server_for(self, group: str, version: str) -> ExtensionServer | None:
        """Return the extension API server for a group version, or None. Raises ApiError if it is unavailable."""
        known = self._known.get((group, version))
        if known is None or self._is_local(group, version):
            return None
        if not is_available(known.api_service):
            raise errors.unavailable("service unavailable")
        return known.remote

    def priorities(self) -> dict[GroupVersion, Priority]:
        """Return the group and version priorities that the APIServices specify."""
        return {
            _group_version(one): Priority(one["spec"]["groupPriorityMinimum"], one["spec"]["versionPriority"])
            for one in self._all.values()
            if one["spec"].get("group") != API_REGISTRATION_GROUP
        }

    def extension_server_versions(self) -> dict[GroupVersion, Object]:
        """Return the aggregated discovery entry of each version that an extension API server serves."""
        return {
            (known.remote.group, known.remote.version): _version_discovery(known)
            for known in self._proxied_api_services()
        }

    def cache_discovery(self, known: ApiServiceInfo, resources: list[Row] | None) -> None:
        """Cache the discovery response of an extension API server. `resources` is None if discovery failed."""
        if known.resources != resources:
            known.resources = resources
            self.generation += 1

    def openapi_paths(self) -> dict[str, str]:
        """Return the OpenAPI v3 paths of the extension API servers."""
        paths = (f"apis/{known.remote.group}/{known.remote.version}" for known in self._proxied_api_services())
        return {path: f"/openapi/v3/{path}" for path in paths}

    def _proxied_api_services(self) -> list[ApiServiceInfo]:
        return [known for known in self._known.values() if not self._is_local(known.remote.group, known.remote.version)]

    def _is_local(self, group: str, version: str) -> bool:
        return bool(self._registry.resources_in_group_version(group, version))

    def _on_cache_reloaded(self, entries: list[Entry]) -> None:
        self.generation += 1
        self._all.clear()
        for version in list(self._known):
            self._remove_group_version(version)
        for entry in entries:
            self._index_api_service(entry.content())

    def _on_api_service_event(self, event: CacheEvent) -> None:
        self.generation += 1
        api_service = event.entry.content()
        if event.kind != DELETED:
            self._index_api_service(api_service)
            return
        self._all.pop(api_service["metadata"]["name"], None)
        self._remove_group_version(_group_version(api_service))

    def _remove_group_version(self, version: tuple[str, str]) -> None:
        if self._known.pop(version, None) is not None:
            self._registry.resume_serving(*version)

    def _index_api_service(self, api_service: Object) -> None:
        self._all[api_service["metadata"]["name"]] = api_service
        key = _group_version(api_service)
        if not api_service["spec"].get("service"):
            self._remove_group_version(key)
            return
        before = self._known.get(key)
        if before is not None and before.api_service["spec"] == api_service["spec"]:
            before.api_service = api_service
        else:
            self._known[key] = ApiServiceInfo(api_service, ExtensionServer(api_service, self._proxy))
            self._registry.stop_serving(*key)


def _group_version(api_service: Object) -> GroupVersion:
    return api_service["spec"].get("group", ""), api_service["spec"]["version"]


def _version_discovery(known: ApiServiceInfo) -> Object:
    """Convert a cached APIResourceList to an APIVersionDiscovery, which is marked Stale if the list is unavailable."""
    version = {"version": known.remote.version}
    if known.resources is None or not is_available(known.api_service):
        return {**version, "freshness": "Stale"}
    resources: dict[str, Object] = {}
    for row in known.resources:
        name, _, part = row.name.partition("/")
        group, in_version = row.group or known.remote.group, row.version or known.remote.version
        kind = {"group": group, "version": in_version, "kind": row.kind}
        if part and name in resources:
            shown = {"subresource": part, "responseKind": kind, "verbs": row.verbs or []}
            resources[name].setdefault("subresources", []).append(shown)
            continue
        result: Object = {
            "resource": name,
            "responseKind": kind,
            "scope": "Namespaced" if row.namespaced else "Cluster",
            "singularResource": row.singular_name,
            "verbs": row.verbs or [],
        }
        if row.short_names:
            result["shortNames"] = row.short_names
        if row.categories:
            result["categories"] = row.categories
        resources[name] = result
    return {**version, "resources": list(resources.values()), "freshness": "Current"}
