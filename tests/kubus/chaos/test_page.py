"""Tests that the HTML report escapes user input and loads no external resources."""

from html.parser import HTMLParser

from kubus.chaos.observations import FAULT_INJECTED, FAULT_REVERTED, FAULT_VERIFIED, Event, Outage
from kubus.chaos.verdict import evaluate_timeline
from tests.kubus.chaos.timelines import timeline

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
    shown.conclude(evaluate_timeline(shown))
    read = Reader(shown.html())
    assert read.words.count(ODD) == 4  # the probe, a proof as such and as an event, a reason
    assert not read.tags & {"script", "img", "link", "iframe", "a", "form"}
    assert not read.attributes & {"src", "href", "style", "onerror"}


def test_report_shows_each_fault_and_the_outages():
    about = [(1.0, FAULT_INJECTED, ""), (1.1, FAULT_VERIFIED, "a proof"), (2.0, FAULT_REVERTED, "")]
    shown = timeline(outages=[Outage(0.5, 5.5, "")], events=[Event(at_s, what, text, 0) for at_s, what, text in about])
    words = Reader(shown.html()).words
    assert {"kill state@m1", "a proof", "pause kubelet@w1 for 1.5 s", "failed from 0.5 s to 5.5 s"} <= set(words)
