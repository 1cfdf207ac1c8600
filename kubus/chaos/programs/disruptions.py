"""Routine disruptions for scripts and tests. Each function takes the cluster first, so that it can be a method.

`pods` is a label selector for the Pods of one Deployment, StatefulSet or DaemonSet. A block begins when the first Pod
terminates. Its end waits until the old Pods are gone and the workload is whole again. A deleted Pod gets traffic for
`endpoint_lag_s`. All functions raise ValueError, NoEffectError or BusError, as the faults of Pods do.
"""

from collections.abc import AsyncIterator
from contextlib import AbstractContextManager, asynccontextmanager
from typing import TYPE_CHECKING

from kubus.bus.client import Client
from kubus.chaos import ENDPOINT_LAG_S
from kubus.chaos.recording import blocks
from kubus.chaos.recording.blocks import AnyConnection
from kubus.cluster.client.fork_safety import fork_lock

if TYPE_CHECKING:
    from kubus.chaos.faults.pods import FaultProof


def rollout(
    cluster: AnyConnection,
    pods: str,
    *,
    endpoint_lag_s: float = ENDPOINT_LAG_S,
    namespace: str = "default",
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Replace all Pods, as `kubectl rollout restart` does.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        endpoint_lag_s: The seconds for which a deleted Pod still gets requests.
        namespace: The namespace of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return _hold(cluster, "rollout", pods, endpoint_lag_s, namespace, timeout_s)


def scale_down(
    cluster: AnyConnection,
    pods: str,
    *,
    endpoint_lag_s: float = ENDPOINT_LAG_S,
    namespace: str = "default",
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Remove one replica during the block. A Deployment with a single replica first gets a second one.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        endpoint_lag_s: The seconds for which a deleted Pod still gets requests.
        namespace: The namespace of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return _hold(cluster, "scale-down", pods, endpoint_lag_s, namespace, timeout_s)


def drain(
    cluster: AnyConnection,
    pods: str,
    *,
    endpoint_lag_s: float = ENDPOINT_LAG_S,
    namespace: str = "default",
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Evict the Pods from the node that has most of them, which stays cordoned unless it is the only one.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        endpoint_lag_s: The seconds for which a deleted Pod still gets requests.
        namespace: The namespace of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return _hold(cluster, "drain", pods, endpoint_lag_s, namespace, timeout_s)


def lag_endpoints(
    cluster: AnyConnection,
    pods: str,
    *,
    endpoint_lag_s: float = ENDPOINT_LAG_S,
    namespace: str = "default",
    timeout_s: float | None = None,
) -> AbstractContextManager[FaultProof]:
    """Apply only the endpoint lag, for a block that replaces the Pods itself and waits for that.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        pods: The label selector of the Pods, such as "app=db".
        endpoint_lag_s: The seconds for which a deleted Pod still gets requests.
        namespace: The namespace of the Pods.
        timeout_s: The seconds within which the fault must take effect.
    """
    return _hold(cluster, "lag", pods, endpoint_lag_s, namespace, timeout_s)


def _hold(
    cluster: AnyConnection, kind: str, pods: str, lag_s: float, namespace: str, timeout_s: float | None
) -> AbstractContextManager[FaultProof]:
    with fork_lock:
        from kubus.api.client import ApiClient
        from kubus.chaos.faults import Disrupt, build_pod_fault, check_selector
        from kubus.chaos.faults.site import discover_cluster_layout
        from kubus.chaos.web.disruptions import Disruptor

    check_selector(pods)
    effect = {"type": "disrupt", "kind": kind, "lag_s": lag_s}
    fault = build_pod_fault({"pods": {"namespaces": [namespace], "labels": pods}, "effect": effect})

    @asynccontextmanager
    async def inject(client: Client, block: blocks.Block) -> AsyncIterator[FaultProof]:
        assert isinstance(fault.effect, Disrupt)
        layout = await discover_cluster_layout(client, cluster.data_dir, cluster._run_dir)
        disruptor = Disruptor(ApiClient(client, layout.apiservers), layout)
        await disruptor.validate(fault.pods, fault.effect)
        async with disruptor.holding(fault.pods, fault.effect) as proof:
            yield proof

    return blocks.hold(cluster, fault, inject, timeout_s)
