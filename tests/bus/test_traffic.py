"""Messages are counted by name and method, and names that are too many together."""

from kubus.bus import server
from kubus.bus.server import OTHER_PEERS, TrafficCounters


def test_too_many_names_are_counted_together(monkeypatch):
    monkeypatch.setattr(server, "MAX_TRAFFIC_COUNTERS", 2)
    counts = TrafficCounters()
    for name in "abcda":
        counts.add(name, "api.request")
    assert counts.by_peer() == {"a": {"api.request": 2}, "b": {"api.request": 1}, OTHER_PEERS: {"api.request": 2}}
