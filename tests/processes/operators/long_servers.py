"""Explores an operator that cannot finish a reconcile without the server in its Pod."""

import json
import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
import yaml

from tests.support import installed

PROJECT = Path(__file__).with_name("installed")
PROGRAM = PROJECT / "own_server.py"
SERVE = f"'{sys.executable}' '{PROGRAM}' serve"
KINDS = ("Deployment", "ServiceAccount", "ClusterRoleBinding", "CustomResourceDefinition")

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def explore(directory: Path, version: str, server: str) -> subprocess.CompletedProcess[str]:
    objects = [obj for obj in yaml.safe_load_all((PROJECT / "install.yaml").read_text()) if obj["kind"] in KINDS]
    pod = objects[0]["spec"]["template"]["spec"]
    del pod["volumes"], pod["containers"][0]["volumeMounts"]
    (directory / "install.yaml").write_text(yaml.safe_dump_all(objects))
    servers = [{"pod": "db-*", "port": 2181, "service_port": 3000, "run": server}]
    steps = [{"apply": str(PROJECT / "my-resource.yaml")}]
    checks = [{"run": "kubectl get configmap members -o 'jsonpath={.data.count}' | grep -x 1"}]
    (directory / "scenario.yaml").write_text(json.dumps({"steps": steps, "checks": checks, "servers": servers}))
    options = "scenario.yaml --install install.yaml --faults 500,kill --jobs 1 --patience 3 --json results.json"
    command = installed.command("explore", *options.split(), "--", sys.executable, str(PROGRAM), version)
    environment = os.environ | {"PATH": installed.search_path(), "PYTHONPATH": str(PROJECT.with_name("planted"))}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    assert not [each for each in psutil.process_iter(["cwd"]) if each.info["cwd"] == str(directory)]
    return done


@pytest.mark.parametrize(
    ("version", "expected"), [("buggy", ["500:1:create:configmaps:default/members:1"]), ("fixed", [])]
)
def test_a_repeated_request_to_the_server_is_found(tmp_path, version, expected):
    done = explore(tmp_path, version, SERVE)
    assert done.returncode == bool(expected), done.stdout + done.stderr
    outcomes = json.loads((tmp_path / "results.json").read_text())["outcomes"]
    assert [each["fault"] for each in outcomes if each["verdict"] != "passed"] == expected, done.stdout


def test_a_server_that_exits_ends_the_exploration(tmp_path):
    done = explore(tmp_path, "fixed", "echo no licence; exit 3")
    assert done.returncode == 2, done.stdout + done.stderr
    assert "of Pod default/db-0 exited with status 3\nno licence" in done.stderr
