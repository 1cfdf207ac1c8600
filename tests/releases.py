"""Installations of Kubus for tests of upgrades: today's wheel, and earlier releases from the repository's history."""

import os
import subprocess
import sys
from configparser import ConfigParser
from importlib import metadata
from pathlib import Path
from typing import NamedTuple

import pytest
from packaging.requirements import Requirement

from tests.support import installed
from tests.support.pages import ROOT

COMMITS = {
    "0.1.0": "1491554a",
    "0.2.0": "f6f697cf",
    "0.3.0": "015e090a",
    "0.4.0": "cf75e9fa",
    "0.5.0": "28495710",
    "0.6.0": "469f5f8d",
    "0.7.0": "e21d5a05",
    "0.8.0": "bb335c36",
    "0.9.0": "b1873cd5",
    "1.0.0": "554bf2a1",
    "1.1.0": "c786e0dd",
}
LATEST = list(COMMITS)[-1]
LIMIT_S = 300.0


class Installation(NamedTuple):
    """`programs` is the directory with the command `kubus`."""

    programs: Path
    is_current: bool

    def environment(self) -> dict[str, str]:
        path = os.pathsep.join([str(self.programs), str(Path(sys.executable).parent), os.environ["PATH"]])
        return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"} | {"PATH": path}


def current() -> Installation:
    return Installation(installed.bin_directory(wheel=True), is_current=True)


def earlier(version: str, directory: Path) -> Installation:
    """Install an earlier release into an empty directory. It shares the dependencies that are installed already."""
    archive = _read_history("archive", COMMITS[version])
    source, packages = directory / "source", directory / "packages"
    source.mkdir()
    subprocess.run(["tar", "-x", "-C", source, "--exclude=tests"], input=archive, check=True, timeout=LIMIT_S)
    lacking = [each for each in requirements(version) if not _is_installed(each)]
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", "--target", packages]
    done = subprocess.run([*install, source, *lacking], capture_output=True, text=True, timeout=LIMIT_S)
    assert done.returncode == 0, done.stderr
    launcher = directory / "kubus"
    launcher.write_text(f'#!/bin/sh\nPYTHONPATH="{packages}" exec "{packages}/bin/kubus" "$@"\n')
    launcher.chmod(0o755)
    return Installation(directory, is_current=False)


def requirements(version: str) -> list[str]:
    setup = ConfigParser()
    setup.read_string(_read_history("show", f"{COMMITS[version]}:setup.cfg").decode())
    return setup["options"]["install_requires"].strip().splitlines()


def _read_history(command: str, revision: str) -> bytes:
    done = subprocess.run(["git", "-C", ROOT, command, revision], capture_output=True, timeout=LIMIT_S)
    if done.returncode:
        give_up = pytest.fail if os.environ.get("CI") else pytest.skip
        give_up(f"this clone lacks {revision}; run `git fetch --unshallow`: {done.stderr.decode().strip()}")
    return done.stdout


def _is_installed(line: str) -> bool:
    requirement = Requirement(line)
    try:
        return requirement.specifier.contains(metadata.version(requirement.name))
    except metadata.PackageNotFoundError:
        return False
