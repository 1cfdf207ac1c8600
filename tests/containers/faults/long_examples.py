"""The programs in examples/chaos find the known flaws of Debian's databases, and pass for their safe settings.

KUBUS_TEST_SEED selects the faults. Each test prints its verdict, and leaves report.html in its temporary directory.
"""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from kubus.verdict import Outcome
from tests.support import installed
from tests.support.pages import ROOT
from tests.support.real_tier import installing, need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

# They are only unpacked, because installing them would start servers. PostgreSQL is the machine's.
PACKAGES = ("etcd-server", "etcd-client", "nats-server", "redis-server", "redis-tools", "libjemalloc2", "liblzf1")
LOST = r"\d+ of \d+ acknowledged writes (was|were) lost"
FLAWED = {
    "redis": ("redis_sentinel.py", LOST),
    "etcd-reads": ("etcd_reads.py serializable", "not linearizable"),
    "nats": ("nats_jetstream.py power-loss", LOST),
    "postgres": ("postgres_commits.py off", LOST),
}
SAFE = {
    "etcd-writes": ("etcd_writes.py", "lost"),
    "etcd-reads": ("etcd_reads.py default", "linearizable"),
    "nats": ("nats_jetstream.py kill-container", "lost"),
    "postgres": ("postgres_commits.py on", "lost"),
}


@pytest.fixture(scope="module")
def environment(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The environment in which the examples find the databases and their drivers."""
    need_real()
    root = tmp_path_factory.mktemp("databases")
    with installing():
        subprocess.run(["apt-get", "-qq", "download", *PACKAGES], cwd=root, check=True)
        for package in root.glob("*.deb"):
            installed.run("dpkg", "-x", package, root)
        requirements = ROOT / "examples" / "chaos" / "requirements.txt"
        installed.run(*installed.PIP, "install", "--quiet", "--target", root / "drivers", "-r", requirements)
    return os.environ | {
        "PATH": f"{root}/usr/bin:{root}/usr/sbin:{installed.search_path()}",
        "LD_LIBRARY_PATH": str(*root.glob("usr/lib/*-linux-gnu")),
        "PYTHONPATH": str(root / "drivers"),
    }


@pytest.fixture
def run_example(environment: dict[str, str], tmp_path: Path) -> Callable[[str, Outcome], str]:
    installed.run(*installed.command("examples", str(tmp_path)))

    def run(example: str, expected: Outcome) -> str:
        script, *arguments = example.split()
        command = [sys.executable, script, os.environ.get("KUBUS_TEST_SEED", "1"), *arguments]
        done = subprocess.run(command, cwd=tmp_path / "chaos", env=environment, stdout=subprocess.PIPE, text=True)
        print(done.stdout)
        assert done.returncode == expected.exit_status and done.stdout.startswith(f"{expected}: ")
        assert f"<strong>{expected}</strong>" in (tmp_path / "chaos" / "report.html").read_text()
        return done.stdout

    return run


@pytest.mark.parametrize(("example", "reason"), FLAWED.values(), ids=FLAWED)
def test_flawed(run_example, example, reason):
    assert re.search(reason, run_example(example, Outcome.FAILED))


@pytest.mark.parametrize(("example", "check"), SAFE.values(), ids=SAFE)
def test_safe(run_example, example, check):
    assert re.search(rf"passed \d checks \([^)]*{check}", run_example(example, Outcome.PASSED))


def test_change_of_members(run_example):
    verdict = run_example("etcd_members.py", Outcome.PASSED)
    assert re.search(
        r"linearizable.*2 faults struck meanwhile\s+Tested:\s+drop the packets.*\s+remove the isolated", verdict
    )
