"""Requests an advance of a running cluster's time, or waits until the cluster has settled."""

import datetime
from typing import Any

from kubus.api.supervisor_messages import ADVANCE_TIMEOUT_S, BAD_ADVANCE, NOT_QUIET
from kubus.bus import RemoteError
from kubus.cluster.client.connection import Cluster
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME


def advance_time(cluster: Cluster, seconds: float, timeout_s: float = ADVANCE_TIMEOUT_S) -> datetime.datetime:
    """Advance the cluster's time, and return its new time once the cluster is quiet.

    Raises ValueError if the cluster or the arguments are unsuitable, TimeoutError if the advance takes more than
    `timeout_s` of real time, and BusError.
    """
    progress = _read_last_item(cluster, "supervisor.advance_time", seconds=float(seconds), timeout_s=float(timeout_s))
    return datetime.datetime.fromtimestamp(progress["now_s"], datetime.UTC)


def settle(cluster: Cluster, timeout_s: float = ADVANCE_TIMEOUT_S) -> None:
    """Wait until the cluster has finished its work. Raises the same exceptions as `advance_time`."""
    _read_last_item(cluster, "supervisor.settle", timeout_s=float(timeout_s))


def _read_last_item(cluster: Cluster, method: str, **arguments: float) -> Any:
    try:
        *_, last = cluster.stream(SUPERVISOR_NAME, method, arguments)
    except RemoteError as error:
        if error.kind == BAD_ADVANCE:
            raise ValueError(error.message) from None
        if error.kind == NOT_QUIET:
            raise TimeoutError(error.message) from None
        raise
    return last
