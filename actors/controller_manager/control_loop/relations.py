"""Cache indexes, and the mapping from a changed dependent to the keys of its owners.

With these indexes, the cost of a reconcile depends on the number of owned objects and not on the cluster size.
"""

from collections.abc import Callable, Iterable

from kubus.actors.controller_manager.control_loop.caches import SharedInformers
from kubus.api.meta import controller_of, is_terminating, key_of
from kubus.api.selectors import Selector, from_label_selector
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ReadOnlyObject

BY_CONTROLLER = "controller"
BY_NAMESPACE = "namespace"
BY_NODE = "node"
BY_LABEL = "label"
BY_SELECTOR = "selector"


def index_by_controller[ObjectT: ReadOnlyObject](caches: SharedInformers, informer: Informer[ObjectT]) -> None:
    """Index objects by the UID of their controller. Objects without a controller are indexed by namespace."""
    caches.index(informer, BY_CONTROLLER, _controller_index_values)


def index_by_namespace[ObjectT: ReadOnlyObject](caches: SharedInformers, informer: Informer[ObjectT]) -> None:
    caches.index(informer, BY_NAMESPACE, lambda obj: (namespace_of(obj),))


def index_by_node[ObjectT: ReadOnlyObject](caches: SharedInformers, pods: Informer[ObjectT]) -> None:
    """Index Pods by the node that they are bound to."""
    caches.index(pods, BY_NODE, lambda pod: (pod["spec"]["nodeName"],) if pod["spec"].get("nodeName") else ())


def index_by_label[ObjectT: ReadOnlyObject](caches: SharedInformers, informer: Informer[ObjectT]) -> None:
    """Add the indexes that `select_by_labels` needs."""
    index_by_namespace(caches, informer)
    caches.index(informer, BY_LABEL, lambda obj: _label_terms(namespace_of(obj), obj["metadata"].get("labels")))


def select_by_labels[ObjectT: ReadOnlyObject](
    informer: Informer[ObjectT], namespace: str, selector: Selector
) -> list[ObjectT]:
    """Return the matching objects of a namespace. Only those that have the rarest required label are examined."""
    if selector.nothing:
        return []
    alternatives = [
        [f"{namespace}/{requirement.key}={value}" for value in requirement.values]
        for requirement in selector.requirements
        if requirement.operator == "in"
    ]
    if alternatives:
        terms = min(alternatives, key=lambda terms: sum(informer.count_by_index(BY_LABEL, term) for term in terms))
        found = [obj for term in terms for obj in informer.by_index(BY_LABEL, term)]
    else:
        found = informer.by_index(BY_NAMESPACE, namespace)
    return [obj for obj in found if selector.matches(obj["metadata"].get("labels"))]


def index_by_selector[ObjectT: ReadOnlyObject](caches: SharedInformers, informer: Informer[ObjectT]) -> None:
    """Index objects by one label that their `spec.selector` requires, or by namespace if it has no `matchLabels`."""

    def values(obj: ObjectT) -> list[str]:
        required = (obj["spec"].get("selector") or {}).get("matchLabels")
        return _label_terms(namespace_of(obj), required)[:1] or [namespace_of(obj)]

    caches.index(informer, BY_SELECTOR, values)


def objects_selecting[ObjectT: ReadOnlyObject](
    informer: Informer[ObjectT], namespace: str, labels: dict[str, str] | None
) -> list[ObjectT]:
    """Return the objects whose `spec.selector` matches the labels. The informer needs `index_by_selector`."""
    return [
        obj
        for term in (namespace, *_label_terms(namespace, labels))
        for obj in informer.by_index(BY_SELECTOR, term)
        if from_label_selector(obj["spec"].get("selector")).matches(labels)
    ]


def _label_terms(namespace: str, labels: dict[str, str] | None) -> list[str]:
    return [f"{namespace}/{label}={value}" for label, value in labels.items()] if labels else []


def namespace_of(obj: ReadOnlyObject) -> str:
    return obj["metadata"].get("namespace", "")


def dependents[ObjectT: ReadOnlyObject](informer: Informer[ObjectT], owner: ReadOnlyObject) -> list[ObjectT]:
    """Return the objects that `owner` controls, sorted by name."""
    return _sorted_by_name(informer.by_index(BY_CONTROLLER, owner["metadata"]["uid"]))


def count_unsettled[ObjectT: ReadOnlyObject](
    informer: Informer[ObjectT], owner: ReadOnlyObject, wanted: int, ready: int
) -> int:
    """Return how many of the owner's dependents have yet to be created, become ready or go away."""
    return max(wanted, informer.count_by_index(BY_CONTROLLER, owner["metadata"]["uid"])) - min(wanted, ready)


def owned_and_orphaned[ObjectT: ReadOnlyObject](informer: Informer[ObjectT], owner: ReadOnlyObject) -> list[ObjectT]:
    """Return the objects that `owner` controls, followed by the orphans in its namespace."""
    orphans = informer.by_index(BY_CONTROLLER, _orphan_index_value(namespace_of(owner)))
    return dependents(informer, owner) + _sorted_by_name(orphans)


def _controller_index_values(obj: ReadOnlyObject) -> Iterable[str]:
    reference = controller_of(obj)
    return (reference["uid"] if reference is not None else _orphan_index_value(namespace_of(obj)),)


def _orphan_index_value(namespace: str) -> str:
    return f"orphans of {namespace}"  # cannot collide with a UID


def _sorted_by_name[ObjectT: ReadOnlyObject](found: list[ObjectT]) -> list[ObjectT]:
    return sorted(found, key=lambda obj: obj["metadata"]["name"])


class OwnerResolver[OwnerT: ReadOnlyObject, DependentT: ReadOnlyObject]:
    """A helper that finds which owners, such as ReplicaSets, must be reconciled when a dependent object changes."""

    def __init__(
        self, informer: Informer[OwnerT], group: str, kind: str, matches: Callable[[OwnerT, DependentT], bool]
    ):
        """`matches(owner, dependent)` tests the owner's selector against an object."""
        self._informer = informer
        self._group = group
        self._kind = kind
        self._matches = matches

    def may_affect_owners(self, old: DependentT | None, new: DependentT | None) -> bool:
        """Return False if `affected_owner_keys` is certainly empty. This is the quick test for each Pod event."""
        if not len(self._informer):
            return False
        for dependent in (old, new):
            if dependent is not None:
                reference = controller_of(dependent)
                if reference is None or reference["kind"] == self._kind:
                    return True
        return False

    def affected_owner_keys(self, old: DependentT | None, new: DependentT | None) -> set[str]:
        """Return the keys of a dependent's old and new owners, and of the owners that could adopt it."""
        keys = {key for key in (self.owner_key(old), self.owner_key(new)) if key is not None}
        if new is not None and controller_of(new) is None and self._may_be_adopted(old, new):
            owners = self._informer.by_index(BY_NAMESPACE, namespace_of(new))
            keys.update(key_of(owner) for owner in owners if self._matches(owner, new))
        return keys

    def owner_key(self, dependent: DependentT | None) -> str | None:
        """Return the key of a dependent's controller, if that controller exists and is of this kind."""
        reference = controller_of(dependent) if dependent is not None else None
        if dependent is None or reference is None or reference["kind"] != self._kind:
            return None
        if reference["apiVersion"].rpartition("/")[0] != self._group:
            return None
        key = f"{namespace_of(dependent)}/{reference['name']}"
        owner = self._informer.get(key)
        return key if owner is not None and owner["metadata"]["uid"] == reference["uid"] else None

    @staticmethod
    def _may_be_adopted(old: DependentT | None, new: DependentT) -> bool:
        """Return whether an object has no controller and was just created, released by its owner or relabeled."""
        if is_terminating(new):
            return False
        if old is None or controller_of(old) is not None:
            return True
        return old["metadata"].get("labels") != new["metadata"].get("labels")


def selector_predicate(owner: ReadOnlyObject) -> Callable[[ReadOnlyObject], bool]:
    """Return a predicate that tests objects against the owner's label selector. An empty selector matches nothing."""
    selector = from_label_selector(owner["spec"].get("selector"))
    return lambda dependent: not selector.is_empty and selector.matches(dependent["metadata"].get("labels"))


def selector_matches(owner: ReadOnlyObject, dependent: ReadOnlyObject) -> bool:
    return selector_predicate(owner)(dependent)
