"""The message of the Event DiskSpaceLow."""

import random
from pathlib import Path

import pytest

from kubus.actors.kubelet.eviction import disk_report
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.stats.usage import DiskUsage, PodUsage, Usage


def test_the_largest_users_of_a_disk_are_named_with_their_commands(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    for directory, size in {"nodes/w1/images": 4, "volumes/pv": 3, "cache/builds": 2, "logs": 1}.items():
        (tmp_path / directory).mkdir(parents=True)
        (tmp_path / directory / "file").write_bytes(random.Random(0).randbytes(size * 100_000))
    (tmp_path / "volumes/.claims").mkdir()
    (tmp_path / "volumes/.claims/pv").write_text("shop/db\n")
    monkeypatch.setattr(disk_report, "disk_usage", lambda path: DiskUsage(10_000_000, 100_000))
    node, pod = tmp_path / "nodes/w1", PodUsage("1", "shop", "web", Usage(), volumes={"scratch": 6_000_000})
    assert disk_report.describe_disk("nodefs.available", KubeletPaths(node), node / "images", 7, [pod]) == (
        f"The disk of {node} has 0.1 MB left. It holds: "
        "6.0 MB in a Pod's files and logs (free it with `kubectl delete pod web -n shop`); 3.0 MB in other files; "
        "0.4 MB in images, including 7 built or imported that a workload may still need "
        f"(free it with `kubus image prune --keep 0 --data-dir {tmp_path}`); "
        "0.3 MB in the data of volume pv (free it with `kubectl delete pvc db -n shop`); "
        f"0.2 MB in the build cache (free it with `kubus image prune --cache --data-dir {tmp_path}`)."
    )
