"""The commands and settings in the guide for CI systems."""

import json

import yaml

from tests.support.pages import examples

INSTALLATION_PROGRAMS = ("pip", "pipx")  # tests have no network, and Kubus is already installed


def _without_installation(lines: list[str]) -> list[str]:
    return [line for line in lines if not line.startswith(INSTALLATION_PROGRAMS)]


def github_commands() -> list[str]:
    (workflow,) = examples("existing-suites.md", "GitHub Actions")
    return _commands_of(workflow)


def one_step_command() -> str:
    (workflow,) = examples("existing-suites.md", "Run a suite in one step")
    (command,) = _commands_of(workflow)
    return command


def _commands_of(workflow: str) -> list[str]:
    steps = yaml.safe_load(workflow)["jobs"]["test"]["steps"]
    return _without_installation([line for step in steps for line in step.get("run", "").splitlines()])


def gitlab_commands() -> list[str]:
    (pipeline,) = examples("existing-suites.md", "GitLab CI")
    job = yaml.safe_load(pipeline)["test"]
    return _without_installation([*job["before_script"], *job["script"], *job["after_script"]])


def dev_container() -> dict:
    (settings,) = examples("existing-suites.md", "Dev containers")
    return json.loads(settings)
