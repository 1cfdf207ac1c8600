"""The check that keeps a container from running twice.

A *stray process* belongs to a container or sandbox that the runtime has stopped, reports as exited, or has forgotten.
While a Pod has one, nothing of the Pod starts, and the Pod does not become terminated, so it keeps its volumes and its
API object. The evidence is in the kernel, and therefore survives a restart of the kubelet.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Set

from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
from kubus.actors.kubelet.pods.pod_workers.pod_state import PodState
from kubus.actors.kubelet.runtime.leftovers import Inventory, find_leftovers
from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError, RuntimeState

# A killed process normally exits within these delays. After them, the Pod reports it and the sync is retried.
EXIT_POLL_DELAYS_S = (0.005, 0.02, 0.075, 0.2, 0.7)
MAX_PIDS_IN_MESSAGE = 5  # for each container; enough to find them all
SHORT_ID_LENGTH = 12  # as Docker prints IDs


def ended_ids(runtime: PodRuntime, stopped: Collection[str] = (), unlisted: Set[str] = frozenset()) -> Set[str]:
    """Return the IDs of a Pod's sandboxes and containers that must have no process."""
    listed = RuntimeState([item.sandbox for item in runtime.sandboxes], [item.container for item in runtime.containers])
    return find_leftovers(Inventory(runtime.ids() | unlisted), listed, stopped).owners


async def kill_stray_processes(
    deps: WorkerDependencies, state: PodState, report: Callable[[], None], stopped: Collection[str] = ()
) -> bool:
    """Kill a Pod's stray processes, and return True once the kernel shows none.

    Return False if the runtime has a container or sandbox that the caller did not know, so that it must decide again.
    If processes survive, `report` the status and raise RuntimeRejectedError.
    """
    known = deps.pleg.pod(state.uid).ids()
    if unlisted := await deps.driver.containers_with_cgroups(state.uid) - known:
        await deps.pleg.relist()
        if unlisted & deps.pleg.pod(state.uid).ids():
            return False
    survivors = await deps.driver.kill_processes(state.uid, ended_ids(deps.pleg.pod(state.uid), stopped, unlisted))
    if survivors and not state.stray_message:
        deps.log.info("killed processes that the runtime has lost", uid=state.uid, containers=sorted(survivors))
    for delay_s in EXIT_POLL_DELAYS_S:
        if not survivors:
            break
        await asyncio.sleep(delay_s)
        survivors = await deps.driver.kill_processes(state.uid, survivors.keys())
    state.stray_message = _describe(survivors, deps.pleg.pod(state.uid)) if survivors else ""
    if survivors:
        report()
        raise RuntimeRejectedError(state.stray_message)
    return True


def _describe(survivors: Mapping[str, Collection[int]], runtime: PodRuntime) -> str:
    names = {item.container.id: f"container {item.container.name}" for item in runtime.containers}
    names |= {item.sandbox.id: "the sandbox" for item in runtime.sandboxes}
    owners = []
    for runtime_id, pids in survivors.items():
        where = f"PID {', '.join(map(str, sorted(pids)[:MAX_PIDS_IN_MESSAGE]))}" if pids else "in another PID namespace"
        owners.append(f"{names.get(runtime_id, f'container {runtime_id[:SHORT_ID_LENGTH]}')} ({where})")
    return (
        f"waiting for the old processes of {' and '.join(sorted(owners))} to exit; "
        "they may be frozen or blocked on a file system"
    )
