"""Clients for the virtual machine that `.ci/machine boot` starts, and for a cluster in it.

Emulation is slow, so the tests and kubectl run outside the machine, and reach the API server through an SSH tunnel.
"""

import json
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubus.harness.launched_cluster import eventually

ADDRESS = "192.0.2.2"
IMAGE = "kubus.local/toolbox:latest"
WAIT_LIMIT_S = 900  # in the host's time, which can pass twenty times faster than the machine's
POLL_INTERVAL_S = 3  # each poll uses the machine's only CPU
# A process with PID 1 ignores SIGTERM unless it has a handler, and systemd would wait 90 s for it at shutdown.
IDLE_SCRIPT = "trap exit TERM; sleep 1000000 & wait"
KUBECONFIG = Path("/run/kubeconfig")
HOLD_FAULT_SCRIPT = """
import sys, kubus
from kubus.chaos.programs import pod_faults
with pod_faults.{function}(kubus.connect(), {arguments}):
    print("held", flush=True)
    sys.stdin.read()
"""


class CommandError(Exception):
    pass


def run(*command: str, stdin: str = "") -> str:
    """Run a command outside the machine, and return its output."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True)
    if result.returncode:
        raise CommandError(f"{shlex.join(command)} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def ssh(script: str, user: str = "root", stdin: str = "") -> str:
    """Run shell commands in a login session in the machine, and return their output."""
    return run("ssh", f"{user}@guest", f"set -e; {script}", stdin=stdin)


def wait_for(condition: Callable[[], Any], what: str) -> Any:
    return eventually(condition, what, WAIT_LIMIT_S, interval_s=POLL_INTERVAL_S, retry_on=(CommandError, LookupError))


def reboot() -> None:
    """Reboot the machine, and wait until systemd has started all services."""
    read_boot_id = "cat /proc/sys/kernel/random/boot_id"
    boot_id = ssh(read_boot_id)
    ssh("systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl reboot")  # after SSH has responded
    wait_for(lambda: ssh(read_boot_id) != boot_id, "the machine has rebooted")
    ssh("systemctl is-system-running --wait")


def kubectl(*arguments: str, stdin: str = "") -> str:
    return run("kubectl", f"--kubeconfig={KUBECONFIG}", *arguments, stdin=stdin)


def get(name: str) -> dict:
    return json.loads(kubectl("get", name, "--output=json"))


def create(kind: str, name: str, spec: dict) -> None:
    manifest = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": {"test": name}}, "spec": spec}
    kubectl("create", "--validate=false", "--filename=-", stdin=json.dumps(manifest))


@dataclass(frozen=True)
class Pod:
    """A Pod with one container, which runs a shell script."""

    name: str

    @classmethod
    def create(cls, name: str, script: str = IDLE_SCRIPT, spec: dict | None = None, **fields: Any) -> Pod:
        container = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script], **fields}
        create("Pod", name, {"containers": [container], "terminationGracePeriodSeconds": 1, **(spec or {})})
        return cls(name)

    def wait_until_running(self) -> Pod:
        wait_for(lambda: self.container_status()["state"]["running"], f"{self.name} is running")
        return self

    def status(self) -> dict:
        return get(f"pod/{self.name}")["status"]

    def container_status(self) -> dict:
        return self.status()["containerStatuses"][0]

    def exec(self, script: str) -> str:
        return kubectl("exec", self.name, "--", "sh", "-ec", script)

    def container_cgroup(self) -> Path:
        container_id = self.container_status()["containerID"].partition("://")[2]
        (path,) = ssh(f"find /sys/fs/cgroup -type d -name '*{container_id}*'").splitlines()
        return Path(path)


def read_cgroup(cgroup: Path, *files: str) -> list[str]:
    return ssh(f"cd {shlex.quote(str(cgroup))}; cat {shlex.join(files)}").splitlines()


@dataclass
class Cluster:
    """A user's default cluster. Only one runs at a time."""

    user: str = "root"
    start_output: str = ""
    is_purged: bool = False

    @property
    def data_dir(self) -> str:
        return "/var/lib/kubus" if self.user == "root" else f"/home/{self.user}/.local/share/kubus"

    def kubus(self, arguments: str) -> str:
        return ssh(f"kubus {arguments}", self.user)

    def start(self, command: str, config: dict) -> None:
        ssh("cat >cluster.json", self.user, stdin=json.dumps(config))
        self.start_output = self.kubus(f"{command} --config cluster.json 2>&1")
        self.connect()

    def connect(self) -> None:
        KUBECONFIG.write_text(ssh(f"cat {self.data_dir}/kubeconfig"))
        run("ssh", "-O", "forward", "-L", "127.0.0.1:6443:127.0.0.1:6443", "root@guest")

    @contextmanager
    def fault(self, function: str, arguments: str) -> Iterator[None]:
        """Hold a fault of Pods from inside the machine, with the interpreter of its `kubus` command."""
        script = shlex.quote(HOLD_FAULT_SCRIPT.format(function=function, arguments=arguments))
        command = ["ssh", f"{self.user}@guest", f'$(sed -n "1s/^#!//p" "$(command -v kubus)") -c {script}']
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
            assert holder.stdout is not None and holder.stdout.readline() == "held\n"
            yield
        assert holder.returncode == 0

    def logs(self) -> str:
        return ssh(f"journalctl --lines=40; tail -n 20 {self.data_dir}/logs/*.log || true")

    def purge(self) -> None:
        self.kubus("down --purge --yes")
        self.is_purged = True
