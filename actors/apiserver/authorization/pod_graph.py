"""Tracks the objects that each node's Pods reference, which the Node authorizer allows that kubelet to read.

The references of a node are extracted when it is first queried, from the Pods that the watch cache's node index lists.
Each later query updates them from the cache's recent events. Mirror Pods are ignored, because a kubelet creates them
and could grant itself access to any object.
"""

from collections import Counter
from collections.abc import Collection, Iterable

from kubus.actors.apiserver.storage.cache.entry import DELETED, Entry
from kubus.actors.apiserver.storage.cache.resource_cache import ResourceCache
from kubus.api.objects.pod_references import referenced_objects
from kubus.api.objects.pods import is_mirror

ObjectRef = tuple[str, str, str]  # plural, namespace, name


class PodGraph:
    def __init__(self, pods: ResourceCache) -> None:
        self._pods = pods
        self._seen = pods.changed_revision
        self._index = pods.node_index
        self._by_node: dict[str, Counter[ObjectRef]] = {}  # only nodes that have been queried and have references
        self._by_pod: dict[bytes, tuple[str, tuple[ObjectRef, ...]]] = {}  # node and references of those nodes' Pods

    def node_of(self, namespace: str, name: str) -> str | None:
        """Return the node that a Pod is bound to, "" if it is unbound, or None if the Pod does not exist."""
        self._apply_pod_changes()  # a graph that falls behind the cache's recent events loses all its references
        entry = self._pods.entries.get(self._pods.prefix + f"{namespace}/{name}".encode())
        return None if entry is None else self._index.node_of(entry)

    def is_referenced(self, nodes: Iterable[str], plural: str, namespace: str, name: str) -> bool:
        """Return whether a Pod on one of these nodes references an object."""
        self._apply_pod_changes()
        wanted = (plural, namespace, name)
        return any(wanted in self._references_for_node(node) for node in nodes)

    def referenced_names(self, nodes: Iterable[str], plural: str) -> set[tuple[str, str]]:
        """Return (namespace, name) for each object of a resource, such as `secrets`, that the nodes' Pods use."""
        self._apply_pod_changes()
        return {
            (namespace, name)
            for node in nodes
            for kind, namespace, name in self._references_for_node(node)
            if kind == plural
        }

    def _references_for_node(self, node: str) -> Collection[ObjectRef]:
        if node and node not in self._by_node:
            self._index.update_without_yielding()
            for key in self._index.keys_on_node(node):
                self._add_pod(node, self._pods.entries[key])
        return self._by_node.get(node, ())

    def _apply_pod_changes(self) -> None:
        seen, self._seen = self._seen, self._pods.changed_revision
        was_reloaded = self._index is not self._pods.node_index  # after a restore, the revision may have decreased
        if not was_reloaded and (seen == self._seen or not self._by_node):
            return
        events = None if was_reloaded else self._pods.events_since(seen)
        if events is None:
            self._index, self._by_node, self._by_pod = self._pods.node_index, {}, {}
            return
        for event in {event.entry.key: event for event in events}.values():  # the last event of each Pod
            self._replace_pod(event.entry, "" if event.kind == DELETED else self._index.node_of(event.entry))

    def _replace_pod(self, entry: Entry, node: str) -> None:
        """Update the references of a Pod that is now on `node`, which is "" if the Pod is unbound or deleted."""
        old_node, old_references = self._by_pod.pop(entry.key, ("", ()))
        if node in self._by_node:
            self._add_pod(node, entry)
        if not old_references:
            return
        counts = self._by_node[old_node]
        for reference in old_references:
            counts[reference] -= 1
            if not counts[reference]:
                del counts[reference]
        if not counts:
            del self._by_node[old_node]

    def _add_pod(self, node: str, entry: Entry) -> None:
        pod = entry.content()
        if is_mirror(pod):
            return
        namespace = pod["metadata"].get("namespace", "")
        references = tuple({(plural, namespace, name) for plural, name in referenced_objects(pod)})
        self._by_pod[entry.key] = node, references
        self._by_node.setdefault(node, Counter()).update(references)
