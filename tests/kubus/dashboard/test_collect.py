"""Tests for the dashboard's status polls."""

import asyncio
from unittest.mock import Mock

import pytest

from kubus.bus import DeadlineExceeded
from kubus.dashboard import collect


def run_polls(monkeypatch, count, fails):
    """Return the numbers of the polls that sampled memory, and how many faults the dashboard showed."""
    polls = []

    async def poll(*, memory):
        if len(polls) == count:
            raise asyncio.CancelledError
        polls.append(memory)
        if fails(len(polls), memory):
            raise DeadlineExceeded("too slow")

    monkeypatch.setattr(collect, "STATUS_POLL_INTERVAL_S", 0)
    collector = Mock(_poll_status=poll)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(collect.DashboardCollector._poll_status_loop(collector))
    return [number for number, memory in enumerate(polls) if memory], collector._state.set_row.call_count


def test_slow_memory_samples_back_off_and_recover_without_a_fault(monkeypatch):
    assert run_polls(monkeypatch, 45, lambda number, memory: memory and number < 20) == ([0, 11, 32, 37, 42], 0)


def test_unresponsive_supervisor_is_shown(monkeypatch):
    assert run_polls(monkeypatch, 3, lambda number, memory: True) == ([0], 2)


def test_the_advice_of_a_failed_actor_selects_its_cluster(tmp_path):
    collector = Mock(_data_dir=tmp_path, _memory_mb={})
    collect.DashboardCollector._update_actor_row(collector, Mock(reason="run `kubus down --purge --only w1`"))
    _, _, row = collector._state.set_row.call_args.args
    assert row["reason"] == f"run `kubus down --purge --only w1 --data-dir {tmp_path}`"
