"""Tests of the diagram's geometry and keyboard access in Chromium, with prepared rows instead of a cluster."""

import itertools
import time
import uuid

import pytest

from kubus.bus.link_faults import LinkFault
from kubus.dashboard.faults import fault_row
from kubus.dashboard.rows import PodRow
from kubus.dashboard.state import DashboardState
from kubus.runtime.supervisor.messages import ActiveFault
from kubus.tracing.model import Span, Trace
from tests.kubus.dashboard.browser import (
    arrow,
    check_geometry,
    check_with_axe,
    opened,
    quiet_network,
    sequence_arrows,
    shown,
)

CONTROL_PLANE_ROLES = ("state", "apiserver", "scheduler", "controller-manager")
WORKER_ROLES = ("kubelet", "proxy", "dns", "containerd")
NODE = {"ready": True, "schedulable": True, "room": 110, "address": "10.0.0.1"}
REQUESTS = {"rate": 2.0, "methods": ["api.request"]}
# Lists the pairs of arrows to different servers that are less than 9 pixels apart for longer than a crossing takes.
CROWDED_ARROWS = """() => {
  const arrows = [...document.querySelectorAll("#arrows .arrow")].map((arrow) => {
    const path = arrow.querySelector("path");
    const points = Array.from({ length: path.getTotalLength() / 4 }, (_, index) => path.getPointAtLength(4 * index));
    return { ...arrow.dataset, points: points.map(({ x, y }) => [x, y]) };
  });
  const isNear = ([x, y], arrow) => arrow.points.some((point) => Math.hypot(point[0] - x, point[1] - y) < 9);
  const runsAlong = (one, other) => /1{6}/.test(one.points.map((point) => Number(isNear(point, other))).join(""));
  return arrows.flatMap((one) => arrows.filter((other) => one.to !== other.to && runsAlong(one, other))
    .map((other) => `${one.from} to ${one.to}, ${other.from} to ${other.to}`));
}"""
WINDOWS = ({"width": 1280, "height": 720}, {"width": 1440, "height": 900})

# A chain of causes through all actors that can take part in a rollout with the config `ha`, and back.
CHAIN = ["apiserver@m1", "state@m1", "controller-manager@m2", "apiserver@m2", "state@m2", "scheduler@m3"]
CHAIN += ["apiserver@m3", "kubelet@w1", "kubelet@w1", "kubelet@w2", "proxy@w1", "proxy@w2", "proxy@w2", "state@m1"]
POD = "pods/payments-7f868db68d-8ck4g"
TRACE = Trace(
    tuple(
        Span(str(n), "", str(n - 1), "request", name, "patch status", POD, "", n, n + 1, is_critical=n < 3)
        for n, name in enumerate(CHAIN)
    )
)

pytestmark = pytest.mark.real


def actor(role, node, **fields):
    leader = node == "m1" if role in ("state", "scheduler", "controller-manager") else None
    process = {"pid": 1, "restarts": 0, "memory_mb": 30, "reason": "", "responding": True, "description": ""}
    return {"node": node, "role": role, "health": "serving", "leader": leader, **process, **fields}


def pod(node, status="Running"):
    return PodRow(node, status, ready=int(status == "Running"), containers=1, restarts=0, made=0, stepped=0)


def cluster_rows(control_plane, workers, pods, simulated=0):
    """Return the rows of a cluster by kind and key. If `simulated` is set, w1 represents that many nodes."""
    members, hosts = (
        [f"{prefix}{n + 1}" for n in range(count)] for prefix, count in (("m", control_plane), ("w", workers))
    )
    nodes = [f"w1-{number}" for number in range(simulated)] or hosts
    roles = ("kubelet",) if simulated else WORKER_ROLES
    rows = {("actor", f"{role}@{node}"): actor(role, node) for node in members for role in CONTROL_PLANE_ROLES}
    rows |= {("actor", f"{role}@{node}"): actor(role, node) for node in hosts for role in roles}
    rows |= {("node", node): NODE for node in nodes}
    rows |= {("pod", f"default/web-{number}"): pod(nodes[number % len(nodes)]) for number in range(pods - 2)}
    rows |= {("pod", "default/pending"): pod("", "Pending"), ("pod", "default/crashing"): pod(nodes[-1], "Error")}
    for index, node in enumerate(members):
        clients = [f"{role}@{host}" for host in hosts[index::control_plane] for role in roles[:3]]
        clients += [f"scheduler@{node}", f"controller-manager@{node}", "HTTPS clients"]
        rows["traffic", f"apiserver@{node}"] = dict.fromkeys(clients, REQUESTS)
        peers = [f"{role}@{each}" for each in members for role in ("state", "apiserver")]
        rows["traffic", f"state@{node}"] = dict.fromkeys(
            [f"apiserver@{node}", "state@m1"] if index else peers, REQUESTS
        )
    return rows


@pytest.fixture(scope="module")
def page():
    with quiet_network(), shown(DashboardState(), TRACE) as (address, put), opened(address) as page:
        page.put, page.rows = put, {}
        yield page


def show(page, rows):
    """Replace all rows, and return when the page has received them."""
    for place in page.rows.keys() - rows.keys():
        page.put(*place, None)
    for place, row in rows.items():
        page.put(*place, row)
    page.rows = rows
    page.put("cluster", "", {"fault": (mark := f"rows {uuid.uuid4().hex[:8]}")})
    page.get_by_text(mark).wait_for()


@pytest.mark.parametrize(("control_plane", "workers", "pods"), [(1, 1, 8), (3, 3, 20)])
def test_every_actor_and_pod_is_on_one_screen(page, control_plane, workers, pods):
    show(page, cluster_rows(control_plane, workers, pods))
    for window in WINDOWS:
        page.set_viewport_size(window)
        check_geometry(page)
        assert page.locator(".card").count() == 4 * (control_plane + workers) + 1
        assert page.get_by_role("button", name="Pod default/").count() == pods
        assert page.locator("#arrows .arrow").count() == 7 * control_plane - 2 + 3 * workers - control_plane
        assert page.get_by_text("Assigns Pods to nodes.").filter(visible=True).count() > 0
    assert page.locator('[data-node="m1"]').get_by_text("Leader", exact=True).count() == 3
    assert page.locator(f'[data-node="w{workers}"]').get_by_role("button", name="crashing: Error").count() == 1
    assert page.locator(".tile .name").filter(visible=True).count() == pods
    assert page.locator("#unscheduled").get_by_role("button", name="pending: Pending").count() == 1


def test_a_partition_is_shown_while_it_lasts(page):
    rows, isolated = cluster_rows(3, 2, 4), tuple(f"{role}@m3" for role in CONTROL_PLANE_ROLES)
    fault = ActiveFault("messages", isolated, "m3 is isolated", LinkFault(isolated))
    show(page, rows | {("fault", fault.description): fault_row(fault, [key for kind, key in rows if kind == "actor"])})
    check_geometry(page)
    assert "Fault: m3 is isolated" in page.locator("#summary").text_content()
    assert page.locator('.disconnected[data-node="m3"]').get_by_text("Cut off").count() == 4
    cut = page.locator("#arrows .cut").evaluate_all("arrows => arrows.map(({dataset}) => [dataset.from, dataset.to])")
    assert sorted(cut) == [["apiserver@m3", "state@m1"], ["state@m1", "state@m3"]]
    show(page, rows)
    assert not page.locator("#arrows .cut, .disconnected").count() and page.locator("#cut-legend").is_hidden()


@pytest.mark.parametrize(("control_plane", "workers", "simulated"), [(5, 5, 0), (3, 40, 0), (1, 1, 1000)])
def test_large_cluster_fits_and_shows_its_problems(page, control_plane, workers, simulated):
    show(page, cluster_rows(control_plane, workers, 3000, simulated))
    page.get_by_role("button", name="Pod default/pending").wait_for()
    check_geometry(page)
    assert page.locator(".tile").count() < 600
    page.locator("#workers .tile.bad").click()
    page.get_by_role("button", name="Pod default/crashing: Error").wait_for()
    page.keyboard.press("Escape")


@pytest.mark.parametrize("servers", [("m2", "m2"), ("m1", "m3")])
def test_arrows_of_the_ha_config_can_be_told_apart(page, servers):
    rows = cluster_rows(3, 2, 8)
    rows |= {("actor", f"{role}@{node}"): actor(role, node) for role, node in (("proxy", "m1"), ("balancer", "w1"))}
    for node in ("m1", "m2", "m3"):
        clients = [f"scheduler@{node}", f"controller-manager@{node}", "balancer@w1"]
        clients += ["proxy@m1", "HTTPS clients"] if node == "m1" else []
        clients += [f"{role}@w{n}" for n in (1, 2) for role in WORKER_ROLES[:3] if servers[n - 1] == node]
        rows["traffic", f"apiserver@{node}"] = dict.fromkeys(clients, REQUESTS)
    page.set_viewport_size(WINDOWS[0])
    show(page, rows)
    check_geometry(page)
    assert page.locator("#arrows .arrow").count() == 18 + 3 * len(set(servers))
    assert page.locator('#arrows [data-from="balancer@w1"]').count() == 3
    assert page.evaluate(CROWDED_ARROWS) == []


def test_failed_leader_loses_its_arrows_and_cards_stay_in_place(page):
    rows = cluster_rows(3, 3, 20)
    show(page, rows)
    arrow(page, "apiserver@m2", "state@m1").wait_for()
    place = page.locator('[data-id="kubelet@w3"]').bounding_box()
    rows = rows | {("actor", "state@m1"): actor("state", "m1", health="backoff", leader=None)}
    show(page, cluster_rows(3, 3, 200) | rows | {("actor", "state@m3"): actor("state", "m3", leader=True)})
    page.get_by_role("button", name="state@m1: Backoff").wait_for()
    page.get_by_role("button", name="state@m3: Leader").wait_for()
    assert page.locator('#arrows :is([data-from="state@m1"], [data-to="state@m1"])').count() == 0
    assert page.locator('[data-id="kubelet@w3"]').bounding_box() == place
    check_geometry(page)
    check_with_axe(page, "dark")


def test_a_lost_quorum_names_the_missing_members(page):
    fault = "the datastore has no quorum: state@m1 gets no response from state@m2, state@m3"
    datastore = {"fault": fault, "missing": {"state@m1": ["state@m2", "state@m3"]}}
    show(page, cluster_rows(3, 3, 20) | {("datastore", ""): datastore})
    page.put("cluster", "", {"fault": ""})
    page.get_by_text(fault).wait_for()
    assert page.locator("#summary").evaluate("summary => summary.scrollWidth <= summary.clientWidth")
    check_geometry(page)
    page.get_by_role("button", name="state@m1: No quorum").click()
    page.get_by_text("No response from state@m2, state@m3", exact=True).wait_for()
    page.keyboard.press("Escape")


def test_actors_of_other_machines_have_cards_but_no_buttons(page):
    remote = {("remote", f"{role}@m2"): actor(role, "m2", health="remote") for role in CONTROL_PLANE_ROLES}
    remote["remote", "state@m2"]["leader"] = True
    show(page, cluster_rows(1, 1, 8) | remote)
    page.get_by_role("button", name="scheduler@m2: Remote").wait_for()
    page.get_by_role("button", name="state@m2: Leader").click()
    page.get_by_text("This actor runs on another machine.").wait_for()
    assert page.get_by_role("button", name="Kill").count() == 0
    page.keyboard.press("Escape")


def test_keyboard_reaches_every_pod_and_returns_from_the_panel(page):
    show(page, cluster_rows(1, 1, 8))
    page.get_by_role("button", name="dns@w1").press("Tab")
    for key in ("End", "ArrowLeft", "Enter"):
        page.keyboard.press(key)
    page.locator("#details-title:focus", has_text="default/web-4").wait_for()
    page.keyboard.press("Escape")
    page.locator(".tile:focus", has_text="web-4").wait_for()
    page.keyboard.press("Tab")
    page.locator(".tile:focus", has_text="pending").wait_for()


def test_the_focus_returns_to_a_neighbor_of_a_deleted_pod(page):
    show(page, rows := cluster_rows(1, 1, 8))
    page.get_by_role("button", name="Pod default/web-2").press("Enter")
    page.locator("#details-title:focus").wait_for()
    show(page, {place: row for place, row in rows.items() if place != ("pod", "default/web-2")})
    page.locator("#details-status", has_text="Deleted").wait_for()
    page.keyboard.press("Escape")
    page.locator("#workers .tile:focus").wait_for()


def test_accessible_names_say_everything_once(page):
    show(page, cluster_rows(1, 1, 8))
    for name in ("Pod default/web-2: Running", "scheduler@m1: Leader"):
        page.get_by_role("button", name=name, exact=True).wait_for()


def test_restart_counts_are_not_cut_off(page):
    rows = cluster_rows(3, 3, 8)
    page.set_viewport_size(WINDOWS[0])
    show(page, rows | {place: row | {"restarts": 12} for place, row in rows.items() if place[0] == "actor"})
    check_geometry(page)
    assert page.locator(".card").get_by_text("↻12").count() == 24
    is_cut = "(each) => each.scrollWidth > each.clientWidth"
    assert page.locator(".card :is(.status, .restarts)").evaluate_all(f"(all) => all.filter({is_cut}).length") == 0


def test_a_pod_on_a_missing_node_waits_for_a_node(page):
    rows = cluster_rows(1, 1, 4) | {("pod", "default/lost"): pod("gone", "Pending")}
    show(page, rows)
    page.locator("#unscheduled").get_by_role("button", name="Pod default/lost: Pending, on gone (missing)").wait_for()
    show(page, rows | {("node", "gone"): NODE})
    page.locator('[data-node="gone"]').get_by_role("button", name="Pod default/lost").wait_for()
    assert page.locator("#unscheduled .tile").count() == 1


def test_tables_follow_faults_and_filter_by_the_words_of_the_page(page):
    rows = cluster_rows(1, 1, 4, simulated=2) | {("pod", "default/init"): pod("w1-0", "Init:0/1")}
    show(page, rows)
    page.get_by_role("link", name="Nodes and Pods").click()
    for text, names in (("failing", ["crashing"]), ("not ready", ["init", "pending"])):
        page.get_by_label("Filter Pods").fill(text)
        page.get_by_text(f"{len(names)} of 5 pods").wait_for()
        assert page.locator("#pods button").all_text_contents() == [f"default/{name}" for name in names]
    page.get_by_label("Filter Pods").fill("")
    page.get_by_role("button", name="w1-1", exact=True).click()
    page.get_by_text("2 of 5 pods on w1-1").wait_for()
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Clear filter").click()
    page.get_by_text("5 pods", exact=True).wait_for()

    page.get_by_label("Filter nodes").fill("down")
    page.get_by_text("0 of 2 nodes").wait_for()
    page.put("fault", "isolation", {"actors": ["kubelet@w1"], "cut_from": [], "is_isolated": True})
    page.locator("#nodes tr.bad", has_text="w1-0").get_by_text("ready, cut off").wait_for()
    page.put("fault", "isolation", None)
    page.get_by_text("0 of 2 nodes").wait_for()
    page.get_by_role("link", name="Diagram").click()


def test_the_theme_survives_a_reload(page):
    page.emulate_media(color_scheme="light")
    page.get_by_role("button", name="Switch theme").click()
    page.reload()
    page.locator("html[data-theme=dark]").wait_for()
    page.evaluate("localStorage.clear()")
    page.reload()


def test_sequence_diagram_fits_and_follows_the_keyboard(page):
    page.set_viewport_size(WINDOWS[0])
    page.get_by_role("link", name="Traces").press("Enter")
    page.get_by_role("option").first.wait_for()
    assert sequence_arrows(page) == list(itertools.pairwise(["client", *CHAIN]))
    page.get_by_label("Only the critical path").focus()
    for key in ("Tab", "Tab", "End", "ArrowUp", "ArrowLeft", "ArrowLeft", "ArrowRight"):  # past the summary
        page.keyboard.press(key)
    page.locator("#step", has_text="actorproxy@w2start11.00 s").wait_for()
    assert page.locator("#steps:focus").get_attribute("aria-activedescendant") == "step-11"
    assert page.locator(".step.cause").get_attribute("id") == "step-10"
    page.get_by_label("Only the critical path").check()
    assert [head for _, head in sequence_arrows(page)] == CHAIN[:3]
    page.get_by_role("link", name="Diagram").click()


def test_age_of_a_pod_is_in_cluster_time(page):
    day_s = 86400
    created = pod("w1")._replace(made=time.time() + 10 * day_s)
    show(page, cluster_rows(1, 1, 8) | {("pod", "default/aged"): created})
    page.put("cluster", "", {"fault": "", "time_offset_s": 15.5 * day_s})
    page.get_by_role("button", name="Pod default/aged").click()
    page.locator("#details .facts div", has_text="Age5d").wait_for()
    page.keyboard.press("Escape")


def test_header_leads_with_the_most_serious_problem(page):
    show(page, cluster_rows(1, 1, 4))
    for kind, key, row, tone, text in [
        ("cluster", "", {}, "bad", "1 of 4 Pods failing, 1 of 4 Pods not ready"),
        ("pod", "default/crashing", None, "busy", "1 of 3 Pods not ready"),
        ("pod", "default/pending", pod("w1", "Succeeded"), "good", "All 8 actors serving, 1 node, 3 Pods"),
        ("actor", "dns@w1", actor("dns", "w1", problems=["denied"]), "busy", "1 of 8 actors degraded"),
        ("node", "w1", NODE | {"ready": False}, "bad", "1 of 1 node down, 1 of 8 actors degraded"),
        ("actor", "dns@w1", actor("dns", "w1", health="failed"), "bad", "1 of 8 actors not serving, 1 of 1 node down"),
    ]:
        page.put(kind, key, row)
        assert page.get_by_text(text, exact=True).get_attribute("class") == f"status {tone}"
