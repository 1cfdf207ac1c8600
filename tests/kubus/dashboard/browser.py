"""Helpers that run the dashboard and Chromium for tests and benchmarks."""

import asyncio
import functools
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import sync_playwright

from kubus.dashboard.sequence import sequence_diagram
from kubus.dashboard.server import DashboardServer
from kubus.dashboard.state import DashboardState
from kubus.tracing.model import Trace
from tests.actors.kubelet.containerd.node import own_network
from tests.support.cluster import Cluster
from tests.support.real_tier import need_program

WCAG = ("wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa")
QUIET = ("--no-sandbox", "--disable-quic", "--disable-background-networking", "--no-first-run")

# A new window size reaches the page asynchronously, and the page redraws in the frame after the resize event.
WAIT_UNTIL_DRAWN = """async ({ width, height }) => {
  while (innerWidth !== width || innerHeight !== height) await new Promise(requestAnimationFrame);
  await new Promise(requestAnimationFrame);
  await new Promise(requestAnimationFrame);
}"""
# Lists the elements that are outside the window or overlap, and the arrows that touch a card or miss their own.
GEOMETRY_FAULTS = """() => {
  const faults = [];
  const name = (element) => element.dataset.id ?? element.ariaLabel ?? element.textContent;
  const boxes = [...document.querySelectorAll("#diagram :is(.card, .tile, h2, h3, .partition, #roles, #legend)")]
    .filter((element) => element.checkVisibility()).map((element) => [element, element.getBoundingClientRect()]);
  const view = document.getElementById("diagram-view").getBoundingClientRect();
  const holds = (box, x, y, margin) =>
    x > box.left - margin && x < box.right + margin && y > box.top - margin && y < box.bottom + margin;
  const encloses = (outer, box) => holds(outer, box.left, box.top, 1) && holds(outer, box.right, box.bottom, 1);
  if (view.right > innerWidth || view.bottom > innerHeight) faults.push("the view is larger than the window");
  for (const [index, [element, box]] of boxes.entries()) {
    const frame = element.closest(".node, .frame, #unscheduled")?.getBoundingClientRect() ?? view;
    if (!encloses(view, box) || !encloses(frame, box)) faults.push(`${name(element)} is out of bounds`);
    for (const [other, second] of boxes.slice(0, index)) {
      const width = Math.min(box.right, second.right) - Math.max(box.left, second.left);
      const height = Math.min(box.bottom, second.bottom) - Math.max(box.top, second.top);
      if (width > 1 && height > 1) faults.push(`${name(element)} overlaps ${name(other)}`);
    }
  }
  const origin = document.getElementById("arrows").getBoundingClientRect();
  for (const arrow of document.querySelectorAll("#arrows .arrow")) {
    const [path, label] = [arrow.querySelector("path"), `the arrow from ${arrow.dataset.from} to ${arrow.dataset.to}`];
    const touches = (id, { x, y }, margin) =>
      holds(boxes.find(([element]) => element.dataset.id === id)[1], origin.left + x, origin.top + y, margin);
    if (!touches(arrow.dataset.from, path.getPointAtLength(0), 10)) faults.push(`${label} misses its client`);
    if (!touches(arrow.dataset.to, arrow.querySelector("polygon").points[0], 1)) faults.push(`${label} has no head`);
    for (let length = path.getTotalLength(); length >= 0; length -= 8) {
      const { x, y } = path.getPointAtLength(length);
      const hit = boxes.find(([, box]) => holds(box, origin.left + x, origin.top + y, -1));
      if (hit) faults.push(`${label} crosses ${name(hit[0])}`);
    }
  }
  return [...new Set(faults)];
}"""
# Returns the lifelines at which each arrow of the sequence diagram begins and ends, and whether its label can be read.
MEASURE_SEQUENCE = """() => {
  const middle = (box) => (box.left + box.right) / 2;
  const heads = [...document.querySelectorAll("#lifelines div")];
  const lifelineAt = (x) => heads.find((head) => Math.abs(middle(head.getBoundingClientRect()) - x) < 1.5)?.innerText;
  return [...document.querySelectorAll("#steps .step")].map((step) => {
    const [arrow, label] = [step.querySelector(".message"), step.querySelector(".label")];
    const { left, right } = arrow.getBoundingClientRect();
    const [tail, head] = getComputedStyle(arrow).scale === "none" ? [left, right] : [right, left];
    const isWhole = [...label.children].every((part) => part.scrollWidth <= part.clientWidth);
    const isInside = label.getBoundingClientRect().right <= step.getBoundingClientRect().right + 1;
    return [lifelineAt(arrow.matches(".self") ? head : tail), lifelineAt(head), isWhole && isInside];
  });
}"""


@contextmanager
def quiet_network() -> Iterator[None]:
    """Isolate the dashboard and Chromium, which aborts its requests when an address of its namespace changes."""
    need_program("chromium")  # the installation needs the machine's network
    with own_network():
        yield


@contextmanager
def served(cluster: Cluster) -> Iterator[tuple[str, subprocess.Popen[str]]]:
    """Run `kubus ui`, and yield its address and process."""
    command, directory = cluster.command("ui"), cluster.working_directory
    with subprocess.Popen(
        command, env=cluster.environment(), cwd=directory, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        try:
            yield process.stdout.readline().strip(), process
        finally:
            process.terminate()


@contextmanager
def shown(board: DashboardState, trace: Trace | None = None) -> Iterator[tuple[str, Callable[..., object]]]:
    """Serve a board and a trace without a cluster, and yield the address and a thread-safe `board.set_row`."""

    async def act(request: dict[str, Any]) -> dict[str, Any]:
        if request["do"] == "trace":
            return {"is_tracing": True, "trace": trace and sequence_diagram(trace), **request}
        if request["do"] == "changes":
            return {"changes": {"items": []}}
        sections = ("history", "events", "findings", "log", "lifecycle")
        return {"details": {name: {"items": []} for name in sections}, **request}

    page = DashboardServer(board, act)
    loop = asyncio.new_event_loop()
    serving = loop.create_task(page.run())
    thread = threading.Thread(target=loop.run_until_complete, args=(asyncio.wait((serving,)),))
    thread.start()
    try:
        yield page.address, functools.partial(loop.call_soon_threadsafe, board.set_row)
    finally:
        loop.call_soon_threadsafe(serving.cancel)
        thread.join()
        loop.close()


@contextmanager
def opened(address: str) -> Iterator[Any]:
    """Open the dashboard, and assert on exit that it had no errors. `live` is its WebSocket."""
    chromium = need_program("chromium")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=QUIET)
        shown: Any = browser.new_page(viewport={"width": 1440, "height": 900})
        shown.faults = []
        shown.on("pageerror", lambda error: shown.faults.append(str(error)))
        shown.on("console", lambda message: shown.faults.append(message.text) if message.type == "error" else None)
        with shown.expect_websocket() as live:
            shown.goto(address)
        shown.live = live.value
        yield shown
        assert shown.faults == []
        browser.close()


def arrow(page: Any, client: str, server: str) -> Any:
    """Return the locator of an arrow's group, which has a bounding box even if the line is straight."""
    return page.locator(f'#arrows [data-from="{client}"][data-to="{server}"]')


def check_geometry(page: Any) -> None:
    """Assert that the whole diagram is in the window, and that no arrow crosses a card, a Pod or a label."""
    page.evaluate(WAIT_UNTIL_DRAWN, page.viewport_size)
    faults = page.evaluate(GEOMETRY_FAULTS)
    assert not faults, faults


def sequence_arrows(page: Any) -> list[tuple[str, str]]:
    """Return the actors that each arrow of the sequence diagram connects, and assert that no label is cut off."""
    page.evaluate(WAIT_UNTIL_DRAWN, page.viewport_size)
    assert page.locator("#sequence").evaluate("(element) => element.scrollWidth <= element.clientWidth")
    measured = page.evaluate(MEASURE_SEQUENCE)
    assert measured and all(map(all, measured)), measured
    return [(tail.replace("\n", "@"), head.replace("\n", "@")) for tail, head, _ in measured]


def check_with_axe(page: Any, *schemes: str) -> None:
    for scheme in schemes:
        page.emulate_media(color_scheme=scheme)
        found = Axe().run(page, options={"runOnly": {"type": "tag", "values": list(WCAG)}})
        assert found.violations_count == 0, found.generate_report()
