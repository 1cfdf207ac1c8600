"""Cordons a node and evicts its Pods.

An eviction that a PodDisruptionBudget denies is retried until the timeout.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Any

from kubus import progress
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import key_of
from kubus.api.objects.drain import data_loss_warnings, eviction_of, to_evict
from kubus.backoff import ExponentialBackoff

FIRST_POLL_INTERVAL_S = 0.1  # many Pods stop at once; the interval doubles after each check
POLL_INTERVAL_S = 1.0  # maximum interval for checking the remaining Pods
TOO_MANY_REQUESTS = 429  # the status with which a PodDisruptionBudget denies an eviction


class DrainError(Exception):
    """Pods remain on the node. The message is for the user."""


async def cordon(api: ApiClient, node: str, unschedulable: bool) -> None:
    """Mark a node as unschedulable or schedulable. Raises ApiError."""
    await api.patch("nodes", node, {"spec": {"unschedulable": unschedulable or None}})


async def check_drain_is_safe(api: ApiClient, node: str) -> None:
    """Raise DrainError if a Pod on the node has no controller or has local data. Also raises ApiError."""
    if lost := data_loss_warnings(await _list_pods_to_evict(api, node)):
        raise DrainError(f"{'; '.join(lost)}. Use --force to drain anyway")


async def drain(api: ApiClient, node: str, *, force: bool, within_s: float, report: Callable[[str], None]) -> None:
    """Cordon a node, evict its Pods and wait until they are deleted. Raises ApiError or DrainError."""
    if not force:
        await check_drain_is_safe(api, node)
    await cordon(api, node, unschedulable=True)
    pods = await _list_pods_to_evict(api, node)  # after the cordon, so that a Pod that was just scheduled is included
    deadline, reported = time.monotonic() + within_s, set()
    refused: dict[str, str] = {}
    backoff = ExponentialBackoff(FIRST_POLL_INTERVAL_S, POLL_INTERVAL_S)
    with progress.waiting(f"Waiting for the Pods to leave {node}", total=len(pods)) as work:
        while pods:
            work.completed = max((work.total or 0) - len(pods), 0)
            for pod in pods:
                if "deletionTimestamp" in pod["metadata"]:
                    continue
                if refusal := await _evict(api, pod):
                    if refused.get(key_of(pod)) != refusal:
                        report(f"cannot evict {key_of(pod)} yet; will retry: {refusal}")
                    refused[key_of(pod)] = refusal
                elif key_of(pod) not in reported:
                    reported.add(key_of(pod))
                    report(f"evicting {key_of(pod)}")
            if time.monotonic() > deadline:
                left = "; ".join(f"{key_of(pod)}: {refused.get(key_of(pod), 'has not ended yet')}" for pod in pods)
                raise DrainError(f"Pods are still on the node after {within_s:g} s: {left}")
            await asyncio.sleep(backoff.step())
            pods = await _list_pods_to_evict(api, node)


async def _list_pods_to_evict(api: ApiClient, node: str) -> list[dict[str, Any]]:
    found = await api.list("pods", field_selector=f"spec.nodeName={node}")
    return to_evict(found["items"])


async def _evict(api: ApiClient, pod: dict[str, Any]) -> str:
    """Evict a Pod. Return the reason if the eviction was denied, and otherwise an empty string."""
    metadata = pod["metadata"]
    try:
        await api.create("pods", eviction_of(pod), metadata["namespace"], subresource="eviction", name=metadata["name"])
    except ApiError as error:
        if error.code == TOO_MANY_REQUESTS:
            return error.message
        if error.reason not in ("NotFound", "Conflict"):
            raise
    return ""
