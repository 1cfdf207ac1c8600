"""The usable cores and memory follow the machine, the cgroup limits and the override."""

import os
from types import SimpleNamespace

import psutil
import pytest

from kubus.runtime.system.capacity import CORES_VARIABLE, available_memory_bytes, usable_cores

V1 = "4:memory:/a\n3:cpu,cpuacct:/a\n"


@pytest.fixture(autouse=True)
def eight_cores(monkeypatch):
    monkeypatch.delenv(CORES_VARIABLE, raising=False)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)), raising=False)


def write_cgroups(root, cgroup, files):
    contents = {"proc/self/cgroup": cgroup} | {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in contents.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.parametrize(
    ("cgroup", "files", "cores"),
    [
        ("", {}, 8),
        ("0::/a/b\n", {"a/b/cpu.max": "max 100000\n"}, 8),
        ("0::/a/b\n", {"a/b/cpu.max": "600000 100000\n", "a/cpu.max": "350000 100000\n"}, 3),
        ("0::/\n", {"cpu.max": "50000 100000\n"}, 1),
        ("0::/\n", {"cpu.max": "1600000 100000\n"}, 8),
        (V1, {"cpu/a/cpu.cfs_quota_us": "-1\n", "cpu/a/cpu.cfs_period_us": "100000\n"}, 8),
        (V1, {"cpu/cpu.cfs_quota_us": "200000\n", "cpu/cpu.cfs_period_us": "100000\n"}, 2),
    ],
)
def test_lowest_limit_applies(tmp_path, cgroup, files, cores):
    write_cgroups(tmp_path, cgroup, files)
    assert usable_cores(tmp_path) == cores


@pytest.mark.parametrize(
    ("cgroup", "files", "available"),
    [
        ("", {}, 1000),
        ("0::/a\n", {"a/memory.max": "max\n", "a/memory.current": "100\n"}, 1000),
        ("0::/a\n", {"a/memory.max": "5000\n", "a/memory.current": "100\n"}, 1000),
        ("0::/a\n", {"memory.max": "500\n", "memory.current": "400\n", "memory.stat": "inactive_file 50\n"}, 150),
        (V1, {"memory/a/memory.limit_in_bytes": "500\n", "memory/a/memory.usage_in_bytes": "200\n"}, 300),
    ],
)
def test_memory_is_available_up_to_the_nearest_limit(tmp_path, monkeypatch, cgroup, files, available):
    monkeypatch.setattr(psutil, "virtual_memory", lambda: SimpleNamespace(available=1000))
    write_cgroups(tmp_path, cgroup, files)
    assert available_memory_bytes(tmp_path) == available


@pytest.mark.parametrize(("value", "cores"), [("32", 32), ("1", 1), ("0", 8), ("many", 8)])
def test_environment_variable_overrides_detection(tmp_path, monkeypatch, value, cores):
    monkeypatch.setenv(CORES_VARIABLE, value)
    assert usable_cores(tmp_path) == cores
