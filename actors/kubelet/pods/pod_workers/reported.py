"""Keeps a caller that has stopped a Pod's containers, and next waits for the Pod, from seeing its earlier readiness."""

import asyncio
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.api.errors import ApiError
from kubus.api.objects.pods import is_ready
from kubus.bus.errors import BusError

if TYPE_CHECKING:
    from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
    from kubus.api_types.core_v1 import Pod

REPORT_WAIT_S, REPORT_POLL_S = 3.0, 0.1  # after that, the caller continues although the API server shows a ready Pod


async def wait_until_reported_unready(deps: WorkerDependencies, pod: Pod) -> None:
    try:
        async with asyncio.timeout(REPORT_WAIT_S):
            while is_ready(await deps.api.get("pods", pods.name(pod), pods.namespace(pod))):  # noqa: ASYNC110
                await asyncio.sleep(REPORT_POLL_S)
    except (ApiError, BusError, TimeoutError) as error:
        deps.log.info("the stop of a Pod's containers is not yet reported", pod=pods.key(pod), error=repr(error))
