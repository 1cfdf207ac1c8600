"""Measures the CPU use, requests and work queues of actors for `kubus status --watch`. None means "not measured"."""

import asyncio
import time
from typing import Any

from msgspec import Struct

from kubus.bus.errors import BusError
from kubus.bus.record import Request
from kubus.cluster.client.machine import SERVING, Machine
from kubus.cluster.client.machines import Machines
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE
from kubus.runtime.messages import InspectRequest, ProgressRequest, QueueProgress, TrafficRequest
from kubus.runtime.supervisor.messages import ChildStatus

RESPONSE_TIMEOUT_S = 1.0  # so that an actor that hangs does not hold up the display


class Sample(Struct, frozen=True):
    status: ChildStatus
    requests: int | None = None  # since the process started
    counted_at_s: float = 0.0
    queues: list[QueueProgress] = []


class Load(Struct, frozen=True):
    cpu_percent: float | None = None  # of one core
    requests_per_s: float | None = None  # received through the bus and HTTPS
    queued: int | None = None
    oldest_work_s: float | None = None
    oldest_queue: str | None = None


def load_between(earlier: Sample | None, later: Sample) -> Load:
    """A rate needs two samples of the same process."""
    cpu_percent = requests_per_s = None
    if earlier is not None and earlier.status.pid == later.status.pid:
        before, after = earlier.status, later.status
        cpu_percent = _rate(before.cpu_s, after.cpu_s, (after.uptime_s - before.uptime_s) / 100)
        requests_per_s = _rate(earlier.requests, later.requests, later.counted_at_s - earlier.counted_at_s)
    queued = sum(queue.waiting for queue in later.queues) if later.queues else None
    ages = [(queue.oldest_s, queue.name) for queue in later.queues if queue.waiting or queue.working]
    return Load(cpu_percent, requests_per_s, queued, *(max(ages) if ages else (None, None)))


def _rate(before: float | None, after: float | None, interval: float) -> float | None:
    return None if before is None or after is None or interval <= 0 else round((after - before) / interval, 1)


async def take_samples(machines: Machines) -> dict[str, Sample]:
    """Return a sample of each process by name. Raises BusError if this machine's supervisor does not respond."""
    children = [
        (each.machine, child) for each in await machines.survey() if each.status for child in each.status.actors
    ]
    samples = await asyncio.gather(*(_take_sample(machine, child) for machine, child in children))
    return {sample.status.name: sample for sample in samples}


async def _take_sample(machine: Machine, child: ChildStatus) -> Sample:
    async def ask(request: Request) -> Any:
        try:
            return await machine.client.request(machine.endpoint_of(child.name), request, timeout_s=RESPONSE_TIMEOUT_S)
        except BusError:  # it hangs, or its release lacks the method
            return None

    if child.health != SERVING or child.role == NON_ACTOR_ROLE or (traffic := await ask(TrafficRequest())) is None:
        return Sample(child)
    requests, counted_at_s = traffic.requests, time.monotonic()
    if child.role == "apiserver" and requests is not None:
        inspection = await ask(InspectRequest())
        requests = inspection and requests + inspection.state.get("https_requests", 0)
    progress = await ask(ProgressRequest())
    return Sample(child, requests, counted_at_s, progress.queues if progress else [])
