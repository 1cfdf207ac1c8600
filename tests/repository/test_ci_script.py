"""`.ci/run` also runs on contributors' machines, from which it must remove nothing."""

import re
import shutil
import subprocess

import pytest

from tests.support.pages import ROOT

DOCKERS_PROGRAMS = {"containerd", "rootlesskit", "runc"}  # Docker's packages conflict with Debian's of these names


@pytest.mark.processes
@pytest.mark.parametrize("present", [set(), DOCKERS_PROGRAMS], ids=["fresh machine", "Docker CE"])
def test_apt_may_remove_nothing_and_is_not_asked_for_dockers_programs(tmp_path, present):
    for name in present:
        (tmp_path / name).symlink_to(shutil.which("true"))
    lines = re.findall(r"^ *(?:apt_install|apt-get install).*", (ROOT / ".ci/run").read_text(), re.M)
    script = "\n".join(['apt-get() { echo "$@" >&2; }', *lines])
    done = subprocess.run([shutil.which("bash"), "-ec", script], env={"PATH": str(tmp_path)}, capture_output=True)
    calls = [line.split() for line in done.stderr.decode().splitlines()]
    assert done.returncode == 0 and calls and all("--no-remove" in words for words in calls), calls
    assert {word for words in calls for word in words} & DOCKERS_PROGRAMS == DOCKERS_PROGRAMS - present
