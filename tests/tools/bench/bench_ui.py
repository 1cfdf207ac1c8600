"""Dashboard performance: python -m tests.tools.bench.bench_ui [--pods N] [--changes N] [--seconds N]

Headless Chromium shows a simulated cluster whose Pods do not run. The benchmark prints the time until the page shows
all Pods and responds to a click, the latency of a change among many others, and the CPU usage of server and browser.
"""

import argparse
import asyncio
import itertools
import sys
import time
from collections.abc import AsyncIterator
from typing import Any

import psutil
from playwright.async_api import Page, async_playwright

from kubus.runtime.system.command import find_program
from tests.kubus.dashboard.browser import QUIET, served
from tests.support.cluster import Cluster
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_simulated import CONFIG, CREATORS, template

CHANGING = 100  # Pods that are changed in turn
MARKED = "marked"  # the one that is looked at meanwhile
MARK_EVERY_S = 0.2
PODS = "/api/v1/namespaces/default/pods"
NOW = "2026-01-01T00:00:00Z"
CONDITIONS = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
RUNNING = {
    "phase": "Running",
    "startTime": NOW,
    "podIP": "10.128.0.1",
    "podIPs": [{"ip": "10.128.0.1"}],
    "conditions": [{"type": each, "status": "True", "lastTransitionTime": NOW} for each in CONDITIONS],
    "containerStatuses": [
        {
            "name": "c",
            "ready": True,
            "started": True,
            "restartCount": 0,
            "image": "web:1",
            "imageID": "web:1",
            "containerID": "simulated://1",
            "state": {"running": {"startedAt": NOW}},
        }
    ],
}
WATCH = """
window.seen = {};
new MutationObserver(() => {
  const mark = document.querySelector("#pods tbody td:nth-child(2)").textContent;
  if (mark.startsWith("Mark")) window.seen[mark] ??= Date.now() / 1000;
}).observe(document.getElementById("pods"), { childList: true, subtree: true });
"""


def creation(target: Target, name: str) -> bytes:
    """Return a request that creates a Pod whose status only this benchmark writes."""
    pod = template()
    pod["metadata"]["name"] = name
    pod["spec"]["schedulerName"] = "nobody"
    return target.request("POST", PODS, {"apiVersion": "v1", "kind": "Pod", **pod})


def change(target: Target, name: str, status: dict[str, Any]) -> bytes:
    request = target.request("PATCH", f"{PODS}/{name}/status", {"status": status})
    return request.replace(b"Type: application/json", b"Type: application/merge-patch+json")


async def send(target: Target, requests: AsyncIterator[bytes]) -> None:
    """Send requests sequentially on one connection."""
    reader, writer = await asyncio.open_connection(target.host, target.port, ssl=target.tls)
    async for request in requests:
        writer.write(request)
        head = await reader.readuntil(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 20"), head
        await reader.readexactly(int(head.lower().split(b"content-length:")[1].split(b"\r\n")[0]))
    writer.close()


async def fill(target: Target, pods: int) -> None:
    names = iter([MARKED, *(f"web-7c9d8b6f5d-{number:05}" for number in range(pods - 1))])

    async def requests() -> AsyncIterator[bytes]:
        for name in names:
            yield creation(target, name)
            yield change(target, name, RUNNING)

    await asyncio.gather(*(send(target, requests()) for _ in range(CREATORS)))


async def every(pause_s: float, for_s: float) -> AsyncIterator[int]:
    """Yield a counter at a fixed rate, regardless of the consumer's speed."""
    begin = time.monotonic()
    for number in itertools.count():
        if number * pause_s > for_s:
            return
        await asyncio.sleep(max(0.0, begin + number * pause_s - time.monotonic()))
        yield number


async def usable_s(page: Page, address: str, pods: int) -> float:
    """Open the page; return when it has shown all Pods and answered a click."""
    begin = time.monotonic()
    await page.goto(address)
    await page.locator("#summary", has_text=f"{pods} Pods").wait_for()
    await page.locator("#unscheduled .tile").first.click()
    await page.locator("#details-title", has_text="default/").wait_for()
    return time.monotonic() - begin


async def lateness_s(page: Page, target: Target, changes: int, for_s: float) -> list[float]:
    """Return the sorted latencies until each marked change was displayed."""
    await page.get_by_role("link", name="Nodes and Pods").click()
    await page.get_by_label("Filter Pods").fill(MARKED)
    await page.locator("#pods-count", has_text="1 of").wait_for()
    await page.evaluate(WATCH)
    created_at: dict[str, float] = {}

    async def marks() -> AsyncIterator[bytes]:
        async for number in every(MARK_EVERY_S, for_s):
            created_at[f"Mark{number}"] = time.time()
            yield change(target, MARKED, {"phase": "Pending", "reason": f"Mark{number}"})

    async def others() -> AsyncIterator[bytes]:
        async for number in every(1 / changes, for_s):
            yield change(target, f"web-7c9d8b6f5d-{number % CHANGING:05}", {"reason": f"Change{number}"})

    await asyncio.gather(send(target, marks()), send(target, others()))
    await page.get_by_role("cell", name=list(created_at)[-1], exact=True).wait_for()
    seen = await page.evaluate("window.seen")
    late, seen_at = [], 0.0
    for mark, at in reversed(created_at.items()):  # one that was never shown is as late as the next
        seen_at = seen.get(mark, seen_at)
        late.append(seen_at - at)
    return sorted(late)


class Spent:
    """Measures the CPU time of the dashboard server and the browser since the previous reading."""

    def __init__(self, server: psutil.Process) -> None:
        browser = [each for each in psutil.Process().children() if each != server]
        self._roots = {"server": [server], "browser": browser}
        self._before = self._now()

    def look(self) -> dict[str, float]:
        before, self._before = self._before, self._now()
        return {name: now - before[name] for name, now in self._before.items()}

    def _now(self) -> dict[str, float]:
        return {name: sum(map(_cpu_s, roots)) for name, roots in self._roots.items()}


def _cpu_s(root: psutil.Process) -> float:
    return sum(sum(each.cpu_times()[:2]) for each in (root, *root.children(recursive=True)))


async def measure(target: Target, address: str, server: psutil.Process, options: argparse.Namespace) -> None:
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=find_program("chromium"), args=QUIET)
        page = await browser.new_page()
        spent = Spent(server)
        for when in ("at once, while the server reads the cluster", "again", "once more"):
            seconds = await usable_s(page, address, options.pods)
            cpu = ", ".join(f"{name} {cpu_s:.2f} s" for name, cpu_s in spent.look().items())
            print(f"usable after {seconds:.2f} s ({when}); CPU: {cpu}")
        late = await lateness_s(page, target, options.changes, options.seconds)
        cpu = ", ".join(f"{name} {cpu_s / options.seconds:.0%} of a core" for name, cpu_s in spent.look().items())
        p50, p99, most = (each * 1e3 for each in (late[len(late) // 2], late[len(late) * 99 // 100], late[-1]))
        print(
            f"{options.changes} changes/s: one is seen after p50 {p50:.0f} ms, p99 {p99:.0f} ms, at most {most:.0f} ms"
        )
        print(f"  CPU: {cpu}")
        await browser.close()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--pods", type=int, default=10_000)
    parser.add_argument("--changes", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=20.0)
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr]
    cluster = Cluster(real=False, config=CONFIG)
    try:
        cluster.up("--nodes", "100", "--port", "0")
        target = Target(cluster.data_dir / "kubeconfig")
        asyncio.run(fill(target, options.pods))
        begin = time.monotonic()
        with served(cluster) as (address, process):
            print(f"the command prints the address after {time.monotonic() - begin:.2f} s")
            asyncio.run(measure(target, address, psutil.Process(process.pid), options))
    finally:
        cluster.purge()
        cluster.forget()


if __name__ == "__main__":
    main()
