"""Whether the traffic of `kubus chaos --url` keeps its schedule, and its CPU time.

    python -m tests.tools.bench.bench_traffic

The server is a process on loopback. It first answers, and is then paused for longer than the requests' timeout. The CPU
time is that of the generator and of the process that collects its results. The exit status is 1 if a target is missed.
"""

import asyncio
import multiprocessing
import socket
import statistics
import sys
import time

import psutil
import uvloop

from kubus import Traffic
from kubus.chaos.faults.processes import running
from kubus.chaos.web.generator import Job
from kubus.chaos.web.observer import GeneratorProcess
from kubus.chaos.web.records import UNSENT
from tests.tools.bench.figures import rounded, sized

TRAFFIC = Traffic("http://shop/", rate=500, timeout_s=sized(10.0, smoke=1.0))
DURATION_S = 1.5 * TRAFFIC.timeout_s
MAX_CORES, MIN_RATE, MAX_LATE_MS = 0.5, 0.995 * TRAFFIC.rate, 20


class Responder(asyncio.Protocol):
    def connection_made(self, transport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n" + bytes(1000))
        if b"Connection: close" in data:
            self.transport.close()


async def serve(listener: socket.socket) -> None:
    await (await asyncio.get_running_loop().create_server(Responder, sock=listener, backlog=4096)).serve_forever()


async def measure_phase(generator: GeneratorProcess, *, hangs: bool) -> bool:
    """Print the figures of one phase, and return whether they meet the targets."""

    def cpu_s() -> float:
        return time.process_time() + sum(psutil.Process(generator.pid).cpu_times()[:2])

    began_s, cpu_before_s = time.monotonic(), cpu_s()
    requests = await generator.sample(DURATION_S)
    cores = (cpu_s() - cpu_before_s) / (time.monotonic() - began_s)
    sent = [each for each in requests if each.error != UNSENT]
    assert {each.is_dropped for each in sent} == {hangs}, generator.error
    rate, late_ms = len(sent) / DURATION_S, 1000 * statistics.quantiles([each.late_s for each in requests], n=100)[-1]
    for name, value in {"requests_per_s": rate, "late_p99_ms": late_ms, "cores": cores}.items():
        print(f"{'hanging' if hangs else 'answering'}_{name}: {rounded(value)}")
    return rate >= MIN_RATE and late_ms <= MAX_LATE_MS and cores <= MAX_CORES


async def measure(port: int, server: psutil.Process) -> bool:
    generator = GeneratorProcess()
    async with running(generator.run(Job(TRAFFIC, "127.0.0.1", port))):
        await generator.sample(1.0)
        is_met = await measure_phase(generator, hangs=False)
        server.suspend()
        await asyncio.sleep(0.1)
        return await measure_phase(generator, hangs=True) and is_met


def main() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = multiprocessing.get_context("fork").Process(target=lambda: uvloop.run(serve(listener)))
        server.start()
        try:
            is_met = asyncio.run(measure(listener.getsockname()[1], psutil.Process(server.pid)))
        finally:
            server.kill()
    print(f"Targets: {TRAFFIC.rate} requests a second, at most {MAX_LATE_MS} ms late, in {MAX_CORES} cores.")
    return int(not is_met)


if __name__ == "__main__":
    sys.exit(main())
