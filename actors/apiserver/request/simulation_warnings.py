"""Tells the users of kubectl that what they see comes from simulated nodes.

kubectl prints a Warning header on its standard error, so tables and logs stay as scripts expect them. Other clients get
no warning, because an operator would log it for each request. The exception is the creation of a Helm hook, whose
success Helm would otherwise report as a passed test.
"""

from collections.abc import Iterable

from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.server import Server
from kubus.actors.kubelet.messages import SIMULATED_RUNTIME_NAME
from kubus.api.meta import Object
from kubus.api.objects.pods import is_helm_hook

NODES = b"simulated nodes run no containers, although their Pods appear as Running"
LOG = b"the Pod's node is simulated, so no container has run or written a log"
USAGE = b"usage on simulated nodes is not measured; it is taken from the requests or annotations of their Pods"
HOOK = "on a simulated node it ends without running a container, so no test runs in it"
HOOK_RESOURCES = frozenset({"pods", "jobs.batch"})
_MARKER = f'"containerRuntimeVersion":"{SIMULATED_RUNTIME_NAME}:'.encode()  # saves decoding thousands of Nodes


def warn_about_table(server: Server, call: ApiCall, resource: str, name: str | None) -> None:
    """The user has chosen simulated nodes, and needs no reminder for each workload."""
    if resource == "nodes":
        warn_if_simulated(server, call, NODES, [name] if name else None)


def warn_if_simulated(server: Server, call: ApiCall, warning: bytes, names: Iterable[str] | None = None) -> None:
    """Add a warning to the response if one of the named Nodes, or of all Nodes, is simulated."""
    if call.user_agent.startswith("kubectl") and _has_simulated_node(server, names):
        call.response_headers += b'warning: 299 - "%b"\r\n' % warning


def helm_hook_warnings(server: Server, resource: str, obj: Object) -> list[str]:
    """Return the warnings for a new object."""
    if resource not in HOOK_RESOURCES or not is_helm_hook(obj) or not _has_simulated_node(server, None):
        return []
    return [f"{obj['metadata'].get('name', '')} is a Helm hook; {HOOK}"]


def _has_simulated_node(server: Server, names: Iterable[str] | None) -> bool:
    nodes = server.registry.builtin("nodes")
    entries = server.cache.for_resource(nodes).entries
    selected = entries.values() if names is None else (entries.get(nodes.key(None, name)) for name in names)
    return any(entry is not None and _MARKER in entry.body for entry in selected)
