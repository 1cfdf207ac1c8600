"""Explores twelve operators with a planted bug each, and their fixed versions.

Each result is printed at once. To run a part, select it with pytest's `-k`, as in `-k buggy`.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import pytest

from tests.processes.operators.outcomes import check_undecided
from tests.processes.operators.planted_bugs import ACTORS, PLANTED, SYMPTOMS
from tests.support import installed

TARGET_S = 60.0  # until the first finding, on two idle cores

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


def explore(name: str, version: str, results: Path, *options: str) -> tuple[subprocess.CompletedProcess[str], list]:
    """Run `kubus explore`, print a line about it, and return the process and the outcomes of the faults."""
    operator = (
        ["--actor", f"{name}:{version.title()}"] if name in ACTORS else ["--", sys.executable, f"{name}.py", version]
    )
    command = installed.command("explore", f"{name}.yaml", "--json", str(results), *options, *operator)
    environment = os.environ | {"PATH": installed.search_path()}
    began = time.monotonic()
    done = subprocess.run(command, cwd=PLANTED, env=environment, capture_output=True, text=True)
    elapsed_s = time.monotonic() - began
    assert done.returncode in (0, 1), done.stdout + done.stderr
    outcomes = json.loads(results.read_text())["outcomes"]
    verdicts = ", ".join(
        f"{count} {verdict}" for verdict, count in Counter(each["verdict"] for each in outcomes).items()
    )
    faults = " ".join(each["fault"] for each in outcomes if each["verdict"] in ("finding", "not reproduced"))
    late = f" (target: {TARGET_S:g} s)" if version == "buggy" and elapsed_s > TARGET_S else ""
    print(
        f"\n{name} {version}: {elapsed_s:.0f} s{late}, load {os.getloadavg()[0]:.1f}: {verdicts} {faults}", flush=True
    )
    return done, outcomes


@pytest.mark.parametrize("name", SYMPTOMS)
def test_buggy(name, tmp_path):
    done, outcomes = explore(name, "buggy", tmp_path / "results.json", "--fail-fast")
    findings = [each for each in outcomes if each["verdict"] == "finding"]
    assert findings, f"the bug was not found:\n{done.stdout}"
    assert findings[0]["fault"], f"the operator fails without a fault:\n{done.stdout}"
    assert re.search(SYMPTOMS[name], "\n".join(findings[0]["differences"])), f"not the planted bug:\n{done.stdout}"


@pytest.mark.parametrize("name", SYMPTOMS)
def test_fixed(name, tmp_path):
    done, outcomes = explore(name, "fixed", tmp_path / "results.json")
    assert done.returncode == 0, f"false alarm:\n{done.stdout}"
    check_undecided(outcomes)
