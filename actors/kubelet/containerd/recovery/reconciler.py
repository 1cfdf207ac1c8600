"""Removes what containerd has left of sandboxes and containers that no Pod needs.

A pass takes an inventory, lists the runtime, and removes what `find_leftovers` returns, whichever accident has left it.
It runs when the kubelet connects and after each stop or removal, and is repeated until it finds nothing. Safety does
not depend on it, because a Pod's worker asks the kernel before it starts a replacement.

containerd records a container before it creates the bundle, so files that it does not know are left over. A shim,
network namespace or lease must also be older than the running containerd, because a newer one may still be in creation.
"""

import asyncio
import contextlib
import signal
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence, Set

from kubus.actors.kubelet.containerd.recovery.task_remains import TaskRemains
from kubus.actors.kubelet.runtime.leftovers import Inventory, find_leftovers
from kubus.actors.kubelet.runtime.runtime import (
    ContainerRuntimeError,
    NotInRuntimeError,
    RuntimeRejectedError,
    RuntimeState,
    RuntimeUnreachableError,
)
from kubus.backoff import ExponentialBackoff
from kubus.containerd.call import READ_TIMEOUT_S, Call
from kubus.containerd.proto import containers_pb2, leases_pb2, tasks_pb2
from kubus.runtime.background import spawn
from kubus.runtime.process.logging import get_logger

LOG = get_logger("kubelet.containerd")

LEASE_DELETION_TIMEOUT_S = 60.0  # the last deletion waits for garbage collection
REMOVAL_WAIT_S = 2.0  # a removal is much faster unless it is stuck; it then continues in the background
REPEAT_DELAY_RANGE_S = (2.0, 60.0)  # initial and maximum delay after a pass that has found something

Removal = asyncio.Task[str]  # its result is the error message, if any


class LeftoverReconciler:
    """The clean-up for a containerd that belongs to the node. Its methods raise ContainerRuntimeError."""

    def __init__(self, call: Call, list_runtime: Callable[[], Awaitable[RuntimeState]], remains: TaskRemains):
        self._call, self._list_runtime, self._remains = call, list_runtime, remains
        self._needed: dict[str, str] = {}  # ID -> sandbox ID, from the last pass; it only saves listings
        self._unconfirmed: set[str] = set()  # leftovers that no later pass has found to be gone
        self._removals: dict[str, Removal] = {}  # by sandbox ID, so that a stuck one delays no other Pod
        self._repetition: asyncio.Task[None] | None = None

    async def close(self) -> None:
        if cancelled := [task for task in (self._repetition, *self._removals.values()) if task and task.cancel()]:
            await asyncio.wait(cancelled)

    async def after_connecting(self) -> None:
        """Run a pass that includes what only the death of containerd can leave."""
        try:
            started_ns = self._remains.containerd_start_ns()
            shims = await asyncio.to_thread(self._remains.owners_of_earlier_shims)
        except OSError as error:
            raise RuntimeUnreachableError(f"containerd is not listening: {error}") from error
        await self._delete_leases_before(started_ns)
        owners = self._remains.owners() | shims
        if removals := await self._reconcile(owners, self._remains.network_namespaces_before(started_ns)):
            await asyncio.wait(removals.values())

    async def after_stop(self, runtime_id: str) -> Removal | None:
        """Run a pass unless everything is known to be needed. Return the removal for `runtime_id`, if there is one."""
        self._needed = {key: sandbox for key, sandbox in self._needed.items() if runtime_id not in (key, sandbox)}
        owners = self._remains.owners([runtime_id])
        if owners <= self._needed.keys():
            return None
        earlier = set(self._removals.values())
        removals = await self._reconcile(owners)
        if started := set(removals.values()) - earlier:
            await asyncio.wait(started, timeout=REMOVAL_WAIT_S)
        return removals.get(runtime_id)

    async def after_removal(self, runtime_id: str) -> None:
        """Like `after_stop`, but fail if something of this sandbox or container cannot be removed."""
        if (removal := await self.after_stop(runtime_id)) and (error := await asyncio.shield(removal)):
            raise RuntimeRejectedError(f"cannot clean up container {runtime_id}: {error}")

    async def _reconcile(self, owners: Set[str], network_namespaces: Collection[str] = ()) -> Mapping[str, Removal]:
        listed = await self._list_runtime()
        sandbox_of = {item.id: item.id for item in listed.sandboxes}
        sandbox_of |= {item.id: item.sandbox_id for item in listed.containers}
        in_creation = {owner for owner in owners - sandbox_of.keys() if await self._may_be_recorded(owner)}
        existing = Inventory(owners, in_creation, await self._sandboxes_of_namespaces(network_namespaces, listed))
        leftovers = find_leftovers(existing, listed)
        self._needed = {owner: sandbox_of[owner] for owner in owners - leftovers.owners if owner in sandbox_of}
        self._unconfirmed |= leftovers.owners
        if self._unconfirmed and (self._repetition is None or self._repetition.done()):
            self._repetition = spawn(self._repeat_until_clean(), "leftovers of containerd")
        for name in leftovers.network_namespaces:
            await asyncio.to_thread(self._remains.remove_network_namespace, name)
        groups: dict[str, list[str]] = {}
        for owner in sorted(leftovers.owners):
            groups.setdefault(sandbox_of.get(owner, owner), []).append(owner)
        for key in groups.keys() - self._removals.keys():
            self._removals[key] = spawn(self._remove(key, groups[key]), f"leftovers of {key}")
        return {key: self._removals[key] for key in groups}

    async def _repeat_until_clean(self) -> None:
        backoff = ExponentialBackoff(*REPEAT_DELAY_RANGE_S)
        while self._unconfirmed:
            await asyncio.sleep(backoff.step())
            unconfirmed, self._unconfirmed = self._unconfirmed, set()
            try:
                await self._reconcile(self._remains.owners(unconfirmed))
            except ContainerRuntimeError as error:
                LOG.debug("could not look for leftovers; will retry", error=str(error))
                self._unconfirmed |= unconfirmed

    async def _remove(self, sandbox_id: str, owners: Sequence[str]) -> str:
        try:
            for owner in owners:  # first, because they need the sandbox's shim
                await delete_task(self._call, owner)
            for owner in owners:
                await self._remains.remove(owner)
        except (ContainerRuntimeError, OSError) as error:
            LOG.warning("could not remove the leftovers of a container; will retry", id=sandbox_id, error=str(error))
            return str(error)
        finally:
            del self._removals[sandbox_id]
        return ""

    async def _oci_spec(self, owner: str) -> bytes | None:
        try:
            reply = await self._call("Containers.Get", containers_pb2.GetContainerRequest(id=owner), READ_TIMEOUT_S)
        except NotInRuntimeError:
            return None
        return bytes(reply.container.spec.value)

    async def _may_be_recorded(self, owner: str) -> bool:
        try:
            return await self._oci_spec(owner) is not None
        except RuntimeRejectedError as error:  # one corrupt record must not stop the removal of other Pods
            LOG.warning("could not read the record of a container", id=owner, error=str(error))
            return True

    async def _sandboxes_of_namespaces(self, names: Collection[str], listed: RuntimeState) -> dict[str, str]:
        """Return the ID of the sandbox whose OCI spec names each network namespace, or an empty string."""
        owners = dict.fromkeys(names, "")
        for sandbox in listed.sandboxes if names else ():
            spec = await self._oci_spec(sandbox.id) or b""
            owners |= {name: sandbox.id for name in names if name.encode() in spec}
        return owners

    async def _delete_leases_before(self, started_ns: int) -> None:
        """Nothing resumes the work of an earlier containerd, whose leases would keep unused snapshots for a day."""
        reply = await self._call("Leases.List", leases_pb2.ListRequest(), LEASE_DELETION_TIMEOUT_S)
        stale = [lease.id for lease in reply.leases if lease.created_at.ToNanoseconds() < started_ns]
        for lease_id in stale:
            with contextlib.suppress(NotInRuntimeError):  # it has expired
                request = leases_pb2.DeleteRequest(id=lease_id, sync=lease_id == stale[-1])
                await self._call("Leases.Delete", request, LEASE_DELETION_TIMEOUT_S)


async def delete_task(call: Call, container_id: str) -> bool:
    """Kill and delete a container's task, and return whether it had one. Raises ContainerRuntimeError."""
    with contextlib.suppress(NotInRuntimeError):  # there is no task, or its process has exited
        request = tasks_pb2.KillRequest(container_id=container_id, signal=signal.SIGKILL)
        await call("Tasks.Kill", request, READ_TIMEOUT_S)
    try:
        await call("Tasks.Wait", tasks_pb2.WaitRequest(container_id=container_id), READ_TIMEOUT_S)
        await call("Tasks.Delete", tasks_pb2.DeleteTaskRequest(container_id=container_id), READ_TIMEOUT_S)
    except NotInRuntimeError:
        return False
    return True
