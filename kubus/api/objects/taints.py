"""Match tolerations against taints. Pods tolerate the taints of Nodes, and ResourceClaims those of devices."""

from collections.abc import Iterable

from kubus.runtime.objects import Object, ReadOnlyObject  # noqa: F401 - released under this name too


def tolerates(toleration: ReadOnlyObject, taint: ReadOnlyObject) -> bool:
    """Return whether a toleration matches a taint. An empty key or effect matches any, and Equal is the default."""
    if any(toleration.get(name) and toleration[name] != taint.get(name) for name in ("effect", "key")):
        return False
    operator = toleration.get("operator") or "Equal"
    if operator == "Equal":
        return (toleration.get("value") or "") == (taint.get("value") or "")
    return operator == "Exists"


def is_tolerated(taint: ReadOnlyObject, tolerations: Iterable[ReadOnlyObject] | None) -> bool:
    """Return whether any of the tolerations matches a taint."""
    return any(tolerates(toleration, taint) for toleration in tolerations or ())
