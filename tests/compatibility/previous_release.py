"""Runs an earlier release's own tests, unchanged, against today's wheel, and judges their results."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from tests.compatibility import previous_release_plugin as plugin
from tests.support import installed
from tests.support.pages import ROOT

CODE_DIRECTORIES = ("actors", "bus", "kubus", "runtime")
WORKERS = int(os.environ.get("KUBUS_TEST_PROCESS_WORKERS", 4))  # clusters mostly wait, so two fit on a core
OUTCOMES = ("passed", "skipped", "failed")  # from the best to the worst
READS_MANUAL = r"tests\.support\.pages|tests\.e2e\.\w+_guide|\w\.md\""
RUNS_COMMANDS = r"CliRunner|installed\.command\(|\bkubus\(f?\""

# For each subject, the files below tests/ and a text that they must contain. A file belongs to its first subject.
SUBJECTS = {
    "faults": (["python/test_control_plane_example.py"], ""),  # one worker would need longer than a unit may take
    "client": (["python/test_*.py"], ""),
    "manual-a": (["e2e/test_[a-j]*.py"], READS_MANUAL),  # in two parts, so that each fits into a unit
    "manual-b": (["e2e/test_*.py"], READS_MANUAL),
    "commands": (["kubus/**/test_*.py", "e2e/test_[a-h]*.py"], RUNS_COMMANDS),  # likewise
    "more-commands": (["e2e/test_*.py"], RUNS_COMMANDS),
    "configs": (["kubus/**/test_*.py"], r"\b(load_cluster|translate|FeatureSet\.of)\("),
}


@dataclass
class Results:
    outcomes: dict[str, str] = field(default_factory=dict)  # by test, or by file if it was not collected
    internal: dict[str, str] = field(default_factory=dict)  # the errors of the tests that need a changed internal
    origins: set[Path] = field(default_factory=set)  # of the modules of Kubus in the processes of pytest
    command_origins: set[Path] = field(default_factory=set)


def unpack(commit: str, tree: Path) -> None:
    """Write the files of a release, with links to today's wheel in place of its code. Git has the history."""
    archive = _git("archive", commit, "--", ".", *(f":!{name}" for name in CODE_DIRECTORIES))
    subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
    for name in CODE_DIRECTORIES:
        (tree / name).symlink_to(wheel_package() if name == "kubus" else wheel_package() / name)
    installed.run("git", "init", "--quiet", tree)
    (tree / ".git/objects/info/alternates").write_bytes(
        _git("rev-parse", "--path-format=absolute", "--git-path", "objects")
    )
    shutil.copy(plugin.__file__, tree)


def _git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", "-C", ROOT, *arguments])


def select_files(tree: Path) -> dict[str, list[str]]:
    """Return the test files of each subject."""
    subjects: dict[str, str] = {}
    for subject, (patterns, text) in SUBJECTS.items():
        for file in (file for pattern in patterns for file in sorted((tree / "tests").glob(pattern))):
            if re.search(text, file.read_text()):
                subjects.setdefault(str(file.relative_to(tree)), subject)
    return {subject: [file for file in subjects if subjects[file] == subject] for subject in SUBJECTS}


def wheel_package() -> Path:
    """Return the directory to which today's wheel has installed the package."""
    home = installed.bin_directory(wheel=True).parent
    return (home / installed.SITE_PACKAGES.relative_to(sys.prefix) / "kubus").resolve()


def run_tests(tree: Path, arguments: Iterable[str], workers: int = WORKERS, *, splits_files: bool = False) -> Results:
    """Run pytest with the wheel's Python. Its output, with the cause of each failure, goes to that of this process."""
    programs, record = installed.bin_directory(wheel=True), installed.temporary_directory() / "results.jsonl"
    own = ("PYTHONPATH", "PYTEST_", "KUBUS_TEST_WHEEL", "KUBUS_TEST_REPORT")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(own)} | {
        "CI": "1",  # a missing prerequisite is an error
        "PATH": installed.search_path(wheel=True),
        plugin.RESULTS_VARIABLE: str(record),
        plugin.WHEEL_VARIABLE: str(installed.built_wheel()),
        plugin.SOURCES_VARIABLE: str(installed.copy_sources()),
    }
    installed.run(programs / "python", "-m", "compileall", "-q", wheel_package())  # other users cannot write bytecode
    plugins = [f"-p{name}" for name in ("xdist", "timeout", "hypothesispytest", Path(plugin.__file__).stem)]
    options = ["--disable-plugin-autoload", *plugins, "--continue-on-collection-errors", "--tb=short", "--durations=10"]
    options += [f"--numprocesses={workers}", f"--basetemp={record.parent / 'tmp'}"]
    options += ["--dist=worksteal" if splits_files else "--dist=loadfile"]
    environment["KUBUS_TEST_PROCESS_WORKERS"] = str(workers)
    command = [programs / "python", "-m", "pytest", *options, *arguments]
    with subprocess.Popen(command, cwd=tree, env=environment) as process:
        try:
            status = process.wait()
        finally:
            process.send_signal(signal.SIGINT)  # after a timeout, its fixtures must still remove their clusters
    assert status in (0, 1), f"pytest has not run its tests to the end: exit {status}"
    return read_results(map(json.loads, record.read_text().splitlines()))


def read_results(entries: Iterable[Mapping[str, str]]) -> Results:
    results = Results()
    for entry in entries:
        match entry:
            case {"test": test, "outcome": outcome}:
                results.outcomes[test] = max(outcome, results.outcomes.get(test, outcome), key=OUTCOMES.index)
            case {"test": test, "internal": message}:
                results.internal[test] = message
            case {"origin": path}:
                results.origins.add(Path(path))
            case {"command_origin": path}:
                results.command_origins.add(Path(path))
    return results


def find_problems(results: Results, files: Iterable[str], wrong_results: Iterable[str], package: Path) -> list[str]:
    """Return why a run does not show that the code in `package` keeps the promise."""
    outcomes, excepted = results.outcomes, set(wrong_results)
    failed = {test for test in outcomes if outcomes[test] == "failed"} - results.internal.keys()
    problems = [f"{test} has failed" for test in failed - excepted]
    problems += [f"{test} is excepted, but has not failed" for test in excepted - failed]
    problems += [f"{test} was skipped" for test in outcomes if outcomes[test] == "skipped"]
    problems += [f"{file} has no result" for file in {*files} - {test.partition("::")[0] for test in outcomes}]
    if "passed" not in outcomes.values():
        problems.append("no test has passed")
    for user, origins in (("pytest", results.origins), ("the command", results.command_origins)):
        if foreign := [path for path in origins or [Path("nothing")] if not path.is_relative_to(package)]:
            problems.append(f"{user} has imported {min(foreign)} instead of {package}")
    return sorted(problems)
