"""Pressure stall information, from the files of cgroup v2 to the kubelet's endpoints."""

from dataclasses import replace
from pathlib import Path

from kubus.actors.kubelet.stats.cgroups import CgroupReader
from kubus.actors.kubelet.stats.exposition import cadvisor_metrics
from kubus.actors.kubelet.stats.sampler import KernelUsageReader
from kubus.actors.kubelet.stats.summary import build_summary
from kubus.actors.kubelet.stats.usage import ContainerUsage, NodeUsage, PodUsage, Usage, UsageSample

STALLS = "some avg10=1.50 avg60=0.25 avg300=0.00 total=2500000\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=7\n"


def test_pressure_is_reported_for_each_cgroup_that_has_it(tmp_path: Path):
    (tmp_path / "uid/id").mkdir(parents=True)
    (tmp_path / "cgroup.controllers").touch()
    for name in ("cpu.pressure", "uid/memory.pressure", "uid/id/io.pressure"):
        (tmp_path / name).write_text(STALLS)
    reader = KernelUsageReader(lambda *parts: "/".join(parts), tmp_path, CgroupReader(tmp_path))
    sample = UsageSample(
        0, NodeUsage(), (PodUsage("uid", "shop", "web", Usage(), (ContainerUsage("c", "id", Usage()),)),)
    )
    sample = replace(sample, pressure=reader.pressure(sample))
    summary = build_summary("w1", sample)
    (pod,) = summary["pods"]
    for stats in (summary["node"]["cpu"], pod["memory"], pod["containers"][0]["io"]):
        assert stats["psi"]["some"] == {"avg10": 1.5, "avg60": 0.25, "avg300": 0, "total": 2_500_000}
    assert "psi" not in pod["cpu"]
    (line,) = (
        line for line in cadvisor_metrics(sample).splitlines() if line.startswith("container_pressure_io_waiting")
    )
    assert line.endswith('name="id",namespace="shop",pod="web"} 2.5')
