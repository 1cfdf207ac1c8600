"""The time until `kubus explore` finds a bug, and its CPU time per fault: python -m tests.tools.bench.bench_explore"""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import psutil

from tests.processes.operators.planted_bugs import ACTORS, PLANTED, SYMPTOMS
from tests.support import installed

TARGET_S = 60.0
MEASURED_OPERATOR = "terminating_pod"  # has Pods and volumes, so the controllers and the kubelet take part
MEASURED_FAULTS = "kill,500"  # unlike the faults of watches, these are the same in each release


def seconds_to_first_finding(kubus: Sequence[str], name: str) -> float:
    """`kubus` is the command of an installation, and `name` a planted operator."""
    operator = ["--actor", f"{name}:Buggy"] if name in ACTORS else ["--", sys.executable, f"{name}.py", "buggy"]
    command = [*kubus, "explore", f"{name}.yaml", "--fail-fast", "--fresh", *operator]
    environment, began = os.environ | {"PATH": installed.search_path()}, time.monotonic()
    done = subprocess.run(command, cwd=PLANTED, env=environment, capture_output=True, text=True)
    assert done.returncode == 1 and re.search(SYMPTOMS[name], done.stdout), done.stdout + done.stderr
    return time.monotonic() - began


def cpu_seconds_per_fault(kubus: Sequence[str]) -> dict[str, float]:
    """Return the CPU time for one fault of the explorer and of each process of its cluster, without the operator.

    `kubus` is the command of an installation. The measurement lasts from the plan to the last verdict.
    """
    command = [*kubus, "explore", f"{MEASURED_OPERATOR}.yaml", "--jobs", "1", "--faults", MEASURED_FAULTS]
    command += ["--", sys.executable, f"{MEASURED_OPERATOR}.py", "fixed"]
    with tempfile.TemporaryDirectory() as directory:
        environment = os.environ | {"TMPDIR": directory, "KUBUS_DATA_HOME": directory}
        with psutil.Popen(command, cwd=PLANTED, env=environment, stdout=subprocess.PIPE, text=True) as explorer:
            plan = next(line for line in explorer.stdout if "Faults to try" in line)
            processes = {explorer: "explorer"} | _cluster_processes(directory, explorer)
            before = _cpu_seconds(processes)
            verdicts = [next(explorer.stdout) for _ in range(int(plan.split()[-1].rstrip(".")))]
            used = _cpu_seconds(processes) - before
            explorer.communicate()
    assert all(verdict.startswith("passed") for verdict in verdicts), verdicts
    return {name: seconds / len(verdicts) for name, seconds in used.most_common()}


def _cluster_processes(directory: str, explorer: psutil.Process) -> dict[psutil.Process, str]:
    """Return the processes that write a log in the directory, with its name."""
    names = {}
    for process in psutil.process_iter():
        with contextlib.suppress(OSError, psutil.Error):  # it has exited, or is another user's
            log = Path(f"/proc/{process.pid}/fd/2").readlink()
            if log.is_relative_to(directory) and process.ppid() != explorer.pid:
                names[process] = log.stem.partition("@")[0]
    assert "apiserver" in names.values(), names
    return names


def _cpu_seconds(processes: dict[psutil.Process, str]) -> Counter[str]:
    seconds = Counter()
    for process, name in processes.items():
        seconds[name] += sum(process.cpu_times()[:2])
    return seconds


def main() -> None:
    first_s = seconds_to_first_finding(installed.command(), "generated_secret")
    print(f"first finding with kopf: {first_s:.0f} s, target {TARGET_S:.0f} s")
    seconds = cpu_seconds_per_fault(installed.command())
    shares = ", ".join(f"{name} {used * 1000:.0f}" for name, used in seconds.items())
    print(f"CPU time for one fault: {sum(seconds.values()) * 1000:.0f} ms ({shares})")


if __name__ == "__main__":
    main()
