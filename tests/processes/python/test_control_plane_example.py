"""The six tests of examples/control_plane pass, and each fails if a bug is planted in Kubus."""

import os
import pwd
import re
import shutil
import subprocess
import sys
from functools import partial

import pytest

from tests.support import installed
from tests.support.ordinary_user import become
from tests.support.pages import ROOT
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.processes, pytest.mark.timeout(600)]

EXAMPLE = ROOT / "examples/control_plane"
LEADER, ELECTION = "actors/state/raft/leader.py", "api/client/election.py"
NEVER_STEPS_DOWN = (LEADER, "if not node.members.is_quorum(active):", "if False:")
NEEDS_NO_QUORUM = [
    NEVER_STEPS_DOWN,
    (LEADER, "index = node.members.quorum_match_index(match)", "index = node.log.stable"),
    (LEADER, "if not node.members.is_quorum([*confirmed, node.name]):", "if False:"),
]
# For a part of each test's name: the edits that plant a bug, and a pattern of the failure that it causes.
BUGS = {
    "deposed_leader": (NEEDS_NO_QUORUM, "DID NOT RAISE|assert 'state@m.' != "),  # `leader` finds either of two
    "lost_quorum": (NEEDS_NO_QUORUM, "DID NOT RAISE"),
    "can_only_send": ([NEVER_STEPS_DOWN], "state has no leader after"),
    "by_snapshot": ([(LEADER, "if not progress.is_active:", "if True:")], "no recovery .* state@m3"),
    "two_schedulers": (
        [
            (ELECTION, " and self._clock.monotonic() - renewed_at < self._deadline_s", ""),
            (ELECTION, "term.end()\n            return None", "return term"),
            ("actors/apiserver/request/bus_requests.py", "call.term = request.term", "call.term = None"),
        ],
        "holderIdentity.. != new",
    ),
    "cut_off": (
        [("actors/controller_manager/nodes/taint_eviction.py", '[*actions, Delete.of("pods", pod)]', "actions")],
        "condition=.*deletionTimestamp",
    ),
}


def run_example(*options, nodes="simulated", programs=None):
    """Return the output of pytest in a copy of the example. An ordinary user runs it, except on real nodes."""
    programs, home = programs or installed.bin_directory(), installed.temporary_directory()
    shutil.copytree(EXAMPLE, home / "examples/control_plane")
    shutil.copy(ROOT / "setup.cfg", home)  # users run it in a clone
    environment, drop_root = {"HOME": str(home), "PATH": installed.search_path()}, None
    if nodes == "real":
        environment["CNI_PATH"] = os.environ.get("CNI_PATH", "")
    elif os.geteuid() == 0:
        shutil.chown(home, "nobody")
        needed = [str(programs.parent), sys.prefix, sys.base_prefix, str(ROOT)]
        drop_root = partial(become, pwd.getpwnam("nobody"), needed)
    command = [programs / "python", "-m", "pytest", "--disable-plugin-autoload", "-pkubus", "--tb=short"]
    command += [f"--kubus-nodes={nodes}", "-pno:cacheprovider", "examples/control_plane", *options]
    result = subprocess.run(command, cwd=home, env=environment, preexec_fn=drop_root, text=True, stdout=subprocess.PIPE)
    print(result.stdout)
    return result.stdout


@pytest.mark.parametrize("attempt", [0, *(pytest.param(each, marks=pytest.mark.long) for each in range(1, 21))])
def test_they_pass_for_an_ordinary_user(attempt):
    output = run_example()
    assert "= 6 passed" in output and "recreating the cluster" not in output


@pytest.mark.long
@pytest.mark.real
def test_they_pass_on_real_nodes():
    need_real()
    assert "= 6 passed" in run_example(nodes="real")


@pytest.mark.long
@pytest.mark.parametrize("name", BUGS)
def test_each_fails_with_a_planted_bug(name):
    edits, symptom = BUGS[name]
    home = installed.create_environment(installed.built_wheel())
    for file, old, new in edits:
        path = home / installed.SITE_PACKAGES.relative_to(sys.prefix) / "kubus" / file
        path.write_text(path.read_text().replace(old, new))
    output = run_example("-k", name, programs=home / "bin")
    assert "= 1 failed" in output and re.search(symptom, output)


def test_the_planted_bugs_fit_the_source():
    edits = {edit for edits, _ in BUGS.values() for edit in edits}
    assert [old for file, old, _ in edits if (ROOT / "kubus" / file).read_text().count(old) != 1] == []
