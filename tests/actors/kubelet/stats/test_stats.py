"""Tests for reading cgroup v1 and v2 usage, computing rates, and the output formats."""

import asyncio
import contextlib
import os
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.actors.kubelet.stats.cgroups import CgroupReader
from kubus.actors.kubelet.stats.exposition import cadvisor_metrics, resource_metrics
from kubus.actors.kubelet.stats.handlers import node_stat
from kubus.actors.kubelet.stats.machine import directory_bytes, node_usage, parse_net_dev, read_interface_stats
from kubus.actors.kubelet.stats.sampler import MAX_SAMPLE_AGE_S, SimulatedUsageReader, UsageSampler
from kubus.actors.kubelet.stats.summary import build_summary
from kubus.actors.kubelet.stats.usage import (
    BlockIo,
    CgroupDetails,
    ContainerUsage,
    InterfaceStats,
    NodeUsage,
    PodUsage,
    Usage,
    UsageSample,
    cpu_counters,
    cpu_rates_between,
)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def sample(**fields: object) -> UsageSample:
    container = ContainerUsage("c", "id1", Usage(2_000_000_000, 5 << 20, 6 << 20, 4 << 20), 1_700_000_000_000_000_000)
    used = Usage(2_100_000_000, 6 << 20, 7 << 20)
    eth0 = InterfaceStats("eth0", 1000, 0, 2000, 3)
    pod = PodUsage("u1", "default", "p", used, (container,), volumes={"v": 4096}, interfaces=(eth0,))
    node = NodeUsage(Usage(9_000_000_000, 1 << 30, 2 << 30), 3 << 30, 4 << 30)
    return UsageSample(1_700_000_100.0, node, (pod,), **fields)  # type: ignore[arg-type]


def test_usage_is_read_from_cgroup_v1(tmp_path: Path) -> None:
    write(tmp_path / "memory/k/pod1/memory.usage_in_bytes", "1000\n")
    write(tmp_path / "memory/k/pod1/memory.stat", "cache 1\ntotal_inactive_file 300\ntotal_rss 500\n")
    write(tmp_path / "cpuacct/k/pod1/cpuacct.usage", "42\n")
    assert CgroupReader(tmp_path).read("/k/pod1") == Usage(42, 700, 1000, 500)


def test_usage_is_read_from_cgroup_v2(tmp_path: Path) -> None:
    write(tmp_path / "cgroup.controllers", "cpu memory")
    write(tmp_path / "k/pod1/memory.current", "1000\n")
    write(tmp_path / "k/pod1/memory.stat", "anon 500\ninactive_file 300\npgfault 7\n")
    write(tmp_path / "k/pod1/cpu.stat", "usage_usec 5\nuser_usec 3\n")
    write(tmp_path / "k/pod1/pids.current", "3\n")
    assert CgroupReader(tmp_path).read("/k/pod1") == Usage(5000, 700, 1000, 500, 7, None, 3)


def test_missing_cgroup_returns_none(tmp_path: Path) -> None:
    assert CgroupReader(tmp_path).read("/k/gone") is None


def test_rates_skip_recreated_cgroups() -> None:
    assert cpu_rates_between({"a": 100, "b": 100, "c": 1}, {"a": 300, "b": 50, "d": 1}, 2.0) == {"a": 100}
    assert cpu_rates_between({"a": 1}, {"a": 2}, 0.0) == {}
    assert cpu_counters(sample()) == {"": 9_000_000_000, "u1": 2_100_000_000, "id1": 2_000_000_000}


def test_the_runtime_is_asked_for_disk_usage_once_for_each_sample() -> None:
    clock, driver = Mock(wall=lambda: now_s), Mock(stats=AsyncMock(return_value=[]))
    sampler, calls = UsageSampler(SimulatedUsageReader(clock, 1, 1), list, driver, Mock(), clock, Mock()), []
    for now_s in (0, MAX_SAMPLE_AGE_S / 2, MAX_SAMPLE_AGE_S * 2):  # noqa: B007 - the clock reads it
        asyncio.run(sampler.sample_with_disk_usage())
        calls.append(driver.stats.await_count)
    sampler.refresh()  # as after an eviction
    asyncio.run(sampler.sample_with_disk_usage())
    assert [*calls, driver.stats.await_count] == [1, 1, 2, 3]


def test_stats_reply_omits_pods_without_a_rate() -> None:
    assert node_stat("w1", sample()).pods == []
    stat = node_stat("w1", sample(rates={"id1": 50_000_000, "": 1}, window_s=15.0))
    assert stat.pods[0].containers[0].cpu_nanos == 50_000_000
    assert stat.memory_bytes == 1 << 30


def test_the_summary_api_has_node_and_pods() -> None:
    made = build_summary("w1", sample(rates={"u1": 7}))
    assert made["node"]["memory"]["availableBytes"] == 3 << 30
    (pod,) = made["pods"]
    assert pod["podRef"] == {"name": "p", "namespace": "default", "uid": "u1"}
    assert pod["cpu"] == {"time": "2023-11-14T22:15:00Z", "usageCoreNanoSeconds": 2_100_000_000, "usageNanoCores": 7}
    assert pod["ephemeral-storage"]["usedBytes"] == 4096
    assert "usageNanoCores" not in pod["containers"][0]["cpu"]
    eth0 = {"name": "eth0", "rxBytes": 1000, "rxErrors": 0, "txBytes": 2000, "txErrors": 3}
    assert pod["network"] == {"time": "2023-11-14T22:15:00Z", **eth0, "interfaces": [eth0]}
    assert "network" not in made["node"]


def test_resource_metrics_are_prometheus_text() -> None:
    resource = resource_metrics(sample()).splitlines()
    labels = 'container="c",namespace="default",pod="p"'
    assert f"container_cpu_usage_seconds_total{{{labels}}} 2 1700000100000" in resource
    assert "node_memory_working_set_bytes 1073741824 1700000100000" in resource
    cadvisor = cadvisor_metrics(sample())
    assert 'container_memory_working_set_bytes{container="c",id="/podu1/id1"' in cadvisor
    assert "# TYPE container_memory_rss gauge" in cadvisor
    eth0 = 'container="",id="/podu1",image="",name="",namespace="default",pod="p",interface="eth0"'
    assert f"container_network_transmit_bytes_total{{{eth0}}} 2000 1700000100000" in cadvisor.splitlines()


def test_limits_throttling_and_io_are_read_from_cgroup_v1_and_v2(tmp_path: Path) -> None:
    files = {
        "1/cpu/k/c/cpu.stat": "nr_periods 9\nnr_throttled 4\nthrottled_time 7000\n",
        "1/cpu/k/c/cpu.cfs_quota_us": "50000\n",
        "1/cpu/k/c/cpu.cfs_period_us": "100000\n",
        "1/cpu/k/c/cpu.shares": "2\n",
        "1/cpu/k/c/cgroup.procs": "7\n8\n",
        "1/memory/k/c/memory.limit_in_bytes": "67108864\n",
        "1/memory/k/c/memory.soft_limit_in_bytes": "9223372036854771712\n",
        "1/memory/k/c/memory.oom_control": "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n",
        "1/pids/k/c/pids.max": "max\n",
        "1/blkio/k/c/blkio.throttle.io_service_bytes": "998:0 Read 4096\n998:0 Write 8192\n999:0 Read 1\nTotal 1\n",
        "1/blkio/k/c/blkio.throttle.io_serviced": "998:0 Read 1\n998:0 Write 2\nTotal 3\n",
        "2/cgroup.controllers": "cpu io",
        "2/k/c/cpu.stat": "usage_usec 5\nnr_periods 9\nnr_throttled 4\nthrottled_usec 7\n",
        "2/k/c/cpu.max": "50000 100000\n",
        "2/k/c/cpu.weight": "1\n",
        "2/k/c/cgroup.procs": "7\n8\n",
        "2/k/c/memory.max": "67108864\n",
        "2/k/c/memory.swap.max": "max\n",
        "2/k/c/memory.events": "low 0\noom 5\noom_kill 3\n",
        "2/k/c/io.stat": "998:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0\n999:0 rbytes=1 wbytes=0\n",
    }
    for name, text in files.items():
        write(tmp_path / name, text)
    one, two = CgroupReader(tmp_path / "1"), CgroupReader(tmp_path / "2")
    io = {"/dev/block/998:0": BlockIo(1, 2, 4096, 8192), "/dev/block/999:0": BlockIo(0, 0, 1, 0)}
    found = CgroupDetails(9, 4, 7000, 50_000, 100_000, 2, 64 << 20, oom_kills=3, processes=2, io=io)
    assert one.details("/k/c") == two.details("/k/c") == found
    assert one.details("/k/gone") == two.details("/k/gone") == CgroupDetails()
    lines = cadvisor_metrics(sample(), {"id1": found}).splitlines()
    labels = 'container="c",id="/podu1/id1",image="",name="id1",namespace="default",pod="p"'
    assert f"container_cpu_cfs_throttled_periods_total{{{labels}}} 4 1700000100000" in lines
    assert f"container_spec_cpu_quota{{{labels}}} 50000 1700000100000" in lines
    assert f"container_oom_events_total{{{labels}}} 3 1700000100000" in lines
    assert f'container_fs_reads_bytes_total{{{labels},device="/dev/block/998:0"}} 4096 1700000100000' in lines


def test_usage_of_this_machine_is_read(tmp_path: Path) -> None:
    found = node_usage(tmp_path)
    assert 0 < found.available_bytes < found.capacity_bytes
    assert found.usage.cpu_ns > 0
    (tmp_path / "d").mkdir()
    (tmp_path / "d" / "f").write_bytes(b"x" * 10_000)
    assert directory_bytes(tmp_path) >= 10_000
    assert directory_bytes(tmp_path / "none") == 0


def test_network_interfaces_are_read_from_proc() -> None:
    text = """Inter-|   Receive                            |  Transmit
 face |bytes packets errs drop fifo frame compressed multicast|bytes packets errs drop fifo colls carrier compressed
    lo:  100       1    0    0    0     0          0         0      100       1    0    0    0     0       0          0
  eth0:1936     24    2    0    0     0          0         0     1286      17    5    0    0     0       0          0
"""
    assert parse_net_dev(text) == (InterfaceStats("eth0", 1936, 2, 1286, 5, 24, 0, 17, 0),)
    assert all(item.name != "lo" for item in read_interface_stats("self"))
    assert read_interface_stats(0) == ()


@pytest.mark.parametrize("text", ["", "x y\n"])
def test_stat_files_without_data_are_tolerated(tmp_path: Path, text: str) -> None:
    write(tmp_path / "memory/k/memory.usage_in_bytes", "5")
    write(tmp_path / "memory/k/memory.stat", text)
    write(tmp_path / "cpuacct/k/cpuacct.usage", "1")
    assert CgroupReader(tmp_path).read("k") == Usage(1, 5, 5)


def test_directory_size_skips_only_files_deleted_during_the_scan(tmp_path, monkeypatch):
    for name in "abc":
        (tmp_path / name).write_bytes(b"x" * 4096)
    (tmp_path / "deep").mkdir()
    (tmp_path / "deep" / "d").write_bytes(b"x" * 8192)
    whole, scan = directory_bytes(tmp_path), os.scandir

    class Going:
        """A directory entry that is deleted between listing and stat."""

        path = "gone"

        def is_dir(self, *, follow_symlinks):
            return False

        def stat(self, *, follow_symlinks):
            raise FileNotFoundError

    @contextlib.contextmanager
    def scandir(path):
        with scan(path) as entries:
            yield [Going(), *entries]

    monkeypatch.setattr(os, "scandir", scandir)
    assert directory_bytes(tmp_path) == whole >= 3 * 4096 + 8192
