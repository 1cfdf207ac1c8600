"""Runs the long campaigns that have not passed at the current commit, and prints which passed at which commit.

A campaign is a tox environment with the label `campaign`. Each result is saved when its campaign ends, so the same
command resumes an interrupted run.
"""

import argparse
import fcntl
import hashlib
import importlib.util
import json
import os
import signal
import subprocess
import sys
import time
from configparser import ConfigParser
from dataclasses import asdict, dataclass
from pathlib import Path

DIRECTORY = Path(".campaigns")
RESULTS = DIRECTORY / "results.json"
INTERRUPTED_STATUS = 130
CLEANUP_LIMIT_S = 180  # for interrupted tests to remove their clusters; by default, tox kills them within a second


@dataclass(frozen=True)
class Result:
    campaign: str
    commit: str
    outcome: str
    duration_s: float
    log: str


def campaign_names() -> list[str]:
    tox = ConfigParser(interpolation=None)
    tox.read("tox.ini")
    return [name.removeprefix("testenv:") for name in tox if "campaign" in tox[name].get("labels", "").split()]


def git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", *arguments])


def current_commit() -> str:
    """Return the commit. A hash of any uncommitted changes follows it, so that their results do not count for it."""
    commit = git("rev-parse", "HEAD").decode()[:8]
    changes = git("diff", "--binary", "HEAD")
    for name in git("ls-files", "--others", "--exclude-standard", "-z").split(b"\0"):
        path = Path(os.fsdecode(name))
        changes += name + (path.read_bytes() if path.is_file() else b"")
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:6]}" if changes else commit


def load_results() -> list[Result]:
    try:
        return [Result(**fields) for fields in json.loads(RESULTS.read_text())]
    except FileNotFoundError:
        return []
    except (TypeError, ValueError) as error:
        sys.exit(f"{RESULTS} is damaged: {error}. Repair it, or delete it to run all campaigns again.")


def save_result(result: Result) -> None:
    temporary = RESULTS.with_suffix(".new")
    temporary.write_text(json.dumps([asdict(saved) for saved in (*load_results(), result)], indent=1))
    temporary.replace(RESULTS)


def results_at(commit: str) -> dict[str, Result]:
    """Return the latest result of each campaign at a commit."""
    return {result.campaign: result for result in load_results() if result.commit == commit}


def has_passed(campaign: str, commit: str) -> bool:
    result = results_at(commit).get(campaign)
    return result is not None and result.outcome == "passed"


def run_campaign(campaign: str, commit: str) -> Result:
    log = DIRECTORY / f"{len(load_results()) + 1}-{campaign}.log"
    print(f"Running {campaign}; the output is in {log}", flush=True)
    command = [sys.executable, "-m", "tox", "run", "-e", campaign]
    command += ["--override", f"testenv:{campaign}.suicide_timeout={CLEANUP_LIMIT_S}"]
    environment = os.environ | {"CI": "true"}  # a campaign must not pass by skipping its tests
    started_s = time.monotonic()
    with log.open("w") as output:
        tox = subprocess.Popen(command, stdout=output, stderr=output, env=environment, start_new_session=True)
    try:
        outcome = "passed" if tox.wait() == 0 else "failed"
    except KeyboardInterrupt:
        os.killpg(tox.pid, signal.SIGINT)
        tox.wait()
        raise
    if current_commit() != commit:
        sys.exit(f"The checkout changed while {campaign} ran, so its result ({outcome}) is not recorded.")
    return Result(campaign, commit, outcome, time.monotonic() - started_s, str(log))


def run_campaigns(campaigns: list[str], commit: str, *, again: bool) -> None:
    if importlib.util.find_spec("tox") is None:
        sys.exit("The campaigns need tox, which is not installed for this Python.")
    DIRECTORY.mkdir(exist_ok=True)
    (DIRECTORY / ".gitignore").write_text("*\n")
    with (DIRECTORY / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("Campaigns are already running in this checkout.")
        for campaign in campaigns:
            if again or not has_passed(campaign, commit):
                save_result(run_campaign(campaign, commit))


def print_results(campaigns: list[str], commit: str) -> None:
    current = results_at(commit)
    last_passed = {result.campaign: result.commit for result in load_results() if result.outcome == "passed"}
    rows = [("CAMPAIGN", "LAST PASSED AT", f"AT {commit}", "MINUTES", "LOG")]
    for campaign in campaigns:
        result = current.get(campaign)
        details = (result.outcome, f"{result.duration_s / 60:.0f}", result.log) if result else ("not run", "", "")
        rows.append((campaign, last_passed.get(campaign, "never"), *details))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(map(str.ljust, row, widths)).rstrip())


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.campaigns", description=__doc__)
    parser.add_argument("campaigns", nargs="*", metavar="CAMPAIGN", help="the default is all campaigns")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--status", action="store_true", help="print the results and run nothing")
    mode.add_argument("--again", action="store_true", help="also run the campaigns that passed at this commit")
    options = parser.parse_args()
    known = campaign_names()
    if not known or not Path(".git").exists():
        parser.error("run this command in the top directory of a Git checkout of Kubus")
    if unknown := [name for name in options.campaigns if name not in known]:
        parser.error(f"unknown campaign {unknown[0]!r}; choose from {', '.join(known)}")
    campaigns, commit = options.campaigns or known, current_commit()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN or number == signal.SIGINT:  # respect nohup
            signal.signal(number, signal.default_int_handler)
    try:
        if not options.status:
            run_campaigns(campaigns, commit, again=options.again)
    except KeyboardInterrupt:
        return INTERRUPTED_STATUS
    finally:
        print_results(campaigns, commit)
    return 0 if all(has_passed(campaign, commit) for campaign in campaigns) else 1


if __name__ == "__main__":
    sys.exit(main())
