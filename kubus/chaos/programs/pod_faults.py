"""Faults of Pods for scripts and tests. Each function takes the cluster first, so that it can be one of its methods.

`pods` is a label selector for running Pods in `namespace`. With `count`, a fault affects only that many of them. A
block begins when the fault is proved, and the fault is reverted when the block ends or the process dies. All functions
raise ValueError if the fault is invalid or cannot work in these Pods, NoEffectError if it is not proved or does not
last for the whole block, and BusError. `timeout_s` limits the wait for the proof. With `ports`, a fault of packets
affects only those from or to one of these ports, and ends with NoEffectError if there was none.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import (
    AbstractContextManager,
    asynccontextmanager,
)
from typing import TYPE_CHECKING, Any

from kubus.bus.client import Client
from kubus.bus.link_faults import Direction
from kubus.chaos.recording import blocks
from kubus.chaos.recording.blocks import AnyConnection
from kubus.cluster.client.fork_safety import fork_lock

if TYPE_CHECKING:
    from kubus.chaos.faults import PodFault
    from kubus.chaos.faults.pods import FaultProof


def partition(
    cluster: AnyConnection,
    pods: str,
    peers: str | None = None,
    *,
    direction: Direction = "both",
    ports: int | Sequence[int] = (),
    namespace: str = "default",
    peer_namespace: str | None = None,
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Drop all packets between the Pods and their `peers`, or isolate the Pods if there are no peers.

    This includes established connections and those through Services. `direction="to"` drops only the packets that the
    Pods send, and `"from"` only those that they receive.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        peers: The label selector of the Pods on the other side.
        direction: "both", "to" or "from".
        ports: Affect only the packets from or to these ports.
        namespace: The namespace of the Pods.
        peer_namespace: The namespace of the peers, by default that of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    effect = {"type": "partition", "ports": _port_list(ports)}
    return inject_effect(cluster, effect, pods, namespace, count, timeout_s, peers, peer_namespace, direction)


def lose_packets(
    cluster: AnyConnection,
    pods: str,
    peers: str | None = None,
    *,
    percent: float,
    ports: int | Sequence[int] = (),
    namespace: str = "default",
    peer_namespace: str | None = None,
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Lose a random part of the packets that the Pods send, or of those that they send to `peers`.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        peers: The label selector of the Pods on the other side.
        percent: The share that is lost, in percent.
        ports: Affect only the packets from or to these ports.
        namespace: The namespace of the Pods.
        peer_namespace: The namespace of the peers, by default that of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    effect = {"type": "netem", "loss_percent": percent, "ports": _port_list(ports)}
    return inject_effect(cluster, effect, pods, namespace, count, timeout_s, peers, peer_namespace)


def delay_packets(
    cluster: AnyConnection,
    pods: str,
    peers: str | None = None,
    *,
    delay_ms: float,
    jitter_ms: float = 0.0,
    ports: int | Sequence[int] = (),
    namespace: str = "default",
    peer_namespace: str | None = None,
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Delay the packets that the Pods send, or those that they send to `peers`.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        peers: The label selector of the Pods on the other side.
        delay_ms: The delay, in milliseconds.
        jitter_ms: The random variation of the delay, in milliseconds.
        ports: Affect only the packets from or to these ports.
        namespace: The namespace of the Pods.
        peer_namespace: The namespace of the peers, by default that of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    effect = {"type": "netem", "delay_ms": delay_ms, "jitter_ms": jitter_ms, "ports": _port_list(ports)}
    return inject_effect(cluster, effect, pods, namespace, count, timeout_s, peers, peer_namespace)


def limit_bandwidth(
    cluster: AnyConnection,
    pods: str,
    peers: str | None = None,
    *,
    kbit_s: float,
    ports: int | Sequence[int] = (),
    namespace: str = "default",
    peer_namespace: str | None = None,
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Limit the rate at which each of the Pods sends, or at which it sends to `peers`.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        peers: The label selector of the Pods on the other side.
        kbit_s: The limit, in kilobits per second.
        ports: Affect only the packets from or to these ports.
        namespace: The namespace of the Pods.
        peer_namespace: The namespace of the peers, by default that of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    effect = {"type": "bandwidth", "bit_s": round(kbit_s * 1000), "ports": _port_list(ports)}
    return inject_effect(cluster, effect, pods, namespace, count, timeout_s, peers, peer_namespace)


def fail_dns(
    cluster: AnyConnection,
    pods: str,
    names: str | Sequence[str] = (),
    *,
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Answer the Pods' DNS queries with SERVFAIL, or only those for `names`, which can contain `*` and `?`.

    Give a name as the application does, such as "db". It also fails with each of the Pod's search domains.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        names: The names whose queries fail, by default all.
        namespace: The namespace of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return inject_effect(cluster, {"type": "dns", "patterns": as_list(names)}, pods, namespace, count, timeout_s)


def stress(
    cluster: AnyConnection,
    pods: str,
    *,
    cpus: int = 0,
    memory: str | int = 0,
    containers: str | Sequence[str] = (),
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Keep `cpus` threads busy and hold `memory`, such as "256Mi", in the cgroup of each container.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        cpus: The number of busy threads.
        memory: The quantity of memory to hold.
        containers: The names of the containers, by default all.
        namespace: The namespace of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    with fork_lock:
        from kubus.api.quantity import to_integer

    effect = {"type": "stress", "cpu_workers": cpus, "memory_bytes": to_integer(memory)}
    return inject_effect(cluster, effect | {"containers": as_list(containers)}, pods, namespace, count, timeout_s)


def pause_containers(
    cluster: AnyConnection,
    pods: str,
    containers: str | Sequence[str] = (),
    *,
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Freeze all processes of the Pods' containers, or of the named ones.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        containers: The names of the containers, by default all.
        namespace: The namespace of the Pods.
        count: Affect only this many of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return inject_effect(
        cluster, {"type": "pause", "containers": as_list(containers)}, pods, namespace, count, timeout_s
    )


def kill_containers(
    cluster: AnyConnection,
    pods: str,
    containers: str | Sequence[str] = (),
    *,
    namespace: str = "default",
    count: int | None = None,
    timeout_s: float | None = None,
) -> FaultProof:
    """Kill the Pods' containers, or the named ones, and return when they have exited. The restart policy applies."""
    with inject_effect(
        cluster, {"type": "kill-container", "containers": as_list(containers)}, pods, namespace, count, timeout_s
    ) as proof:
        return proof


def _port_list(ports: int | Sequence[int]) -> list[object]:
    """Leave the validation to `build_pod_fault`. A string stays whole, so that an empty one is refused."""
    return list(ports) if isinstance(ports, list | tuple | range) else [ports]


def as_list(names: str | Sequence[str]) -> list[str]:
    listed = [names] if isinstance(names, str) else list(names)
    if not all(listed):
        raise ValueError(f"a name is empty in {names!r}")
    return listed


def inject_effect(
    cluster: AnyConnection,
    effect: dict[str, Any],
    pods: str,
    namespace: str,
    count: int | None,
    timeout_s: float | None,
    peers: str | None = None,
    peer_namespace: str | None = None,
    direction: Direction = "to",
) -> AbstractContextManager[FaultProof]:
    with fork_lock:
        from kubus.chaos.faults import build_pod_fault, check_selector

    check_selector(pods)
    if peers is None and peer_namespace is not None:
        raise ValueError("peer_namespace needs peers")
    fields = {"pods": {"namespaces": [namespace], "labels": pods, "count": count}, "direction": direction}
    if peers is not None:
        check_selector(peers)
        fields["peers"] = {"namespaces": [peer_namespace or namespace], "labels": peers}
    return hold(cluster, build_pod_fault(fields | {"effect": effect}), timeout_s)


def hold(cluster: AnyConnection, fault: PodFault, timeout_s: float | None = None) -> AbstractContextManager[FaultProof]:
    """Hold any fault of Pods."""
    with fork_lock:
        from kubus.api.client import ApiClient
        from kubus.chaos.faults.pod_injector import PodInjector
        from kubus.chaos.faults.site import kubelet_endpoints
        from kubus.cluster.client.connection import load_actor_directory
        from kubus.cluster.up.records import running_config

    @asynccontextmanager
    async def inject(client: Client, block: blocks.Block) -> AsyncIterator[FaultProof]:
        directory = load_actor_directory(cluster.data_dir, cluster._run_dir)
        api = ApiClient(client, directory.work_of_role("apiserver"))
        kubelets = kubelet_endpoints(running_config(cluster.data_dir), directory)
        injector = PodInjector(client, api, kubelets, directory.run_dir)
        await injector.validate([fault])
        await block.prepare_strike()
        async with injector.holding(fault) as proof:
            yield proof

    return blocks.hold(cluster, fault, inject, timeout_s)
