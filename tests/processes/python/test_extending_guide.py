"""Runs the examples that extend the control plane in docs/guides/python.md."""

import importlib.util
import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from kubus.cluster.up.control_plane_user import DEFAULT_USER_ID
from kubus.simulation.campaign.configs import load_config
from kubus.simulation.campaign.user_code import unload_user_modules
from tests.actors.scheduler.objects import Object, pod
from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import Space
from tests.support.cluster import Cluster
from tests.support.in_process import StartCluster, spaces_of
from tests.support.pages import ROOT, chapter_examples
from tests.support.polling import eventually

PLUGINS, PLUGIN_CONFIG, PROFILES, ACTORS, ACTOR_CONFIG, GRANTS = chapter_examples(
    "python.md", "Extend the control plane"
)


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The working directory, which only its owner can read."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    for name, text in {"policies.py": PLUGINS, "replacements.py": ACTORS, "scheduler.yaml": PROFILES}.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o600)
    yield tmp_path
    unload_user_modules([str(tmp_path)])


def create_pods(space: Space, prefix: str, count: int, **more: object) -> None:
    for number in range(count):
        space.create("pods", pod(f"{prefix}-{number}", "1", "1Gi", **more))


def pods_per_node(space: Space, prefix: str) -> Counter[str]:
    pods = [each for each in space.list("pods") if each["metadata"]["name"].startswith(prefix)]
    return Counter(each["spec"].get("nodeName", "") for each in pods)


def test_plugins_and_profiles_apply_in_a_simulation(project: Path, start_cluster: StartCluster):
    (project / "cluster.yaml").write_text(f"{PLUGIN_CONFIG}\n  config_file: scheduler.yaml")
    config = load_config(project / "cluster.yaml", pytest.fail)
    cluster = start_cluster(scheduler=config.scheduler, python_path=config.python_path)
    space, _ = spaces_of(cluster)
    create_pods(space, "packed", 3)
    create_pods(space, "web", 4, labels={"app": "web"})
    create_pods(space, "batch", 2, labels={"app": "web"}, schedulerName="batch")
    cluster.settle()
    (fullest,) = pods_per_node(space, "packed")
    assert pods_per_node(space, "batch") == {fullest: 2}
    assert pods_per_node(space, "web") == {"w1": 1, "w2": 1, "w3": 1, "": 1}
    events = {(each["reportingComponent"], each["message"]) for each in space.list("events")}
    assert ("batch", f"Successfully assigned default/batch-0 to {fullest}") in events
    assert any("3 node(s) already ran this app" in message for _, message in events)


def job(name: str, exit_code: int) -> Object:
    template = {
        "metadata": {"annotations": {"simulated.kubus.dev/exit-code": str(exit_code)}},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "app"}]},
    }
    return {"metadata": {"name": name}, "spec": {"ttlSecondsAfterFinished": 0, "backoffLimit": 0, "template": template}}


def test_custom_actors_replace_the_scheduler_and_a_controller(project: Path, start_cluster: StartCluster):
    cluster = start_cluster(f"{ACTOR_CONFIG}\npython_path: [{project}]")
    for command in GRANTS.splitlines():
        *_, name, user, role = (word.rpartition("=")[2] for word in shlex.split(command))
        binding = {"subjects": [{"kind": "User", "name": user}], "roleRef": {"kind": "ClusterRole", "name": role}}
        cluster.run(
            cluster.api.create("clusterrolebindings.rbac.authorization.k8s.io", {"metadata": {"name": name}} | binding)
        )
    for made in (job("succeeds", 0), job("fails", 1)):
        cluster.run(cluster.api.create("jobs.batch", made, "default"))
    cluster.advance(30)
    (kept,) = cluster.run(cluster.api.list("jobs.batch"))["items"]
    assert (kept["metadata"]["name"], kept["status"]["failed"]) == ("fails", 1)


@pytest.mark.processes
def test_restart_reloads_private_plugins_and_reports_a_broken_one(project: Path):
    cluster = Cluster(real=False, config=yaml.safe_dump(yaml.safe_load(PLUGIN_CONFIG) | {
        "python_path": [str(project)], "apiserver": {"port": 0}
    }))  # fmt: skip
    try:
        cluster.up()
        if os.geteuid() == 0:
            assert (
                Path(f"/proc/{cluster.actor('scheduler@m1')['pid']}/status").read_text().count(f"\t{DEFAULT_USER_ID}")
                >= 8
            )
        space = Space(Api(cluster), "default")
        create_pods(space, "web", 4, labels={"app": "web"})
        eventually(lambda: pods_per_node(space, "web")[""] == 1, "one Pod on each node")
        (project / "policies.py").write_text("import missing_module")
        broken = cluster.kubus("restart", "scheduler", status=None)
        assert broken.returncode and "No module named 'missing_module'" in broken.stderr
        (project / "policies.py").write_text(PLUGINS.replace("apps[1:]", "apps[2:]"))
        cluster.kubus("restart", "scheduler")
        eventually(lambda: not pods_per_node(space, "web")[""], "the last Pod's node")
    finally:
        cluster.purge()
        cluster.forget()


@pytest.mark.processes
def test_example_compares_two_policies(tmp_path: Path):
    command = [sys.executable, ROOT / "examples" / "compare_policies.py", "--nodes", "6"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert re.findall(r"^(\w+): .* (\d) of 3 large Pods fit", done.stdout, re.M) == [("Default", "0"), ("Pack", "3")], (
        done
    )
    if importlib.util.find_spec("matplotlib"):
        assert done.returncode == 0 and (tmp_path / "policies.png").read_bytes().startswith(b"\x89PNG")
    else:
        assert "pip install matplotlib" in done.stderr
