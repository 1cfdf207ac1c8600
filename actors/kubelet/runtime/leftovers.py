"""The pure comparison of what exists on a node with what its Pods need.

A runtime that reports an exit may only have lost track of the container, for example after the death of its shim. Its
list therefore decides what is needed, and only the kernel and the disk show what exists. Callers look at those first
and list afterwards, so that nothing that is created in between appears to be left over.
"""

from collections.abc import Collection, Mapping, Set
from dataclasses import dataclass, field

from kubus.actors.kubelet.runtime.runtime import ContainerState, RuntimeState


@dataclass(frozen=True, slots=True)
class Inventory:
    """What exists of a node's sandboxes and containers, or of one Pod's."""

    owners: Set[str]  # the IDs that have processes, a cgroup, a shim, a bundle or a record of the OCI runtime
    in_creation: Set[str] = frozenset()  # owners that the runtime knows, but does not list yet
    network_namespaces: Mapping[str, str] = field(default_factory=dict)  # name -> ID of its sandbox, or ""


@dataclass(frozen=True, slots=True)
class Leftovers:
    owners: Set[str]
    network_namespaces: Set[str]


def find_leftovers(existing: Inventory, listed: RuntimeState, stopped: Collection[str] = ()) -> Leftovers:
    """Return what nothing needs. `stopped` has the IDs that the kubelet has ended, whose listed state can lag."""
    needed = {sandbox.id for sandbox in listed.sandboxes if sandbox.ready and sandbox.id not in stopped}
    ready = frozenset(needed)
    for container in listed.containers:
        if container.state is ContainerState.EXITED or container.id in stopped:
            continue
        # A created container may be starting. A running one needs the shim and namespaces even of a dead sandbox.
        if container.state is not ContainerState.CREATED or container.sandbox_id in ready:
            needed |= {container.id, container.sandbox_id}
    # The runtime needs the network namespace of a dead sandbox to release its addresses.
    sandbox_ids = {sandbox.id for sandbox in listed.sandboxes}
    return Leftovers(
        owners=existing.owners - needed - existing.in_creation,
        network_namespaces={name for name, owner in existing.network_namespaces.items() if owner not in sandbox_ids},
    )
