"""Runs one unit in a process group of its own, and judges its report."""

import contextlib
import json
import os
import platform
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

from tests.support import programs, report
from tests.tools.gate.record import LOGS, Result
from tests.tools.gate.unit import TEST_LIMIT_MINUTES, Unit, matches

CLEANUP_LIMIT_S = 180  # for interrupted tests to remove their clusters
PROGRAMS_DIRECTORY = "/var/tmp/kubus-tests-programs"
# These locate programs and caches. Other variables of Kubus and pytest could change a unit's seeds or its tests.
PASSED_VARIABLES = {
    "KUBUS_APPS_PREFIX",
    "KUBUS_GATEWAY_CRDS",
    "KUBUS_MACHINES",
    "KUBUS_MACHINE_ACCEL",
    "KUBUS_REFERENCE_BIN",
    "KUBUS_TEST_DOCKER",
    "KUBUS_TEST_KUBECTL",
    "KUBUS_TEST_NODE_CACHE",
    "KUBUS_TEST_WHEEL",
}


def script_of(unit: Unit, *, exit_first: bool = False) -> str:
    """Return the shell commands that run a unit."""
    variables = {"CI": "true", **unit.variables} | {seeds.variable: str(seeds) for seeds in unit.seeds}
    lines = []
    if unit.has_current_programs:
        variables[programs.VARIABLE] = str(programs.current_directory() or PROGRAMS_DIRECTORY)
        lines.append(shlex.join([".ci/current-programs", variables[programs.VARIABLE]]))
    options = f"--verbose -raP --timeout {60 * TEST_LIMIT_MINUTES:g}" + " --exitfirst" * exit_first
    if unit.workers > 1:
        variables["KUBUS_TEST_PROCESS_WORKERS"] = str(unit.workers)
        distribution = "worksteal" if unit.splits_files else "loadfile --no-loadscope-reorder"
        options += f" --max-worker-restart 0 --numprocesses {unit.workers} --dist {distribution}"
    lines.append(shlex.join(["export", *map("=".join, variables.items())]))
    selection = f"--tier long -p tests.tools.gate.plugin --unit {unit.name.partition('@')[0]}"
    paths = shlex.join(f"tests/{path}" for path in unit.paths)
    return "\n".join([*lines, *(unit.commands or [f"exec python -m pytest {options} {selection} {paths}"])])


def run(unit: Unit, lock: int, *, exit_first: bool = False) -> Result:
    """The unit inherits the descriptor `lock`, so that no other run starts beside it if this process is killed."""
    log, report_file = LOGS / f"{unit.name}.log", LOGS / f"{unit.name}.jsonl"
    print(f"Running {unit.name}; the output is in {log}", flush=True)
    report_file.write_text("")
    environment = {
        name: value
        for name, value in os.environ.items()
        if name in PASSED_VARIABLES or not name.startswith(("KUBUS_", "PYTEST_"))
    }
    environment["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    environment[report.VARIABLE] = str(report_file.resolve())
    began_s = time.monotonic()
    with log.open("w") as output, tempfile.TemporaryDirectory(prefix="kubus-gate-", dir="/var/tmp") as scratch:
        # Otherwise each test file of each worker would build the provider's images. They are too large for a tmpfs.
        environment.setdefault("KUBUS_TEST_NODE_CACHE", f"{scratch}/node-cache")
        process = subprocess.Popen(
            ["bash", "-exc", script_of(unit, exit_first=exit_first)],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=environment | {"SCRATCH": scratch},
            pass_fds=[lock],
            start_new_session=True,
        )
        try:
            os.ftruncate(lock, 0)
            os.write(lock, f" To stop {unit.name}, run `kill -INT -{process.pid}`.".encode())
            status = process.wait(60 * unit.limit_minutes)
        except subprocess.TimeoutExpired:
            status = None
        finally:
            _stop(process)
            os.ftruncate(lock, 0)
    result = _judge(unit, status, report_file, time.monotonic() - began_s)
    if result.outcome != "passed":  # a rerun overwrites the log
        shutil.copyfile(log, LOGS / f"{unit.name}.failed.log")
    print(f"{unit.name} {result.outcome} after {result.seconds:.0f} s", *result.failures, sep="\n  ", flush=True)
    return result


def _stop(process: subprocess.Popen[bytes]) -> None:
    for number in (signal.SIGINT, signal.SIGKILL):
        if process.poll() is None:
            os.killpg(process.pid, number)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(CLEANUP_LIMIT_S)


def _judge(unit: Unit, status: int | None, report_file: Path, seconds: float) -> Result:
    passed, failures, skips, excuses = 0, [], {}, Counter[str]()
    for entry in map(json.loads, report_file.read_text().splitlines()):
        if "excuse" in entry:
            excuses[entry["excuse"]] += entry["count"]
        elif entry["outcome"] == "passed":
            passed += 1
        elif entry["outcome"] == "failed":
            failures.append(entry["test"])
        else:
            skips[entry["test"]] = entry["reason"]
            if not any(matches(selector, entry["test"]) for selector in unit.allowed_skips):
                failures.append(f"unlisted skip: {entry['test']}")
    if status and not failures:
        failures.append(f"exit status {status}")
    if status == 0 and not passed and not unit.commands:
        failures.append("no test passed")
    return Result(
        outcome="timed out" if status is None else "failed" if failures else "passed",
        seconds=round(seconds, 1),
        passed_tests=passed,
        failures=list(dict.fromkeys(failures)),  # each worker reports the faults of the collection
        skips=skips,
        excuses=dict(excuses),
        ended=datetime.now(UTC).isoformat(timespec="seconds"),
        machine=_describe_machine(),
    )


def _describe_machine() -> str:
    system = platform.freedesktop_os_release()["PRETTY_NAME"] if sys.platform == "linux" else platform.system()
    return f"{system}, {platform.machine()}, {os.cpu_count()} cores, Python {platform.python_version()}"
