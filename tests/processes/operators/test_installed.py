"""Explores an operator with a webhook from its manifests and a sample."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import installed
from tests.support.pages import examples, words_of

PROJECT = Path(__file__).with_name("installed")

pytestmark = [pytest.mark.processes, pytest.mark.timeout(900)]


def explore(directory: Path, options: str, version: str = "buggy") -> tuple[str, dict[str, str]]:
    """Run the guide's command, and return its output and the verdict of each fault."""
    with socket.create_server(("127.0.0.1", 0)) as free:  # for a run without a sandbox
        port = str(free.getsockname()[1])
    for name in ("install.yaml", "my-resource.yaml"):
        (directory / name).write_text((PROJECT / name).read_text().replace("9443", port).replace("buggy", version))
    (directory / "manager").write_text(
        f"#!/bin/sh\nPYTHONPATH='{PROJECT.with_name('planted')}' exec '{sys.executable}' '{PROJECT}/manager.py' \"$@\""
    )
    (directory / "manager").chmod(0o755)
    (example,) = examples("testing-operators.md", "Start from your manifests")
    command = installed.command("explore", "--json", "results.json", *options.split(), *words_of(example)[1:])
    environment = os.environ | {"PATH": installed.search_path()}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    assert (directory / "results.json").exists(), done.stdout + done.stderr
    outcomes = json.loads((directory / "results.json").read_text())["outcomes"]
    return done.stdout, {outcome["fault"]: outcome["verdict"] for outcome in outcomes}


@pytest.mark.parametrize("option", ["--jobs 1", pytest.param("--no-sandbox", marks=pytest.mark.long)])
def test_the_command_gets_the_pods_arguments_variables_certificate_and_webhook_calls(tmp_path, option):
    output, verdicts = explore(tmp_path, f"{option} --faults update --changes 1 --quiet 0.2")
    assert verdicts == {"update:2@spec.engine": "not triggered", "update:3@spec.engine": "not triggered"}
    assert "the operator in system has no such engine" in output
    assert "Skipped ServiceMonitor metrics" in output


@pytest.mark.long
def test_an_ignored_update_and_a_lost_restart_are_found(tmp_path):
    output, verdicts = explore(tmp_path, "--faults update,kill --patience 3")
    assert {fault for fault, verdict in verdicts.items() if verdict == "finding"} == {
        "update:2@spec.replicas",
        "kill:2:patch:configmaps:default/config:1@spec.server.config",
        "kill:3:patch:configmaps:default/config:1@spec.server.config",
    }, output


@pytest.mark.long
def test_the_fixed_operator_has_no_finding(tmp_path):
    output, verdicts = explore(tmp_path, "--faults update,read-error,deleted,edited", "fixed")
    assert "finding" not in verdicts.values(), output
    passed = {fault.partition(":")[0] for fault, verdict in verdicts.items() if verdict == "passed"}
    assert passed == {"update", "read-error", "deleted", "edited"}
