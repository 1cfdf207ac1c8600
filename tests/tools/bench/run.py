"""Runs the benchmarks. Use an otherwise idle machine.

Without arguments, this measures all parts of docs/reference/benchmarks.md, and rewrites results.json, the page, and the
figures of the README. Parts that are named only print their results, unless --resume is given.
"""

import argparse
import datetime
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.judges.differential import reference
from tests.support import etcd_programs
from tests.support.pages import ROOT
from tests.tools.bench import page, results
from tests.tools.bench.figures import SMOKE_VARIABLE
from tests.tools.bench.parts import OTHER_PARTS, PAGE_PARTS


def check_prerequisites() -> None:
    """Exit before a run that cannot finish replaces the results."""
    prerequisites = {
        "root": os.geteuid() == 0,
        "containerd": shutil.which("containerd"),
        "valgrind": shutil.which("valgrind"),
        "etcd": etcd_programs.find("etcd"),
        "conda-forge's kubernetes-server in $KUBUS_REFERENCE_BIN": reference.find("kube-apiserver"),
    }
    if missing := [name for name, is_present in prerequisites.items() if not is_present]:
        sys.exit(f"measuring the whole page needs {', '.join(missing)}; single parts can run without")


def run_parts(names: list[str], *arguments: str) -> list[str]:
    """Run each part, and return those that failed."""
    failed = []
    for name in names:
        print(f"== {name}", flush=True)
        module, *words = ("parts", name, *arguments) if name in PAGE_PARTS else OTHER_PARTS[name].split()
        begin_s = time.monotonic()
        with subprocess.Popen([sys.executable, "-u", "-m", f"tests.tools.bench.{module}", *words], cwd=ROOT) as process:
            try:
                process.wait()
            except KeyboardInterrupt:
                process.wait()  # it has received the signal too, and is removing its clusters
                raise
        if process.returncode:
            failed.append(name)
        outcome = "failed" if process.returncode else "finished"
        print(f"== {name} {outcome} after {time.monotonic() - begin_s:.0f} s", flush=True)
    return failed


def open_run(path: Path, setup: dict[str, str], *, resume: bool) -> results.Run:
    """Start a run, or continue the recorded one. Exit if that would mix figures of different products or machines."""
    if not resume:
        parts = {name: results.PartResult() for name in PAGE_PARTS}
        results.save(results.Run(datetime.datetime.now(datetime.UTC).date().isoformat(), setup, parts), path)
    elif not path.exists():
        sys.exit(f"there is no run to resume in {path}")
    run = results.load(path)
    if changes := [f"{key} {value}, not {setup[key]}" for key, value in run.setup.items() if value != setup[key]]:
        sys.exit(f"the recorded run had {'; '.join(changes)}: start a new run")
    return run


def measure_page(names: list[str], *, resume: bool, smoke: bool) -> list[str]:
    check_prerequisites()
    path, directory = results.RESULTS, None
    if smoke:
        os.environ[SMOKE_VARIABLE] = "1"
        directory = Path(tempfile.mkdtemp(prefix="kubus-bench-"))
        path = directory / path.name
    elif changes := results.uncommitted_changes():
        sys.exit(f"the page names the commit that it measures, so commit these changes first:\n{changes}")
    run = open_run(path, results.current_setup(), resume=resume)
    failed = run_parts(names or [name for name, part in run.parts.items() if not part.is_complete], str(path))
    page.write(results.load(path), directory)
    return failed


def main() -> None:
    epilog = f"Parts of the page: {', '.join(PAGE_PARTS)}. Other parts: {', '.join(OTHER_PARTS)}."
    parser = argparse.ArgumentParser(prog="tox -e bench --", description=__doc__, epilog=epilog)
    parser.add_argument("parts", nargs="*", metavar="PART")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--resume", action="store_true", help="measure the unfinished or named parts of the recorded run")
    mode.add_argument("--smoke", action="store_true", help="use tiny sizes, and write to a temporary directory")
    options = parser.parse_args()
    os.environ.pop(SMOKE_VARIABLE, None)  # an inherited value would put smoke figures on the page
    is_for_page = options.resume or options.smoke or not options.parts
    choices = PAGE_PARTS if is_for_page else PAGE_PARTS | OTHER_PARTS
    if unknown := [name for name in options.parts if name not in choices]:
        parser.error(f"unknown part: {', '.join(unknown)}; choose from {', '.join(choices)}")
    if is_for_page:
        failed = measure_page(options.parts, resume=options.resume, smoke=options.smoke)
    else:
        failed = run_parts(options.parts)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
