"""The results file, which holds every value of one run of the benchmarks."""

import os
import platform
import re
import subprocess
from pathlib import Path

import msgspec
import psutil

from tests import releases
from tests.judges.differential import reference
from tests.support import etcd_programs, installed
from tests.support.pages import ROOT

RESULTS = ROOT / "tests/tools/bench/results.json"
PRODUCT = (*installed.SOURCES, "setup.cfg", "setup.py")


class PartResult(msgspec.Struct):
    samples: dict[str, list[float]] = {}  # a part that fails keeps what it has measured
    is_complete: bool = False
    duration_s: int = 0


class Run(msgspec.Struct):
    date: str
    setup: dict[str, str]  # the same for all parts
    parts: dict[str, PartResult]


def load(path: Path) -> Run:
    return msgspec.json.decode(path.read_bytes(), type=Run)


def save(run: Run, path: Path) -> None:
    text = msgspec.json.format(msgspec.json.encode(run)).decode()
    one_line_lists = re.sub(r"\[\n([^]]*)]", lambda match: f"[{' '.join(match[1].split())}]", text)
    temporary = path.with_suffix(".tmp")
    temporary.write_text(one_line_lists + "\n")
    temporary.replace(path)


def uncommitted_changes() -> str:
    return _output("git", "status", "--porcelain", "--", *PRODUCT)


def current_setup() -> dict[str, str]:
    """Describe what is measured, and where.

    The commit is the last one that changed the product, so it stays the same when the results are committed or a
    benchmark is repaired.
    """
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.M)
    return {
        "commit": _output("git", "log", "-1", "--format=%H", "--", *PRODUCT)[:8],
        "release": releases.LATEST,
        "processor": model[1] if model else platform.machine(),
        "cores": str(len(os.sched_getaffinity(0))),
        "memory": f"{psutil.virtual_memory().total / 2**30:.0f} GiB",
        "system": platform.freedesktop_os_release()["PRETTY_NAME"],
        "kernel": ".".join(platform.release().split(".")[:2]),
        "python": platform.python_version(),
        "kubernetes": version_of(reference.need("kube-apiserver")),
        "etcd": version_of(etcd_programs.need("etcd")),
        "containerd": version_of("containerd"),
        "kwok": version_of(kwok) if (kwok := reference.find("kwok")) else "not installed",
        "kwok_etcd": version_of(etcd) if (etcd := reference.find("etcd")) else "not installed",
    }


def version_of(program: str) -> str:
    return re.findall(r"\d+\.\d+\.\d+", _output(program, "--version"))[0]


def _output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
