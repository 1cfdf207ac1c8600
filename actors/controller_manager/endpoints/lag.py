"""The endpoint lag of a chaos test: the worst that a load balancer can do if it learns of each change within that time.

A new Pod gets traffic at once, and a deleted Pod for the whole lag. Such a load balancer does not fall back to
terminating Pods as kube-proxy does, so a Service without a ready Pod has no endpoints.

The lag exists only in memory, under a lease. It applies to EndpointSlices, so that every proxy sees it.
"""

from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.messages import LagEndpointsRequest
from kubus.api.meta import is_terminating
from kubus.api.objects.pods import is_ready
from kubus.api.selectors import Selector, parse_label_selector

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

LEASE_S = 10.0  # as for all faults
RECHECK_S = 1.0  # terminating Pods are listed again this soon after the lag has ended


class _Lease(NamedTuple):
    request: LagEndpointsRequest
    selector: Selector
    until_s: float


class _DeletedPod(NamedTuple):
    pod: Pod  # as it was before
    services: list[str]
    until_s: float


def _takes_traffic(pod: Pod | None) -> bool:
    return pod is not None and is_ready(pod) and not is_terminating(pod)


class EndpointLag:
    def __init__(self) -> None:
        self._leases: dict[str, _Lease] = {}  # by holder
        self._deleted: list[_DeletedPod] = []

    def __bool__(self) -> bool:
        return bool(self._leases or self._deleted)

    def hold(self, request: LagEndpointsRequest, now_s: float) -> None:
        """Raises SelectorError."""
        self._expire(now_s)
        self._leases[request.holder] = _Lease(request, parse_label_selector(request.selector), now_s + LEASE_S)

    def clear(self) -> None:
        self._leases, self._deleted = {}, []

    def observe(self, old: Pod, new: Pod | None, services: list[str], now_s: float) -> None:
        """Remember a Pod if this change deletes it. `services` are the keys of those that select it."""
        self._expire(now_s)
        if _takes_traffic(old) and (new is None or is_terminating(new)) and (lag_s := self._lag_s(old)):
            self._deleted.append(_DeletedPod(old, services, now_s + lag_s))

    def apply(self, service: str, pods: list[Pod], now_s: float) -> tuple[list[Pod], float | None]:
        """Return the Pods of a Service as the load balancer sees them, and how long that is valid."""
        self._expire(now_s)
        listed = [pod for pod in pods if not (is_terminating(pod) and self._lag_s(pod))]
        delays_s = [RECHECK_S] if len(listed) < len(pods) else []
        if any(map(_takes_traffic, listed)):
            deleted = [each for each in self._deleted if service in each.services]
            listed += [each.pod for each in deleted]
            delays_s += [min(each.until_s - now_s, RECHECK_S) for each in deleted]
        return listed, min(delays_s, default=None)

    def _lag_s(self, pod: Pod) -> float:
        namespace, labels = pod["metadata"]["namespace"], pod["metadata"].get("labels") or {}
        leases = [each for each in self._leases.values() if each.request.namespace == namespace]
        return max((each.request.lag_s for each in leases if each.selector.matches(labels)), default=0.0)

    def _expire(self, now_s: float) -> None:
        self._leases = {holder: lease for holder, lease in self._leases.items() if lease.until_s > now_s}
        self._deleted = [each for each in self._deleted if each.until_s > now_s and self._lag_s(each.pod)]
