"""Creates a fixture for test_earlier_data.py: the disks of machines whose control-plane nodes have changed.

The worker w1 has joined when m1 was the only control-plane node. Then m2 and m3 were added, and m1 was removed.

Usage, as root: python -m tests.compatibility.earlier_members VERSION
"""

import subprocess
import sys
from pathlib import Path

from tests import releases
from tests.containers.faults.changing_masters import ChangingCluster
from tests.support import installed
from tests.support.hosts import booted

MACHINES = ("m1", "m2", "m3", "w1")
REMAINING = MACHINES[1:]
# As in the script `create`, whatever a machine creates again is left out. The copy of the roster is in `cache`.
OMITTED = ("logs", "run", "cache/[!r]*", "nodes/*/cni", "nodes/*/logs/*", "nodes/*/containerd/root")


def archive_of(commit: str) -> Path:
    return Path(__file__).with_name("earlier") / f"{commit}-members.tar.xz"


def create(version: str) -> None:
    with booted(MACHINES, releases.earlier(version, installed.temporary_directory())) as hosts:
        assert hosts["m1"].run("kubus version").startswith(f"kubus {version}\n")
        cluster = ChangingCluster(hosts)
        cluster.run("kubectl create secret generic password --from-literal='password=correct horse'")
        cluster.add("m2", "m3")
        cluster.remove("m1")
        cluster.wait_until_whole()
        hosts.on_each(REMAINING, lambda host: host.run("kubus down"))
        tar = ["tar", "-cJf", archive_of(releases.COMMITS[version]), "--sparse", "--numeric-owner"]
        tar += [f"--exclude=??/kubus/{pattern}" for pattern in OMITTED]
        paths = [f"{name}/{path}" for name in REMAINING for path in ("kubus", "machine-id")]
        subprocess.run([*tar, "-C", hosts["m1"].disk.parent, *paths], check=True)


if __name__ == "__main__":
    create(*sys.argv[1:])
