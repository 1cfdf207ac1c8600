"""Machines that share nothing but the kernel and the installed programs.

Each host has its own network, mount, PID, cgroup, UTS and IPC namespaces. All hosts use the same path for their data
directories, as real machines do, and none of them can see the files or processes of another one. The working directory
is shared, and stands for the files that an administrator copies between machines.
"""

import concurrent.futures
import itertools
import os
import re
import shlex
import shutil
import subprocess
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import psutil

from tests.containers.faults.machines import Machines
from tests.releases import Installation
from tests.support.polling import eventually

LIMIT_S = 240.0  # for one command; `kubus up` gives up after 120 s and reports why
PROMPT = re.compile(r"^(\w+)\$ (.+)$", re.M)
INFO = re.compile(r'"info"|level=info')

# Runs as the first process of a host. The mounts of other tests' clusters must not stay busy in this namespace.
BOOT = r"""
set -eu
name=$1 disk=$2 mount_point=$3
findmnt -rno TARGET | grep -E '/netns/|/kubus-' | grep -vxF "${disk%/*}" | sort -r | xargs -r -n1 umount -lq || true
hierarchies=$(findmnt -rno TARGET,FSTYPE,FS-OPTIONS -t cgroup,cgroup2)
umount -R /sys/fs/cgroup
mount -t tmpfs tmpfs /sys/fs/cgroup
while read -r target type options; do
    mkdir -p "$target"
    mount -t "$type" -o "$options" "$type" "$target"
done <<<"$hierarchies"
mount -t tmpfs tmpfs /run
mkdir -p /var/lib/cni "$disk/cni" "$disk/log"
mount --bind "$disk/cni" /var/lib/cni
mount --bind "$disk/log" /var/log
[ ! -f /etc/machine-id ] || mount --bind "$disk/machine-id" /etc/machine-id
mount --bind "$disk" "$mount_point"
mount --make-rshared /
echo "$name" >/proc/sys/kernel/hostname
echo booted
exec env --ignore-signal=CHLD sleep infinity
"""


def _hierarchies() -> list[Path]:
    return [Path(each.mountpoint) for each in psutil.disk_partitions(all=True) if each.fstype in ("cgroup", "cgroup2")]


def _create_cgroup(path: Path) -> None:
    path.mkdir()
    for name in ("cpuset.cpus", "cpuset.mems"):  # in version 1, no process can enter before they are set
        if (path / name).exists() and (path / "tasks").exists():
            (path / name).write_text((path.parent / name).read_text())


def _in_cgroups(paths: Iterable[Path], command: Sequence[str]) -> list[str]:
    script = "".join(f"echo 0 >{shlex.quote(str(path))}/cgroup.procs && " for path in paths)
    return ["sh", "-c", f'{script}exec "$@"', "sh", *command]


class Host:
    """One machine. `installation` is the release of Kubus that its commands run."""

    def __init__(self, name: str, machines: Machines, installation: Installation) -> None:
        self.name, self.installation = name, installation
        self.address, self.namespace = machines[name].address, machines[name].namespace
        self.directory, self.network = machines.home, machines
        self.disk = machines.home / "disks" / name  # as the test sees it
        self.mount_point = machines.home / "disk"  # as the host sees it
        self.data_dir = self.mount_point / "kubus"
        self._cgroups = [root / f"host-{self.namespace}" for root in _hierarchies()]
        self._power: subprocess.Popen[str] | None = None

    @property
    def is_on(self) -> bool:
        return self._power is not None

    def boot(self) -> None:
        if not self.disk.exists():
            self.disk.mkdir(parents=True)
            (self.disk / "machine-id").write_text(f"{uuid.uuid4().hex}\n")
        self.mount_point.mkdir(exist_ok=True)
        for path in self._cgroups:
            _create_cgroup(path)
            _create_cgroup(path / "init")
        unshare = ["unshare", "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--kill-child", "--mount-proc"]
        boot = ["bash", "-c", BOOT, "boot", self.name, str(self.disk), str(self.mount_point)]
        command = _in_cgroups(self._cgroups, ["nsenter", f"--net=/var/run/netns/{self.namespace}", *unshare, *boot])
        self._power = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert self._power.stdout is not None
        messages = list(itertools.takewhile(lambda line: line != "booted\n", self._power.stdout))
        assert self._power.poll() is None, messages
        (self._init,) = psutil.Process(self._power.pid).children()
        for path in self._cgroups:  # version 2 allows no process in a cgroup that delegates controllers
            for pid in (self._power.pid, self._init.pid):
                (path / "init" / "cgroup.procs").write_text(str(pid))

    def cut_power(self) -> None:
        """Kill every process of the host at once."""
        self._init.kill()

    def power_off(self) -> None:
        """Kill every process of the host, and wait until none is left. The disk remains."""
        if self._power is None:
            return
        if self._power.poll() is None:
            with suppress(psutil.NoSuchProcess):  # the power was already cut
                self.cut_power()
        for path in self._cgroups:  # a frozen process of version 1 does not die
            for state in path.rglob("freezer.state"):
                state.write_text("THAWED")
        self._power.communicate(timeout=LIMIT_S)
        self._power = None
        for path in self._cgroups:
            for directory, _, _ in os.walk(path, topdown=False):
                eventually(lambda directory=directory: os.rmdir(directory) is None, f"{directory} is empty")

    def replace(self) -> None:
        """Put a new machine with the same name and address in the place of this one."""
        self.power_off()
        shutil.rmtree(self.disk)
        enter = ["nsenter", f"--net=/var/run/netns/{self.namespace}"]
        reset = "nft flush ruleset; ip -o link | grep -oE ' k(br|vx)-[0-9a-f]+:' | tr -d : | xargs -rn1 ip link del"
        subprocess.run([*enter, "sh", "-ec", reset], check=True, timeout=LIMIT_S)
        self.boot()

    def run(self, line: str, *, stdin: str = "", status: int | None = 0) -> str:
        """Run a line of the shell and return its output. Fail unless it exits with `status` (None: any)."""
        enter = ["nsenter", f"--target={self._init.pid}", "--all", "bash", "-c", f"cd {self.directory} && {line}"]
        own = {"KUBUS_DATA_DIR": str(self.data_dir), "KUBECONFIG": "admin.conf", "NO_COLOR": "1"}
        done = subprocess.run(
            _in_cgroups([path / "init" for path in self._cgroups], enter),
            input=stdin,
            env=self.installation.environment() | own,
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
        )
        assert status in (None, done.returncode), (
            f"{self.name}$ {line}\nexit {done.returncode}\n{done.stdout}{done.stderr}"
        )
        return done.stdout if status == 0 else done.stdout + done.stderr

    def warnings(self) -> str:
        """Return the last lines above the level `info` of each actor's log."""
        lines = []
        for log in sorted((self.disk / self.data_dir.name).glob("logs/*.log")):
            loud = [line for line in log.read_text(errors="replace").splitlines() if not INFO.search(line)]
            lines += [f"{log.name}: {line[:600]}" for line in loud[-4:]]
        return "\n".join(lines)


class Hosts(dict[str, Host]):
    """Hosts on one link, by name."""

    def type(self, example: str) -> list[str]:
        """Run the lines `HOST$ COMMAND` of a page's example, and return their outputs."""
        return [self[name].run(line) for name, line in PROMPT.findall(example)]

    def on_each(self, names: Iterable[str], action: Callable[[Host], object]) -> None:
        """Do something on several hosts concurrently."""
        with concurrent.futures.ThreadPoolExecutor(len(self)) as pool:
            list(pool.map(action, [self[name] for name in names]))


@contextmanager
def _empty_file_system(directory: Path) -> Iterator[None]:
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory], check=True, timeout=LIMIT_S)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True, timeout=LIMIT_S)


@contextmanager
def booted(names: Sequence[str], installation: Installation) -> Iterator[Hosts]:
    """Provide hosts with the addresses 10.77.0.1, 10.77.0.2 and so on. A failure prints their actors' warnings."""
    machines = Machines("", names)
    hosts = Hosts({name: Host(name, machines, installation) for name in names})
    mounts = ExitStack()
    try:
        if not installation.is_current:  # earlier releases evict all Pods if 85 % of this machine's disk is in use
            mounts.enter_context(_empty_file_system(machines.home / "disks"))
        for host in hosts.values():
            host.boot()
        yield hosts
    except BaseException:
        for host in hosts.values():
            print(host.warnings())
        raise
    finally:
        hosts.on_each(hosts, Host.power_off)
        mounts.close()
        machines.forget()
