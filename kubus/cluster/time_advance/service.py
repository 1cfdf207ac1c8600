"""The supervisor's handler of `supervisor.advance_time`.

The supervisor runs the advance, because it knows all actors and because they cannot outlive it. A client that is killed
therefore never leaves some actors ahead of others.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator

from kubus.api.config import ClusterConfig
from kubus.api.supervisor_messages import BAD_ADVANCE, AdvanceTimeRequest, TimeProgress
from kubus.bus import Context, RemoteError
from kubus.cluster.compose import is_multi_machine
from kubus.cluster.machine.simulate import has_real_nodes
from kubus.runtime.supervisor.shell import Supervisor


def refusal_reason(config: ClusterConfig) -> str:
    """Return why the time of this cluster cannot be advanced, or an empty string."""
    if is_multi_machine(config) or any(pool.hook for pool in config.pools.values()):
        return "it spans several machines, whose clocks would not follow"
    if has_real_nodes(config):
        return "it has real nodes, whose containers would not follow"
    if config.state.backend == "etcd":
        return "it uses an external etcd, whose clock would not follow"
    return ""


def serve_time_advances(supervisor: Supervisor, config: ClusterConfig) -> None:
    """Register the handler. Concurrent advances run one after the other."""
    lock = asyncio.Lock()

    async def advance(request: AdvanceTimeRequest, context: Context) -> AsyncIterator[TimeProgress]:
        if reason := refusal_reason(config):
            remedy = (
                "use a simulated cluster (`kubus up --config simulated --name simulated` or "
                "`pytest --kubus-nodes simulated`)"
            )
            raise RemoteError(f"cannot advance the time of this cluster: {reason}; {remedy}", kind=BAD_ADVANCE)
        if not 0 <= request.seconds < math.inf:
            raise RemoteError(f"time can only move forward by a finite amount, not {request.seconds}", kind=BAD_ADVANCE)
        if not request.timeout_s > 0:
            raise RemoteError(f"the timeout must be positive, not {request.timeout_s}", kind=BAD_ADVANCE)
        from kubus.cluster.time_advance.stepper import TimeStepper  # few clusters are ever advanced

        async with (
            lock,
            contextlib.aclosing(TimeStepper(supervisor, request.seconds, request.timeout_s).run()) as steps,
        ):
            async for progress in steps:
                yield progress

    supervisor.register(AdvanceTimeRequest, advance)
