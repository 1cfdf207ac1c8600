"""Tests of the virtualized tables with ten thousand Pods."""

import pytest

from kubus.dashboard.rows import PodRow
from kubus.dashboard.state import DashboardState
from tests.kubus.dashboard.browser import check_with_axe, opened, quiet_network, shown

PODS, NODES = 10_000, 100
ACTOR = {"node": "m1", "role": "scheduler", "pid": 1, "health": "serving", "leader": True, "restarts": 0}

pytestmark = [pytest.mark.long, pytest.mark.real]


def pod(number, status="Running"):
    """Return a Pod's row. A higher number means a younger Pod."""
    return PodRow(f"w{number % NODES}", status, ready=1, containers=1, restarts=0, made=number, stepped=0)


@pytest.fixture(scope="module")
def board():
    board = DashboardState()
    board.set_row("actor", "scheduler@m1", {**ACTOR, "memory_mb": 30, "reason": "", "responding": True})
    for number in range(NODES):
        board.set_row("node", f"w{number}", {"ready": True, "schedulable": True, "room": 110, "address": "10.0.0.1"})
    for number in range(PODS):
        board.set_row("pod", f"default/p-{number:04}", pod(number))
    return board


@pytest.fixture(scope="module")
def page(board):
    with quiet_network(), shown(board) as (address, put), opened(f"{address}#tables-view") as page:
        page.put = put
        yield page


@pytest.fixture(autouse=True)
def anew(page):
    """Reset the page to show all Pods from the top, with nothing selected."""
    page.get_by_role("link", name="Nodes and Pods").click()
    for table in ("nodes", "pods"):
        page.locator(f"#{table}-filter").fill("")
    page.locator("#pods-count", has_text=f"{PODS} pods").wait_for()


def button(page, name):
    return page.get_by_role("button", name=f"default/{name}", exact=True)


def has_focus(page, name):
    button(page, name).and_(page.locator(":focus")).wait_for()


def test_only_visible_rows_are_rendered(page):
    scroll = page.locator("#pods").locator("xpath=..")
    for there, place in (("p-9999", "1e9"), ("p-0000", "0"), ("p-9999", "0")):
        button(page, there).wait_for()
        assert page.locator("#pods tbody tr").count() < 50
        scroll.evaluate(f"(scroll) => scroll.scrollTo(0, {place})")


def test_the_keyboard_leads_to_every_row_and_past_the_table(page):
    page.locator("#pods-filter").press("Tab")
    has_focus(page, "p-9999")
    for key, name in (("ArrowDown", "p-9998"), ("End", "p-0000"), ("ArrowUp", "p-0001"), ("Home", "p-9999")):
        page.keyboard.press(key)
        has_focus(page, name)
    page.keyboard.press("Tab")
    assert page.locator("#pods :focus").count() == 0


def test_screen_reader_gets_row_count_and_index(page):
    page.locator("#pods-filter").press("Tab")
    page.keyboard.press("End")
    has_focus(page, "p-0000")
    assert page.locator("#pods").get_attribute("aria-rowcount") == str(PODS + 1)
    row = page.get_by_role("row").filter(has=button(page, "p-0000"))
    assert row.get_attribute("aria-rowindex") == str(PODS + 1)
    check_with_axe(page, "light")


def test_filter_finds_rows_that_are_not_rendered(page):
    page.locator("h1").click()
    page.keyboard.press("Control+f")  # the browser would look among the rows in sight
    page.keyboard.type("p-0042")
    button(page, "p-0042").wait_for()
    page.get_by_text(f"1 of {PODS} pods").wait_for()


def test_a_node_shows_its_pods(page):
    page.locator("#nodes-filter").fill("w42")
    node = page.get_by_role("button", name="w42", exact=True)
    node.click()
    page.get_by_text(f"{PODS // NODES} of {PODS} pods on w42").wait_for()
    node.click()


def test_changes_come_one_by_one(page):
    page.locator("#pods-filter").fill("p-123")
    page.get_by_text(f"10 of {PODS} pods").wait_for()
    put(page, "default/p-1234", pod(1234, "Failed"))
    page.locator("#pods tr", has_text="p-1234").get_by_role("cell", name="Failed").wait_for()
    put(page, "default/p-1234", None)
    page.get_by_text(f"9 of {PODS - 1} pods").wait_for()
    put(page, "default/p-1234", pod(1234))
    page.get_by_text(f"10 of {PODS} pods").wait_for()
    assert page.locator("#pods tbody button").all_text_contents() == [f"default/p-{n}" for n in range(1239, 1229, -1)]


def test_click_works_while_its_row_changes(page):
    button(page, "p-9999").hover()
    page.mouse.down()
    put(page, "default/p-9999", pod(9999, "Changed"))
    put(page, "default/new", pod(PODS))
    page.evaluate("new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)))")
    page.mouse.up()
    page.locator("#details-title", has_text="default/p-9999").wait_for()
    put(page, "default/new", None)


def test_updates_do_not_move_content_under_the_pointer(page):
    top = page.locator("#pods").bounding_box()["y"]
    peers = {f"kubelet@w{number}": {"rate": 1.0, "methods": ["api.request"]} for number in range(30)}
    put(page, "scheduler@m1", peers, kind="traffic")
    put(page, "1", {"at": 0, "name": "scheduler@m1", "what": "killed", "detail": "", "away_s": None}, kind="event")
    page.locator("#events li").wait_for(state="attached")
    assert page.locator("#pods").bounding_box()["y"] == top
    page.get_by_role("link", name="Requests").click()
    page.locator("#messages tr", has_text="kubelet@w29").wait_for()


def put(page, key, row, kind="pod"):
    """Change a row, and return once the page has received the change."""
    with page.live.expect_event("framereceived", lambda frame: f'"{key}"' in frame):
        page.put(kind, key, row)
