"""The label, finalizer and annotation that mark a Node as a member of a node pool."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node
    from kubus.runtime.objects import Object

POOL_LABEL = "kubus.io/pool"  # the label of a Node that belongs to a pool
MACHINE_FINALIZER = "kubus.io/machine"  # the finalizer of a Node whose machine the pool controller removes
CREATOR_ANNOTATION = "kubus.io/machine-made-by"  # the annotation of a Node whose machine has been created
SUPERVISOR, HOOK = "supervisor", "hook"  # its values


def pool_of(node: Node | Object) -> str | None:
    """Return the name of the pool that manages a Node's machine, or None."""
    metadata = node["metadata"]
    return (
        (metadata.get("labels") or {}).get(POOL_LABEL)
        if MACHINE_FINALIZER in (metadata.get("finalizers") or ())
        else None
    )


def machine_creator(node: Node | Object) -> str:
    """Return whether the local supervisor or a hook command created a pool Node's machine, or "" if it has none yet."""
    return str((node["metadata"].get("annotations") or {}).get(CREATOR_ANNOTATION, ""))
