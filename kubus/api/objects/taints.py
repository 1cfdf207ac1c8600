"""Match tolerations against taints. Pods tolerate the taints of Nodes, and ResourceClaims those of devices."""

from collections.abc import Collection, Iterable

from kubus.runtime.objects import ReadOnlyObject

BLOCKING_EFFECTS = frozenset({"NoSchedule", "NoExecute"})  # keep new Pods away
EVICTING_EFFECTS = frozenset({"NoExecute"})  # also apply to Pods that are already bound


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


def with_effects[ObjectT: ReadOnlyObject](taints: Iterable[ObjectT] | None, effects: Collection[str]) -> list[ObjectT]:
    return [taint for taint in taints or () if taint.get("effect") in effects]


def untolerated_taints[ObjectT: ReadOnlyObject](
    taints: Iterable[ObjectT] | None, tolerations: Collection[ReadOnlyObject] | None, effects: Collection[str]
) -> list[ObjectT]:
    """Return the taints that have one of the effects and match none of the tolerations."""
    return [taint for taint in with_effects(taints, effects) if not is_tolerated(taint, tolerations)]
