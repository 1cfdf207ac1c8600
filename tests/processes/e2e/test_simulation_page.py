"""`kubus chaos --simulate` as its guide describes it, from the installed command."""

import re
import shutil
import subprocess

import pytest

from tests.support import installed
from tests.support.pages import ROOT, examples, words_of

# A simulation only computes, so it takes several times as long beside the clusters of other tests.
pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet, proxy], actors: {sites: "%s"}}
"""
APP = """
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: sites}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects: [{kind: User, name: "kubus:sites"}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: blog, labels: {site: blog}}
"""
FAULTY_ACTORS = """
import os
import kubus

class StartsOnlyOnce(kubus.Actor):
    async def start(self):
        print("output of the actor")
        (self.dir / "state").mkdir()

class Exits(kubus.Actor):
    async def start(self):
        os._exit(9)
"""
PLAIN, WITH_MANIFESTS, CHECK, WITH_ACTOR, LIVENESS, MEMBERSHIP, RECOVERY = examples("simulation.md")
SIMULATE = ("chaos", "--simulate")


@pytest.fixture
def kubus(tmp_path):
    shutil.copy(ROOT / "examples" / "sites.py", tmp_path)
    (tmp_path / "faulty.py").write_text(FAULTY_ACTORS)
    (tmp_path / "checks.py").write_text(CHECK)
    (tmp_path / "app.yaml").write_text(APP)

    def run(*words, actor="sites:Sites", status=0):
        (tmp_path / "cluster.yaml").write_text(CONFIG % actor)
        done = subprocess.run(installed.command(*words), cwd=tmp_path, capture_output=True, text=True)
        assert done.returncode == status, done.stdout[-3000:] + done.stderr
        return done

    return run


def test_the_examples_pass_and_the_custom_actor_does_its_work(kubus):
    plain, custom = words_of(PLAIN), words_of(WITH_MANIFESTS)
    assert "2 of 2 seeds passed" in kubus(*plain, "--duration=5").stdout
    done = kubus(*custom, "--duration=5", "--trace")
    assert len(re.findall(r"sites made \d+ change", done.stdout)) == 2
    assert "apps/deployments/default/blog: created" in done.stdout
    assert "these roles are not simulated: dns, proxy" in done.stderr


def test_the_example_check_holds_for_the_operator_and_an_idle_actor_is_inconclusive(kubus):
    words = [*words_of(WITH_ACTOR), "--duration=5", "--seeds=0:1"]
    assert "met the checks 4 times" in kubus(*words).stdout
    report = kubus(*words, "--check-timeout=1", actor="kubus:Actor", status=7).stdout
    assert "sites changed no object" in report and "0 of 1 seeds passed, 1 inconclusive" in report
    replay = re.search("replay: (.*)", report)[1]
    assert all(option in replay for option in ("--actor=sites", "--check=checks:check_sites", "--check-timeout=1"))


def test_a_failure_shrinks_to_one_fault_and_its_command_replays_it(kubus):
    expected = {"actor": "faulty:StartsOnlyOnce", "status": 1}
    words = (*SIMULATE, "--seed=18", "--duration=6", "--faults=kill", "--config=cluster.yaml")
    assert len(re.findall(r"fault \d+ at ", kubus(*words, "--no-shrink", **expected).stdout)) > 1
    report = kubus(*words, **expected).stdout
    verdict = report.splitlines()[0]
    assert "FAILED no-crash" in verdict and "FileExistsError" in report
    assert re.findall(r"fault \d+ at .* s: (\S+ \S+)", report) == ["kill sites@w1"]
    replay = words_of(re.search("replay: (.*)", report)[1])
    assert replay[replay.index("--keep") + 1].isdigit()
    assert verdict in kubus(*replay, **expected).stdout.splitlines()


def test_the_liveness_example_passes_with_three_and_five_masters(kubus):
    report = kubus(*words_of(LIVENESS), "--trace").stdout
    assert "2 of 2 seeds passed" in report
    majorities = re.findall(r"healthy majority.*\[(.*)\]", report)
    assert sorted(len(masters.split(",")) for masters in majorities) == [2, 3]


def test_the_membership_example_changes_the_members(kubus):
    report = kubus(*words_of(MEMBERSHIP)).stdout
    assert "2 of 2 seeds passed" in report and len(re.findall(r"[1-9]\d* changes of the membership", report)) == 2


def test_the_recovery_example_loses_writes_twice_in_each_seed(kubus):
    report = kubus(*words_of(RECOVERY)).stdout
    assert "2 of 2 seeds passed" in report and report.count("faults: 2;") == 2


def test_the_cluster_has_the_requested_nodes(kubus):
    options = ("--seed=0", "--duration=1", "--keep=none", "--nodes=4", "--control-plane-nodes=1", "--trace")
    assert set(re.findall(r"@([mw]\d)\b", kubus(*SIMULATE, *options).stdout)) == {"m1", "w1", "w2", "w3", "w4"}


def test_the_next_seed_runs_after_a_worker_has_exited(kubus):
    done = kubus(*SIMULATE, "--seeds=0:2", "--jobs=1", "--config=cluster.yaml", actor="faulty:Exits", status=1)
    assert done.stdout.count("exited with status 9") == 2


def test_a_manifest_that_the_api_server_refuses_is_not_a_failed_seed(kubus, tmp_path):
    (tmp_path / "bad.yaml").write_text("{apiVersion: v1, kind: Namespace, metadata: {name: No_Name}}")
    done = kubus(*SIMULATE, "--seeds=0:50", "--jobs=1", "-f", "bad.yaml", status=2)
    assert done.stdout == "" and "bad.yaml: Namespace No_Name" in done.stderr


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--seeds 0:2", "--seeds needs --simulate"),
        ("--simulate --seeds 2:2", "expected a range"),
        ("--simulate --pods app=web", "--pods cannot be used with --simulate"),
        ("--simulate --name other", "--name cannot be used with --simulate"),
        ("--simulate --seeds 0:2 --keep 1", "--keep needs --seed"),
        ("--simulate --config ha --nodes 2", "--nodes cannot be used with --config"),
        ("--simulate --actor scheduler", "no custom actor 'scheduler'"),
        ("--simulate --check checks.py", "expected MODULE:FUNCTION"),
        ("--liveness", "--liveness needs --simulate"),
        ("--simulate --liveness --duration 5", "--duration cannot be used with --liveness"),
        ("--simulate --liveness --control-plane-nodes 2", "needs at least 3 control-plane nodes"),
        ("--simulate --liveness --faults kill", "with --liveness has no fault 'kill'"),
        ("--membership", "--membership needs --simulate"),
        ("--simulate --membership --config ha", "--config cannot be used with --membership"),
        ("--simulate --membership --faults node-loss", "with --membership has no fault 'node-loss'"),
        ("--simulate --faults flood", "no fault 'flood'"),
    ],
)
def test_options_that_do_not_apply_are_refused(kubus, options, error):
    assert error in kubus("chaos", *options.split(), status=2).stderr
