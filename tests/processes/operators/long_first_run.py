"""The first exploration of an operator that waits for something names it, and its advice uncovers the bug behind it."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support import installed

PROJECT = Path(__file__).with_name("installed")
PLANTED = PROJECT.with_name("planted")
# `kubectl apply` accepts this export from another cluster, and server-side apply does not.
SAMPLE = """
apiVersion: v1
kind: List
items:
  - apiVersion: example.com/v1
    kind: Database
    metadata: {name: db, uid: 0b6f7a52-1111-4222-8333-444455556666, resourceVersion: "7", labels: null}
    spec:
"""

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]


def explore(directory: Path, need: str, options: str, status: int) -> str:
    options += " --install install.yaml --sample sample.yaml --jobs 1 --quiet 0.3 --patience 2"
    command = installed.command(
        "explore", *options.split(), "--", sys.executable, str(PROJECT / "waiting.py"), "buggy", need
    )
    environment = os.environ | {"PATH": installed.search_path(), "PYTHONPATH": str(PLANTED)}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    print(done.stdout, done.stderr)
    assert done.returncode == status
    return done.stdout


@pytest.mark.parametrize("need", ["label", "http", "server", "secret", "class", "nodes"])
def test_the_advice_works_when_pasted(tmp_path, need):
    kinds = ("Deployment", "ServiceAccount", "ClusterRoleBinding")
    objects = [obj for obj in yaml.safe_load_all((PROJECT / "install.yaml").read_text()) if obj["kind"] in kinds]
    pod = objects[0]["spec"]["template"]["spec"]
    del pod["volumes"], pod["containers"][0]["volumeMounts"]
    pod["containers"][0]["env"] *= 2  # as charts do to override a variable
    (tmp_path / "install.yaml").write_text(f"{yaml.safe_dump_all(objects)}---\n{(PLANTED / 'crd.yaml').read_text()}")
    (tmp_path / "sample.yaml").write_text(SAMPLE)
    (tmp_path / "health").touch()  # for the server

    *paragraphs, verdict = explore(tmp_path, need, "--budget 90", status=7).split("\n\n")
    *_, advice = (text for text in paragraphs if re.match(r"(setup|responses|servers|ignore|nodes):", text))
    assert "databases.example.com default/db: completion" in verdict
    (tmp_path / "advice.yaml").write_text(
        advice.replace("SERVER --port", f"{sys.executable} -m http.server -b 127.0.0.1")
    )
    options = (
        "--config " if need == "nodes" else ""
    ) + "advice.yaml --replay 500:1:create:configmaps:default/address:1"
    assert "and then configmaps default/address is missing" in explore(tmp_path, need, options, status=1)
