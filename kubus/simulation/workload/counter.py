"""Checks durability, linearizability and watches from the clients' side, with a counter in a ConfigMap.

Clients increment the counter with compare-and-swap, and sign the odd values. The values then give the only possible
order of the writes, so linearizability needs no search: each value has one author, and no read returns less than a
client had seen when the read began.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from functools import partial

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.meta import Object
from kubus.bus import BusError
from kubus.runtime.lister_watcher import ListWatchError, VersionExpiredError
from kubus.simulation.invariants import Violation
from kubus.simulation.workload.retries import GIVE_UP_AFTER_S, RETRY_PERIOD_S, retry, run_concurrently
from kubus.simulation.workload.step import Step

INCREMENT_PERIOD_S = 1.0  # all clients start an increment at multiples of this period, so that their writes compete
MIN_WRITERS = 2


class CounterModel:
    """What the clients know about the counter. Each method raises Violation for an impossible observation."""

    def __init__(self) -> None:
        self.highest = 0  # the highest value that any client has seen
        self._attempts = 0
        self._acknowledged: set[int] = set()
        self._authors: dict[int, str] = {}

    def next_data(self, current: Object) -> dict[str, str]:
        self._attempts += 1
        value = _value_of(current) + 1
        # Competing writes of an even value are identical, and still only one of them may succeed.
        return {"value": str(value), "attempt": str(self._attempts) if value % 2 else "unsigned"}

    def observe_write(self, counter: Object) -> None:
        if (value := _value_of(counter)) in self._acknowledged:
            raise Violation("acknowledged-write-kept", f"two increments of the counter to {value} succeeded")
        self._acknowledged.add(value)
        self.observe(counter)

    def observe(self, counter: Object) -> None:
        value, attempt = _value_of(counter), counter["data"]["attempt"]
        if self._authors.setdefault(value, attempt) != attempt:
            detail = f"attempts {self._authors[value]} and {attempt} both incremented the counter to {value}"
            raise Violation("acknowledged-write-kept", detail)
        self.highest = max(self.highest, value)

    def observe_read(self, counter: Object | None, highest_at_start: int) -> Object:
        if counter is None:
            raise Violation("acknowledged-write-kept", "the counter is missing")
        if _value_of(counter) < highest_at_start:
            detail = f"a read of the counter returned {_value_of(counter)} after a client had seen {highest_at_start}"
            raise Violation("linearizable-reads", detail)
        self.observe(counter)
        return counter

    def observe_event(self, counter: Object | None, previous: int) -> int:
        if counter is None or _value_of(counter) != previous + 1:
            event = _value_of(counter) if counter else "a deletion"
            raise Violation("watch-order", f"a watch of the counter delivered {event} after {previous}")
        self.observe(counter)
        return previous + 1


def _value_of(counter: Object) -> int:
    return int(counter["data"]["value"])


async def run_counter(apis: Sequence[ApiClient], step: Step) -> None:
    """Increment, read and watch the counter through each client for the step's duration. Raises Violation."""
    model, deadline_s = CounterModel(), asyncio.get_running_loop().time() + step.duration_s
    clients = [_CounterClient(apis[index % len(apis)], step, model) for index in range(max(len(apis), MIN_WRITERS))]
    await retry(str(step), clients[0].create)
    await run_concurrently(client.run(deadline_s) for client in clients)


class _CounterClient:
    def __init__(self, api: ApiClient, step: Step, model: CounterModel):
        self._api, self._step, self._model = api, step, model
        self._selector = f"metadata.name={step.name}"
        self._watched = 0  # the last value that the watch has delivered

    async def create(self) -> None:
        name, namespace = self._step.name, self._step.namespace
        if await none_if_not_found(self._api.get("configmaps", name, namespace)) is None:
            counter = {"metadata": {"name": name}, "data": {"value": "0", "attempt": "0"}}
            await self._api.create("configmaps", {"apiVersion": "v1", "kind": "ConfigMap"} | counter, namespace)

    async def run(self, deadline_s: float) -> None:
        tasks = [asyncio.create_task(self._watch()), asyncio.create_task(self._increment_until(deadline_s))]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            await asyncio.gather(*(task for task in tasks if task.done()))
        finally:
            for task in tasks:
                task.cancel()

    async def _increment_until(self, deadline_s: float) -> None:
        now_s = asyncio.get_running_loop().time
        while now_s() < deadline_s:
            await retry(str(self._step), self._increment)
            await asyncio.sleep(INCREMENT_PERIOD_S - now_s() % INCREMENT_PERIOD_S)
        final, _ = await retry(str(self._step), self._list)
        give_up_s = now_s() + GIVE_UP_AFTER_S
        while self._watched < final:
            if now_s() >= give_up_s:
                raise Violation("watch-order", f"a watch of the counter stopped at {self._watched} of {final}")
            await asyncio.sleep(RETRY_PERIOD_S)

    async def _increment(self) -> None:
        highest = self._model.highest
        response = await none_if_not_found(self._api.get("configmaps", self._step.name, self._step.namespace))
        counter = self._model.observe_read(response, highest)
        try:
            written = await self._api.update("configmaps", counter | {"data": self._model.next_data(counter)})
        except ApiError as error:
            if error.reason != "Conflict":
                raise
            await self._list()  # another client has just written, so a stale read is most likely now
        else:
            self._model.observe_write(written)

    async def _list(self) -> tuple[int, str]:
        """Return the counter's value and the list's resourceVersion."""
        highest = self._model.highest
        listed = await self._api.list("configmaps", self._step.namespace, field_selector=self._selector)
        counter = self._model.observe_read(next(iter(listed["items"]), None), highest)
        return _value_of(counter), listed["metadata"]["resourceVersion"]

    async def _watch(self) -> None:
        """Resume a broken watch from its last event or bookmark. Only an expired version permits a gap."""
        source = self._api.source("configmaps", self._step.namespace, field_selector=self._selector)
        relist = partial(retry, str(self._step), self._list)
        self._watched, version = await relist()
        while True:
            try:
                with contextlib.suppress(BusError, ListWatchError):
                    async for key, counter, event_version in source.watch(version):
                        version = event_version
                        if key:
                            self._watched = self._model.observe_event(counter, self._watched)
            except VersionExpiredError:
                self._watched, version = await relist()
            await asyncio.sleep(RETRY_PERIOD_S)
