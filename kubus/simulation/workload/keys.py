"""Writes keys directly to the datastore, through the API server's client, and checks that every member keeps them."""

import asyncio
import contextlib
from collections.abc import Sequence

from kubus.actors.apiserver.storage.client import BusStateClient
from kubus.actors.state.messages import Put, Range, RangeRequest, Txn
from kubus.bus import BusError
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants import Violation

PREFIX, PREFIX_END = b"/simulation/", b"/simulation0"
VALUE = bytes(200)
WRITE_PERIOD_S = 0.4
READ_TIMEOUT_S = 1.0
FAST_WRITE_S = 0.4  # half of what a slow disk needs that is not yet considered hung
FAST_WRITES = 5  # in a row
FAST_WRITES_LIMIT_S = 30.0  # for a slow leader to notice that it is slow, and to hand over


class KeyWriter:
    """Each write has a key of its own, so no later write can hide its loss. The methods raise Violation."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.acknowledged: list[bytes] = []
        self._cluster, self._attempts = cluster, 0
        self._bus = cluster.client_process.create_client("apiserver")
        self._endpoints = {name: cluster.directory.work(name) for name in cluster.directory.of_role("state")}
        self._client: BusStateClient | None = None

    async def write(self) -> bool:
        """Return whether a new key was acknowledged."""
        self._client = self._client or BusStateClient(self._bus, self._endpoints)  # it needs the running event loop
        self._attempts += 1
        key = PREFIX + b"%d" % self._attempts
        try:
            await self._client.txn(Txn([], [Put(key, VALUE)]))
        except BusError:
            return False
        self.acknowledged.append(key)
        return True

    async def keep_writing(self) -> None:
        while True:
            await self.write()
            await asyncio.sleep(WRITE_PERIOD_S)

    async def keep_reading(self, members: Sequence[str]) -> None:
        """Removed members are asked too. They may fail, but must not answer from their old data."""
        while True:
            for member in members:
                with contextlib.suppress(BusError):
                    await self.read(member, self.acknowledged[-1:])
                await asyncio.sleep(WRITE_PERIOD_S)

    async def read(self, member: str, keys: Sequence[bytes]) -> None:
        """Check that a linearizable read at a member finds these acknowledged keys. Raises BusError too."""
        wanted = Range(keys[0]) if len(keys) == 1 else Range(PREFIX, PREFIX_END, keys_only=True)
        reply = await self._bus.request(self._endpoints[member], RangeRequest(wanted), timeout_s=READ_TIMEOUT_S)
        if missing := set(keys).difference(each.key for each in reply.result.kvs):
            raise Violation("acknowledged-write-kept", f"a read at {member} does not find {min(missing).decode()}")

    async def demand_fast_writes(self) -> None:
        cluster, fast_count = self._cluster, 0
        deadline_s = cluster.now_s + FAST_WRITES_LIMIT_S
        while fast_count < FAST_WRITES:
            began_s = cluster.now_s
            is_fast = await self.write() and cluster.now_s - began_s < FAST_WRITE_S
            fast_count = fast_count + 1 if is_fast else 0
            if not is_fast and cluster.now_s >= deadline_s:
                leaders = " and ".join(cluster.leaders("state")) or "no member"
                detail = f"a write still takes {cluster.now_s - began_s:.2f} s after {FAST_WRITES_LIMIT_S:g} s"
                raise Violation("latency", f"{detail}, and {leaders} leads")
            await asyncio.sleep(WRITE_PERIOD_S / FAST_WRITES)
