"""Kubus as a guest in another project's environment, with a real build backend and a real resolver."""

import subprocess
import sys
import zipfile

import pytest

from tests.support import installed
from tests.tools.constraints import FILE, declared

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(600)]

UV = (sys.executable, "-m", "uv", "--quiet", "pip")


def test_the_build_directory_of_an_earlier_release_stays_out_of_the_wheel():
    source = installed.copy_sources()
    (source / "build/lib/actors").mkdir(parents=True)
    (source / "build/lib/actors/__init__.py").touch()
    with zipfile.ZipFile(installed.build_wheel(source)) as wheel:
        assert "actors/__init__.py" not in wheel.namelist()


@pytest.mark.parametrize("version", ["3.14", "3.15"])
@pytest.mark.parametrize("system", ["manylinux_2_28", "apple-darwin"])
@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_the_tested_versions_need_no_compiler(monkeypatch, machine, system, version):
    """The oldest systems are those that installation.md names."""
    monkeypatch.setenv("MACOSX_DEPLOYMENT_TARGET", "15.0")
    system = system.replace("2_28", "2_39") if version == "3.15" else system
    target = [f"--python-platform={machine}-{system}", f"--python-version={version}"]
    requirements = "\n".join(map(str, declared(["kubectl", "otel", "secretbox"])))
    command = [*UV, "compile", "--only-binary=:all:", f"--constraints={FILE}", *target, "-"]
    result = subprocess.run(command, input=requirements, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
