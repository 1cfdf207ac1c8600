"""Tests that the HTML report escapes user input and loads no external resources."""

import re
from html.parser import HTMLParser
from xml.etree import ElementTree

from kubus.chaos.checks.observations import (
    FAULT_INJECTED,
    FAULT_REVERTED,
    FAULT_VERIFIED,
    ContainerCrash,
    Event,
    Outage,
    WorkloadRecord,
)
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.history.checks import Judgement
from tests.kubus.chaos import histories
from tests.kubus.chaos.timelines import timeline, timeline_with_loss

ODD = """true; : "</p><script src='http://app.example/x.js'></script><img src=x onerror=alert(1)> &amp;" """


class Reader(HTMLParser):
    def __init__(self, text: str):
        super().__init__()
        self.tags: set[str] = set()
        self.attributes: set[str] = set()
        self.words: list[str] = []
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        self.tags.add(tag)
        self.attributes |= {name for name, _ in attrs}

    def handle_data(self, data):
        self.words.append(data)


def test_user_input_is_escaped_and_nothing_is_loaded():
    shown = timeline(probe=ODD, outages=[Outage(0.5, 6, ODD)], events=[Event(1, FAULT_VERIFIED, ODD, 0)], left=ODD)
    shown.result = evaluate_timeline(shown)
    read = Reader(shown.html())
    assert read.words.count(ODD) == 4  # the probe, a proof as such and as an event, a reason
    assert not read.tags & {"script", "img", "link", "iframe", "a", "form"}
    assert not read.attributes & {"src", "href", "style", "onerror"}


def test_report_shows_each_fault_and_the_outages():
    about = [(1.0, FAULT_INJECTED, ""), (1.1, FAULT_VERIFIED, "a proof"), (2.0, FAULT_REVERTED, "")]
    shown = timeline(outages=[Outage(0.5, 5.5, "")], events=[Event(at_s, what, text, 0) for at_s, what, text in about])
    words = Reader(shown.html()).words
    assert {"kill state@m1", "a proof", "pause kubelet@w1 for 1.5 s", "failed from 0.5 s to 5.5 s"} <= set(words)


def test_the_text_of_operations_is_escaped():
    read = Reader(timeline_with_loss(100, text=ODD).html())
    assert ODD in read.words
    assert not read.tags & {"script", "img"} and not read.attributes & {"src", "style", "onerror"}


def test_a_long_history_gives_a_small_page_that_shows_a_single_lost_write_during_its_fault():
    page = timeline_with_loss(100_000).html()
    assert len(page) < 500_000
    chart = ElementTree.fromstring(page[page.index("<svg") : page.index("</svg>")] + "</svg>")
    (lost,) = chart.findall("path[@class='dots lost']")
    x, y = map(int, re.fullmatch(r"M(\d+) (\d+)h0", lost.get("d")).groups())
    fault, restart = chart.find("rect[@class='struck']"), chart.find("rect[@class='restart']")
    left, top, width, height = (float(fault.get(name)) for name in ("x", "y", "width", "height"))
    assert left < x < left + width < float(restart.get("x")) and top < y < top + height
    assert restart.get("y") == fault.get("y")
    assert "<td>db-1</td><td>50,001</td><td>1</td><td>1</td><td>0</td><td>0</td><td>1</td>" in page
    assert "<td>db-1</td><td>write -1: acknowledged</td>" in page


def test_every_stale_read_is_marked_and_errors_have_their_share_and_times():
    stale = [histories.read(1, tenths / 10, 5, member="db") for tenths in range(30)]
    late = [histories.read(2, 4, 5, member="db"), *(histories.write(3, at_s, member="db") for at_s in (4, 5))]
    page = timeline(history=stale + late, workload=WorkloadRecord("register", check=Judgement(stale=stale))).html()
    assert re.search(r'"dots stale" d="(.*?)"', page)[1].count("M") == 30
    assert re.findall(r'class="errors" .* height="(\d+)"', page) == ["10", "20"]
    assert "<td>2</td><td>4.00 s</td><td>5.00 s</td>" in page


def test_the_log_of_a_crashed_container_is_shown_as_text():
    read = Reader(timeline(crashes=[ContainerCrash(ODD, ODD, 1, 3, ODD, ODD)]).html())
    assert ODD in read.words and not read.tags & {"script", "img"}


def test_an_interrupted_report_shows_only_what_happened():
    shown = timeline(events=[], interrupted="Ctrl-C", history=[histories.write(1, 0, 0.1)], watched_s=0.2)
    words = Reader(shown.html()).words
    assert "not checked" in words and f"{shown.began}, 0.2 s" in words and str(shown.steps[0].fault) not in words
