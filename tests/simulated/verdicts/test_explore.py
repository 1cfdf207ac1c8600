"""The verdicts of `kubus explore`: on a fake cluster, and in the tier `long` with real processes."""

import json
import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import msgspec
import pytest

from kubus.verdict import Verdict
from tests.kubus.explore.fake_testbed import explore_script, request_work
from tests.simulated.verdicts.subjects import SUBJECTS, assert_verdict, each_subject
from tests.support import installed

pytestmark = pytest.mark.sweep

PROGRAMS = Path(__file__).with_name("programs")
PLANTED = Path(__file__).parents[2] / "processes" / "operators" / "planted"
CAUSES = {
    "dead": "sent no request",
    "denied": "is denied",
    "crashing": "exited with status 1",
    "idle": "changed nothing",
    "failing handler": "a planted error",
    "unreachable server": "Connection refused",
    "failing kopf handler": "retry: is still pending",
}


def assert_explained(subject, verdict):
    assert_verdict(subject, verdict)
    if not verdict.passed:
        assert verdict.outcome == "inconclusive" and CAUSES[subject] in " ".join(verdict.reasons), str(verdict)
        assert verdict.output


@each_subject
def test_only_a_working_operator_passes(monkeypatch, subject):
    def script(api):
        api.print("starting")
        if subject != "dead":
            api.send("list", code=403 if subject == "denied" else 200)
        while subject in ("denied", "crashing", "never quiet"):
            api.write({"at": str(api.now)})
            api.crashes += ["exited with status 1"] if subject == "crashing" else []
            yield 1.0

    assert_explained(subject, explore_script(monkeypatch, script, step=request_work, fault="kill down").verdict)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("subject", dict.fromkeys([*SUBJECTS, *CAUSES]))
def test_the_command_gives_one_verdict_in_all_its_outputs(tmp_path, subject):
    words = ["explore", str(PLANTED / "generated_secret.yaml"), "--jobs=2", "--faults=kill,down"]
    words += ["--json=report.json", "--junit=report.xml", "--html=report.html"]
    words += {"denied": ["--own-rbac"], "dead": ["--startup-timeout=1"]}.get(subject, [])
    done = subprocess.run(
        installed.command(*words, "--", sys.executable, str(PROGRAMS / "subject_operator.py"), subject),
        cwd=tmp_path,
        env=os.environ | {"PATH": installed.search_path(), "PYTHONPATH": str(PLANTED)},
        capture_output=True,
        text=True,
    )
    assert done.returncode in (0, 7), done.stdout + done.stderr
    verdict = msgspec.convert(json.loads((tmp_path / "report.json").read_text())["verdict"], Verdict)
    assert_explained(subject, verdict)
    assert done.returncode == verdict.exit_status and done.stdout.splitlines()[-1].startswith(f"{verdict.outcome}: ")
    assert all(reason.partition("\n")[0] in done.stdout for reason in verdict.reasons)
    assert ElementTree.parse(tmp_path / "report.xml").getroot().get("errors") == str(int(not verdict.passed))
    assert f"Fault exploration: {verdict.outcome}" in (tmp_path / "report.html").read_text()
