"""Explores the workload controllers of Kubernetes and of Kubus.

docs/reference/exploration.md explains the results. To run a part, select it with pytest's `-k`, as in `-k job`.
"""

import json
import os
import re
import subprocess
import time
from pathlib import Path

import pytest

from tests.judges.differential.reference import need
from tests.processes.operators.outcomes import check_undecided
from tests.support import installed
from tests.support.pages import examples, words_of
from tests.support.report import excuse

SCENARIOS = Path(__file__).with_name("workloads")
CONTROLLERS = ("deployment", "statefulset", "job")
# The findings that the guide explains, as the name of a fault and one of its differences.
MISSED_SUSPENSION = r"\S+:1-2\S* jobs.batch default/report: status.conditions\[Suspended\].\w+: is not set"
STILL_SUSPENDED = r'\S+ jobs.batch default/report: status.conditions\[Suspended\].\w+: is "(True|JobSuspended)"'
SECOND_POD = r"stale-restart:\S+ pods default/report-\*: 2 objects, expected 1"
STALE_SCALE_DOWN = r"stale-restart:1-2\S* pods default/(web-\S+|db-1): was deleted and created again"
MIN_FAULTS = 40  # the smallest scenario has more than 50
MAX_EXPLAINED_SHARE = 0.2  # the most is 7 findings in 55 faults, for the Job controller of Kubernetes

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


def explore(controller: str, results: Path, explained: str, *operator: str) -> None:
    command = installed.command("explore", f"{controller}.yaml", "--json", str(results), *operator)
    environment = os.environ | {"PATH": installed.search_path()}
    began = time.monotonic()
    done = subprocess.run(command, cwd=SCENARIOS, env=environment, capture_output=True, text=True)
    assert done.returncode in (0, 1), done.stdout + done.stderr
    print(f"\n{controller}: {time.monotonic() - began:.0f} s:", *done.stdout.splitlines()[-2:], flush=True)
    outcomes = json.loads(results.read_text())["outcomes"]
    print(*(f"{each['verdict']}: {each['fault']}" for each in outcomes if each["verdict"] != "passed"), sep="\n")
    findings = [each for each in outcomes if each["verdict"] == "finding"]
    differences = [f"{each['fault']} {line}" for each in findings for line in each["differences"]]
    assert all(re.match(explained, line) for line in differences), done.stdout
    assert len(outcomes) >= MIN_FAULTS, done.stdout
    check_undecided(outcomes)
    excuse("explained findings", [each["fault"] for each in findings], limit=int(MAX_EXPLAINED_SHARE * len(outcomes)))
    if controller == "job":  # no controller can avoid this finding, so an exploration that misses it is blind
        assert any(re.match(MISSED_SUSPENSION, line) for line in differences), done.stdout


@pytest.mark.parametrize("controller", CONTROLLERS)
def test_kubernetes_controller(controller, tmp_path):
    (example,) = examples("exploration.md", "Results for the workload controllers")
    words = words_of(example.replace("job", controller))[2:]  # after the scenario
    words[words.index("kube-controller-manager")] = need("kube-controller-manager")
    explained = f"{MISSED_SUSPENSION}|{STILL_SUSPENDED}|{SECOND_POD}" if controller == "job" else STALE_SCALE_DOWN
    explore(controller, tmp_path / "results.json", explained, *words)


@pytest.mark.parametrize("controller", CONTROLLERS)
def test_kubus_controller(controller, tmp_path):
    explore(controller, tmp_path / "results.json", MISSED_SUSPENSION, "--actor", "controller-manager")
