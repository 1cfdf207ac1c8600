"""Tests for the dashboard's status polls."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.actors.kubelet.faults.messages import HoldFaultRequest, StopContainers
from kubus.bus import DeadlineExceeded
from kubus.dashboard import collect
from kubus.dashboard.datastore import poll_quorum
from kubus.dashboard.state import DashboardState, EventLog
from tests.processes.python.workloads import CRASHES, apply, workload
from tests.support.polling import until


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


def test_the_row_of_the_datastore_names_the_missing_members(start_cluster):
    cluster, state = start_cluster(nodes=1, control_plane_nodes=3), Mock()
    cluster.stop_actor("state@m2")
    cluster.pause("state@m3")
    with pytest.raises(TimeoutError):
        cluster.run(asyncio.wait_for(poll_quorum(state, cluster.bus, lambda: cluster.directory), 8))
    _, _, row = state.set_row.call_args.args
    assert "no quorum" in row["fault"] and row["missing"] == {"state@m1": ["state@m2", "state@m3"]}


def test_the_row_of_a_pod_has_its_health_and_its_faults(start_cluster):
    cluster = start_cluster(nodes=1)
    apply(cluster, workload("StatefulSet", "struck"))
    apply(cluster, workload("StatefulSet", "crashing", annotations=CRASHES))

    async def observe():
        state, paths = DashboardState(), (cluster.directory.run_dir, cluster.data_dir)
        collector = collect.DashboardCollector(state, EventLog(state), Mock(), cluster.bus, cluster.api, *paths)
        collector._watch_actor_lifecycle = collector._poll_status_loop = AsyncMock()  # there is no supervisor
        running = asyncio.ensure_future(collector.run())
        await until(lambda: collector._suspects.get("default/crashing-0") == "failed", "the Pod is diagnosed")
        uid = (await cluster.api.get("pods", "struck-0", "default"))["metadata"]["uid"]
        request = HoldFaultRequest("test", "default", "struck-0", uid, StopContainers())
        await cluster.bus.request(cluster.directory.work("kubelet@w1"), request, timeout_s=5)
        kubelet = Mock(role="kubelet", reason="")
        kubelet.name = "kubelet@w1"
        await collector._update_traffic_row(kubelet)
        running.cancel()
        return state.changes_since(0)["rows"]["pod"]

    pods = cluster.run(observe())
    assert (pods["default/crashing-0"].health, pods["default/crashing-0"].faults) == ("failed", "")
    assert pods["default/struck-0"].faults == "stop-containers"
