"""Tools to overload a cluster: a CPU limit for its processes, and HTTPS clients that send expensive requests."""

import asyncio
import signal
import threading
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager

import psutil

from tests.tools.bench.bench_api import Target

LIMIT_PERIOD_S = 0.05
CONNECTS_AT_ONCE = 20
CONTAINERS = 100  # make a request cost the API server far more than the client

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def cpu_s(processes: Sequence[psutil.Process]) -> float:
    return sum(sum(process.cpu_times()[:2]) for process in processes)


@contextmanager
def cpu_limit(processes: Sequence[psutil.Process], cores: float) -> Iterator[None]:
    """Pause each process whenever it has used more than `cores` of CPU time per second.

    This works like a cgroup's CPU quota, but needs no privileges. On a machine that is busy enough, it adds no delay.
    """
    done = threading.Event()

    def enforce() -> None:
        allowed_s, checked_at = {process: cpu_s([process]) for process in processes}, time.monotonic()
        while not done.wait(LIMIT_PERIOD_S):
            elapsed_s, checked_at = time.monotonic() - checked_at, time.monotonic()
            for process in processes:
                used_s = cpu_s([process])
                allowed_s[process] = min(allowed_s[process] + elapsed_s * cores, used_s + LIMIT_PERIOD_S)
                process.send_signal(signal.SIGSTOP if used_s > allowed_s[process] else signal.SIGCONT)

    thread = threading.Thread(target=enforce)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
        for process in processes:
            if process.is_running():
                process.resume()


class Clients:
    """Open connections that create PodTemplates as an administrator, whom API Priority and Fairness does not limit."""

    def __init__(self, target: Target, connections: list[Connection]) -> None:
        self.connections = connections
        self.statuses: Counter[int] = Counter()
        containers = [{"name": f"c{number}", "image": "web:1"} for number in range(CONTAINERS)]
        template = {"metadata": {"generateName": "load-"}, "template": {"spec": {"containers": containers}}}
        body = {"apiVersion": "v1", "kind": "PodTemplate", **template}
        self._request = target.request("POST", "/api/v1/namespaces/default/podtemplates", body)

    async def create(self, connection: Connection) -> None:
        self.statuses[await exchange(connection, self._request)] += 1

    async def run(self, count: int, is_done: Callable[[], bool]) -> None:
        """Keep a request in flight on `count` connections until `is_done` returns True."""

        async def run_one(connection: Connection) -> None:
            while not is_done():
                await self.create(connection)

        await asyncio.gather(*map(run_one, self.connections[:count]))


async def exchange(connection: Connection, request: bytes) -> int:
    """Send a request, read the response, and return its status."""
    reader, writer = connection
    writer.write(request)
    head = await reader.readuntil(b"\r\n\r\n")
    await reader.readexactly(int(head.lower().split(b"content-length:")[1].split(b"\r\n")[0]))
    return int(head[9:12])


@asynccontextmanager
async def connected(target: Target, count: int) -> AsyncIterator[list[Connection]]:
    connections: list[Connection] = []
    try:
        while missing := min(CONNECTS_AT_ONCE, count - len(connections)):
            opening = [asyncio.open_connection(target.host, target.port, ssl=target.tls) for _ in range(missing)]
            connections += await asyncio.gather(*opening)
        yield connections
    finally:
        for _, writer in connections:
            writer.transport.abort()
