"""Measures the resources of a cluster with one real node."""

import contextlib
import os
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import psutil

import kubus
from kubus.api.machine.network import instance_id
from kubus.runtime.supervisor.datadir import lock_holder_pid
from tests.containers.soak.growth import Sample
from tests.support.cluster import Cluster
from tests.support.traces import CGROUPS

Measurements = Iterator[tuple[str, str, int]]  # measure, owner and amount

METRICS_PATHS = ("/metrics", *(f"/api/v1/nodes/w1/proxy/metrics{part}" for part in ("", "/cadvisor", "/probes")))
OWNER_DEPTH = 3  # a file counts for each of its directories down to this depth
CENSUS_TIMEOUT_S = 60


def measure(cluster: Cluster, client: kubus.Cluster) -> Sample:
    sample = Counter[tuple[str, str]]()
    for source in (
        _in_endpoints(cluster),
        _in_actors(client),
        _in_processes(client),
        _in_kernel(client),
        _on_disk(client),
    ):
        for name, owner, amount in source:
            sample[name, owner] += amount
    return sample


def _in_actors(client: kubus.Cluster) -> Measurements:
    for actor in client.status():
        if actor.startswith("containerd"):
            continue
        census = client.call(actor, "control.inspect", timeout_s=CENSUS_TIMEOUT_S)["state"]
        assert "kubus.runtime.actor" in census["collection_entries"], f"the census of {actor} misses old objects"
        yield "heap blocks", actor, census["heap_blocks"]
        for attribute, entries in census["collection_entries"].items():
            yield "collection entries", f"{actor} {attribute}", entries
        yield from _series(actor, client.call(actor, "control.metrics")["text"])


def _in_endpoints(cluster: Cluster) -> Measurements:
    for path in METRICS_PATHS:
        yield from _series(path, cluster.kubectl("get", "--raw", path))


def _series(source: str, text: str) -> Measurements:
    for metric in re.findall(r"^\w+", text, re.M):
        yield "series", f"{source} {metric}", 1


def _in_processes(client: kubus.Cluster) -> Measurements:
    """Measure the supervisor's descendants and the shims. Processes of one name add up, so a leaked one counts too."""
    supervisor = psutil.Process(lock_holder_pid(client.data_dir))
    names = {actor.pid: name for name, actor in client.status().items()}
    family = {supervisor, *supervisor.children(recursive=True)}
    marks = (str(client.data_dir), instance_id(client.data_dir))
    for process in psutil.process_iter(["cmdline"]):
        if process in family or any(mark in word for mark in marks for word in process.info["cmdline"] or ()):
            with contextlib.suppress(psutil.NoSuchProcess):
                owner, memory = names.get(process.pid) or process.name(), process.memory_info()
                yield "resident bytes", owner, memory.rss - memory.shared
                yield "descriptors", owner, process.num_fds()


def _in_kernel(client: kubus.Cluster) -> Measurements:
    instance = instance_id(client.data_dir)
    mounts = Path(f"/proc/{client.status()['kubelet@w1'].pid}/mountinfo").read_text().splitlines()
    yield "mounts", "w1", sum(str(client.data_dir) in line or instance in line for line in mounts)
    yield "cgroups", "w1", sum(instance in directory for directory, _, _ in os.walk(CGROUPS))


def _on_disk(client: kubus.Cluster) -> Measurements:
    for directory, directories, files in os.walk(client.data_dir):
        parts = Path(directory).relative_to(client.data_dir).parts
        size_bytes = 0
        if parts != ("logs",):  # these are rotated at a size that a soak does not reach
            for name in files:
                with contextlib.suppress(FileNotFoundError):
                    size_bytes += Path(directory, name).lstat().st_size
        for depth in range(min(len(parts), OWNER_DEPTH) + 1):
            owner = "/".join(("DATA", *parts[:depth]))
            yield "files", owner, len(directories) + len(files)
            yield "file bytes", owner, size_bytes
