"""An in-process equivalent of `kubectl get -o json`.

Each kubectl process takes 0.1 s of CPU time, and the tests poll thousands of times. `tests.support.cluster` falls back
to kubectl for options that are not implemented here.
"""

import functools
from typing import Any, NamedTuple

from kubus.harness.launched_cluster import LaunchedCluster
from tests.judges.conformance.access import Api

DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
SELECTORS = {"-l": "labelSelector", "--selector": "labelSelector", "--field-selector": "fieldSelector"}

Object = dict[str, Any]


class Unknown(Exception):
    """An error for an unsupported option, or for a resource that is missing from discovery."""


class Resource(NamedTuple):
    api_version: str
    kind: str
    plural: str
    is_namespaced: bool

    def path(self, namespace: str, name: str = "") -> str:
        root = f"/apis/{self.api_version}" if "/" in self.api_version else f"/api/{self.api_version}"
        place = f"{root}/namespaces/{namespace}" if self.is_namespaced and namespace else root
        return f"{place}/{self.plural}/{name}" if name else f"{place}/{self.plural}"


class Wanted(NamedTuple):
    resources: list[str]
    name: str  # "": all of them
    namespace: str  # "": all of them
    query: dict[str, str]


def read(*words: str) -> Wanted:
    """Parse the arguments of `kubectl get`. Raises Unknown for an unsupported option."""
    given, plain, namespace, query = iter(words), [], "default", {}
    for word in given:
        option, has_value, value = word.partition("=")
        if not word.startswith("-"):
            plain.append(word)
        elif word == "-A":
            namespace = ""
        elif word == "-n":
            namespace = next(given)
        elif option in SELECTORS:
            query[SELECTORS[option]] = value if has_value else next(given)
        else:
            raise Unknown(word)
    resources, _, name = plain[0].partition("/")
    return Wanted(resources.split(","), plain[1] if len(plain) > 1 else name, namespace, query)


def get(cluster: LaunchedCluster, *words: str) -> Object:
    """Return an object or a List. Raises Refused for an API error, and Unknown for an unsupported request."""
    wanted = read(*words)
    server = _server_of(cluster, (cluster.data_dir / "kubeconfig").read_text())
    resources = [server.resource(name) for name in wanted.resources]
    if wanted.name:
        return _shown(server.api.json("GET", resources[0].path(wanted.namespace, wanted.name)))
    items: list[Object] = []
    for one in resources:
        found = server.api.json("GET", one.path(wanted.namespace), **wanted.query)["items"]
        items += [{"apiVersion": one.api_version, "kind": one.kind} | _shown(item) for item in found]
    return {"apiVersion": "v1", "kind": "List", "items": items}


def _shown(found: Object) -> Object:
    """Return an object without its managed fields, which kubectl hides by default."""
    return found | {"metadata": {name: value for name, value in found["metadata"].items() if name != "managedFields"}}


class _Server:
    """An API server with cached discovery, which is refreshed when a resource is missing."""

    def __init__(self, cluster: LaunchedCluster):
        self.api = Api(cluster)
        self._resources: dict[str, Resource] = {}

    def resource(self, name: str) -> Resource:
        if name not in self._resources:
            self._resources = _discovered(Api(self.api.cluster, {"Accept": DISCOVERY}))
        if name not in self._resources:
            raise Unknown(name)
        return self._resources[name]


@functools.lru_cache(maxsize=4)
def _server_of(cluster: LaunchedCluster, kubeconfig: str) -> _Server:
    """Return the cached client for a kubeconfig. A changed kubeconfig gets a new client."""
    return _Server(cluster)


def _discovered(api: Api) -> dict[str, Resource]:
    """Return all resources by each of their names. As in kubectl, the first match wins."""
    found: dict[str, Resource] = {}
    groups = [group for root in ("/api", "/apis") for group in api.json("GET", root)["items"]]
    for group in groups:
        group_name = group["metadata"].get("name", "")
        for version in group["versions"]:
            api_version = f"{group_name}/{version['version']}" if group_name else version["version"]
            for each in version.get("resources") or ():
                kind, plural = each["responseKind"]["kind"], each["resource"]
                resource = Resource(api_version, kind, plural, each["scope"] == "Namespaced")
                names = (plural, f"{plural}.{group_name}", each["singularResource"], *(each.get("shortNames") or ()))
                for name in names:
                    found.setdefault(name, resource)
    return found
