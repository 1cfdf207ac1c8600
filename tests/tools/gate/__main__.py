"""Runs the required units of the release gate that have not passed at the current commit.

Each result is saved when its unit ends, so the same command resumes an interrupted run. The results and logs are in
.gate/, or in the directory that KUBUS_GATE_RESULTS names.
"""

import argparse
import difflib
import fcntl
import fnmatch
import math
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from tests.tools.gate import execution, record, search
from tests.tools.gate.unit import Unit
from tests.tools.gate.units import FINDINGS, all_units

INTERRUPTED_STATUS = 130
INSTALLED_PATHS = ("actors", "bus", "configs", "examples", "kubus", "runtime")
TESTED_PATHS = (".", f":!{FINDINGS}")  # everything but what the gate itself writes


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], text=True).strip()


def has_uncommitted_changes() -> bool:
    return bool(git("status", "--porcelain", "--", *TESTED_PATHS))


def source_commit(revision: str = "HEAD") -> str:
    """Return the commit that a result names. Commits that only save findings do not count."""
    return git("log", "-1", "--abbrev=8", "--format=%h", revision, "--", *TESTED_PATHS)


def is_ancestor(ancestor: str, commit: str) -> bool:
    """A commit is its own ancestor, and an unknown one is nobody's."""
    return subprocess.run(["git", "merge-base", "--is-ancestor", ancestor, commit], capture_output=True).returncode == 0


def check_installation() -> None:
    """Clusters run the installed Kubus, so their results say nothing about the checkout if that differs."""
    if os.environ.get("KUBUS_TEST_WHEEL"):
        return
    command = [sys.executable, "-I", "-c", "import kubus; print(kubus.__path__[0])"]
    package = Path(subprocess.check_output(command, text=True).strip())
    for name in git("ls-files", "--", *INSTALLED_PATHS).splitlines():
        source, copy = Path(name), package / name.removeprefix("kubus/")
        if source.is_file() and not (copy.is_file() and copy.read_bytes() == source.read_bytes()):
            sys.exit(f"The installed {copy} differs from the checkout. Use `tox run -e gate`, which installs it.")


@contextmanager
def exclusive_run() -> Iterator[int]:
    if has_uncommitted_changes():
        sys.exit("The checkout has uncommitted changes. Commit them, because a result belongs to a commit.")
    check_installation()
    record.LOGS.mkdir(parents=True, exist_ok=True)
    with (record.LOGS / "lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("A unit is already running in this checkout." + Path(lock.name).read_text())
        yield lock.fileno()


def run_due(units: list[Unit], options: argparse.Namespace, lock: int) -> None:
    results, commit, candidate = record.load(), source_commit(), source_commit(options.since or "HEAD")
    deadline_s = time.monotonic() + 60 * (options.minutes or math.inf)
    left_out = 0
    for unit in record.by_urgency(units, results):
        last = results.get(unit.name)
        is_due = options.again or not (last and last.outcome == "passed" and is_ancestor(candidate, last.commit))
        if not is_due or time.monotonic() + record.expected_s(unit, last) > deadline_s:
            left_out += is_due
            continue
        result = execution.run(unit, lock, exit_first=options.exitfirst)
        if has_uncommitted_changes() or source_commit() != commit:
            sys.exit(f"The checkout changed while {unit.name} ran, so its result is not recorded.")
        record.save(unit.name, replace(result, commit=commit))
    if left_out:
        print(f"Units that are due, but did not fit into the time: {left_out}.")


def print_status(units: list[Unit]) -> set[str]:
    """Print the units' results, and return the states that occur."""
    results = record.load()
    rows = [("UNIT", "STATE", "REQUIRED", "MINUTES", "COMMIT", "DATE", "SKIPS", "EXCUSES")]
    for unit in units:
        last = results.get(unit.name)
        row = (unit.name, last.outcome if last else "not run", "yes" if unit.is_required else "no")
        if last:
            counts = str(len(last.skips)), str(sum(last.excuses.values()))
            rows.append((*row, f"{last.seconds / 60:.1f}", last.commit, last.ended[:10], *counts))
        else:
            rows.append((*row, f"~{unit.minutes:g}", "", "", "", ""))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for cells in rows:
        print("  ".join(map(str.ljust, cells, widths, strict=False)).rstrip())
    states = Counter(cells[1] for cells in rows[1:])
    minutes = sum(record.expected_s(unit, results.get(unit.name)) for unit in units) / 60
    summary = ", ".join(f"{count} {state}" for state, count in states.items())
    print(f"{summary}; a run in which all pass takes about {minutes:.1f} minutes.")
    for name in (unit.name for unit in units if unit.name in results):
        for failure in record.failed_runs(results[name]):
            print(f"{name} {failure}")
    return set(states)


def parse_arguments() -> tuple[argparse.Namespace, list[Unit]]:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.gate", description=__doc__)
    parser.add_argument("units", nargs="*", metavar="UNIT", help="names or patterns; '*' selects all units")
    parser.add_argument("--minutes", type=float, help="run the failed and then the oldest of all units that fit")
    parser.add_argument(
        "--exitfirst", "-x", action="store_true", help="end each unit at its first failed test, or failed command"
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--again", action="store_true", help="also run the units that have passed")
    mode.add_argument("--since", metavar="COMMIT", help="also accept the passes from this release candidate on")
    mode.add_argument("--list", action="store_true", help="print the units' names, and run nothing")
    mode.add_argument("--status", action="store_true", help="print the results, and run nothing")
    mode.add_argument("--show", action="store_true", help="print the units' commands, and run nothing")
    mode.add_argument("--search", action="store_true", help="try fresh seeds, fuzzers and mutants for --minutes")
    options = parser.parse_args()
    if not Path(".git").exists() or not FINDINGS.parent.exists():
        parser.error("run this command in the top directory of a Git checkout of Kubus")
    if (options.search or options.minutes is not None) and not (options.minutes or 0) > 0:
        parser.error("give a positive number of --minutes")
    if (options.status or options.show or options.list) and (options.minutes or options.exitfirst):
        parser.error("--minutes and --exitfirst apply only to a run")
    if options.search and options.exitfirst:
        parser.error("--exitfirst does not apply to a search")
    if options.since is not None and not is_ancestor(options.since, "HEAD"):
        parser.error(f"--since {options.since!r} is not a commit of this branch")
    known = search.subjects(all_units().values()) if options.search else all_units()
    if unknown := [pattern for pattern in options.units if not fnmatch.filter(known, pattern)]:
        if options.search:
            parser.error(f"cannot search with {unknown[0]!r}; choose from {', '.join(known)}")
        hint = "".join(f"did you mean {name}? " for name in difflib.get_close_matches(unknown[0], known, 1))
        parser.error(f"unknown unit {unknown[0]!r}; {hint}`--status '*'` lists all units")
    named = {name: known[name] for pattern in options.units for name in fnmatch.filter(known, pattern)}
    return options, list(named.values()) or [unit for unit in known.values() if unit.is_required or options.minutes]


def main() -> int:
    options, units = parse_arguments()
    if options.list:
        print(*(unit.name for unit in units), sep="\n")
        return 0
    if options.show:
        print("\n\n".join(f"# {unit.name}\n{execution.script_of(unit)}" for unit in units))
        return 0
    if not options.status:
        with exclusive_run() as lock:
            if options.search:
                return int(not search.search(units, options.minutes, lock))
            run_due(units, options, lock)
    tolerated = {"not run"} if options.minutes else set()
    return int(not print_status(units) <= {"passed", *tolerated})


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("Interrupted. The results and findings of finished units are saved.", file=sys.stderr)
        sys.exit(INTERRUPTED_STATUS)
