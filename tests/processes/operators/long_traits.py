"""Each planted bug is found although its operator also has the harmless traits of planted/traits.py.

A further excuse can only hide more, so one run with all traits stands for the runs with each. It replays the fault that
reveals the bug. tests/kubus/explore/test_excuses.py puts each trait and the damage into one object.
"""

import json
import os
import re
import subprocess
import sys

import pytest

from kubus.explore import excuses
from tests.processes.operators.planted_bugs import ACTORS, PLANTED, SYMPTOMS
from tests.support import installed

FAULTS = {
    "generated_secret": "kill:1:create:secrets:default/password-*:1",
    "two_certificates": "kill:1:create:secrets:default/tls-public:1",
    "config_rollout": "kill:2:patch:configmaps:default/settings:1",
    "recreated_database": "stale-restart:2-3",
    "stale_scale_down": "stale-restart:2-4",
    "duplicate_backup": "stale-cache:1:jobs.batch:after-write",
    "terminating_pod": "missed-events:2:pods",
    "skipped_scale_step": "down:2-3",
    "lost_password": "lost-response:1:create:secrets:default/server:1",
    "ignored_conflict": "409:1:update:configmaps:default/directory:1",
    "throttled_create": "429:1:create:services:default/endpoint:1",
    "failed_cleanup": "500:2:delete:configmaps:kube-public/announcement:1",
}

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.mark.parametrize("name", SYMPTOMS)
def test_bug_is_found(name, tmp_path):
    crd, scenario, results = (PLANTED / "crd.yaml").read_text(), tmp_path / "scenario.yaml", tmp_path / "results.json"
    (tmp_path / "crd.yaml").write_text(f"{crd}---\n{crd.replace('database', 'report').replace('Database', 'Report')}")
    scenario.write_text((PLANTED / f"{name}.yaml").read_text())
    words = [
        "explore",
        str(scenario),
        f"--json={results}",
        f"--replay={FAULTS[name]}",
        "--jobs=1",
        "--quiet=0.5",
        "--patience=2",
    ]
    words += [f"--actor={name}:Buggy"] if name in ACTORS else ["--", sys.executable, "traits.py", f"{name}.py", "buggy"]
    environment = os.environ | {"PATH": installed.search_path(), "TRAITS": "1"}
    done = subprocess.run(installed.command(*words), cwd=PLANTED, env=environment, capture_output=True, text=True)
    print(done.stdout, done.stderr)
    assert done.returncode == 1
    report = json.loads(results.read_text())
    differences = "\n".join(report["outcomes"][0]["differences"])
    assert re.search(SYMPTOMS[name], differences) and not re.search("trait-|instance", differences)
    excused = {each["path"]: each["reason"] for each in report["excuses"]}
    assert excused["status.beat"] == excuses.VARIES
    assert "status.archived" in excused or not FAULTS[name].startswith(("kill", "down", "stale-restart"))
