"""Tells the users of kubectl that what they see comes from simulated nodes.

kubectl prints a Warning header on its standard error, so tables and logs stay as scripts expect them. Other clients get
no warning, because an operator would log it for each request. The exception is a Helm test, because Helm
reports its failure without the reason.
"""

from collections.abc import Iterable

from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.server import Server
from kubus.actors.kubelet.messages import SIMULATED_RUNTIME_NAME
from kubus.api.meta import Object
from kubus.api.objects.pods import HELM_HOOK, marks_helm_test

NODES = b"simulated nodes run no containers, although their Pods appear as Running"
LOG = b"the Pod's node is simulated, so no container has run or written a log"
USAGE = b"usage on simulated nodes is not measured; it is taken from the requests or annotations of their Pods"
HELM_TEST = "on a simulated node, it fails unless its Pod has the annotation simulated.kubus.dev/exit-code"
_MARKER = f'"containerRuntimeVersion":"{SIMULATED_RUNTIME_NAME}:'.encode()  # saves decoding thousands of Nodes


def warn_about_table(server: Server, call: ApiCall, resource: str, name: str | None) -> None:
    """The user has chosen simulated nodes, and needs no reminder for each workload."""
    if resource == "nodes":
        warn_if_simulated(server, call, NODES, [name] if name else None)


def warn_if_simulated(server: Server, call: ApiCall, warning: bytes, names: Iterable[str] | None = None) -> None:
    """Add a warning to the response if one of the named Nodes, or of all Nodes, is simulated."""
    if call.user_agent.startswith("kubectl") and _has_simulated_node(server, names):
        call.response_headers += b'warning: 299 - "%b"\r\n' % warning


def prepare_helm_test(server: Server, resource: str, obj: Object) -> list[str]:
    """Return the warnings for a new object. A Job's Pods are marked as tests too, because a kubelet sees only them."""
    annotations = obj["metadata"].get("annotations")
    if not annotations or resource not in ("pods", "jobs.batch"):
        return []
    if not marks_helm_test(annotations) or not _has_simulated_node(server, None):
        return []
    of_pod = annotations
    if resource == "jobs.batch":
        holder = obj
        for key in ("spec", "template", "metadata", "annotations"):
            holder[key] = holder.get(key) or {}
            holder = holder[key]
        of_pod = holder
        of_pod[HELM_HOOK] = annotations[HELM_HOOK]
    has_result = any(key.startswith("simulated.kubus.dev/") and key.endswith("exit-code") for key in of_pod)
    return [] if has_result else [f"{obj['metadata'].get('name', '')} is a Helm test; {HELM_TEST}"]


def _has_simulated_node(server: Server, names: Iterable[str] | None) -> bool:
    nodes = server.registry.builtin("nodes")
    entries = server.cache.for_resource(nodes).entries
    selected = entries.values() if names is None else (entries.get(nodes.key(None, name)) for name in names)
    return any(entry is not None and _MARKER in entry.body for entry in selected)
