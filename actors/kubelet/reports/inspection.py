"""Reads a Pod's sockets and the counters of its cgroups from the kernel, without sending it any traffic."""

import asyncio
from contextlib import closing
from pathlib import Path

from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, RuntimeDriver
from kubus.actors.kubelet.stats.cgroups import CgroupReader
from kubus.api.pod_reports import Inspection, Limits, Socket
from kubus.runtime.linux.listeners import Endpoint, SocketObserver

TIMEOUT_S = 1.0  # an inspection delays the kill of a container by at most this long
MAX_UNANSWERED = 16  # peers; a diagnosis names only a few
MIN_PERIODS = 20  # of 100 ms; any program can be throttled while it loads


async def inspect_pod(driver: RuntimeDriver, runtime: PodRuntime, now_s: float) -> Inspection | None:
    """Return None if the Pod has no sandbox, or the runtime or the kernel does not show it. Raises TimeoutError."""
    if (status := runtime.ready_sandbox) is None:
        return None
    running = (each.container for each in runtime.running_containers())
    cgroups = {each.name: driver.cgroup_of(each.pod_uid, each.id) for each in running}
    try:
        async with asyncio.timeout(TIMEOUT_S):
            namespace = await driver.streams.network_namespace_path(status.sandbox.id)
            return await asyncio.to_thread(_inspect, namespace, cgroups, now_s)
    except TimeoutError:
        raise
    except ContainerRuntimeError, OSError:
        return None


def _inspect(namespace: Path | None, cgroups: dict[str, str], now_s: float) -> Inspection:
    with closing(SocketObserver(namespace)) as sockets:
        listeners = _as_sockets("TCP", sockets.listeners()) + _as_sockets("UDP", sockets.udp_listeners())
        unanswered = _as_sockets("TCP", sockets.unanswered_peers()) if namespace else ()
    limits = {name: _read_limits(cgroup) for name, cgroup in cgroups.items()}
    return Inspection(now_s, listeners, unanswered[:MAX_UNANSWERED], limits)


def _as_sockets(protocol: str, endpoints: list[Endpoint]) -> tuple[Socket, ...]:
    return tuple(sorted({Socket(protocol, str(ip), port) for ip, port in endpoints}))


def _read_limits(cgroup: str) -> Limits:
    details = CgroupReader().details(cgroup)
    share = details.throttled_periods / details.periods if details.periods >= MIN_PERIODS else 0.0
    return Limits(details.oom_kills, share)
