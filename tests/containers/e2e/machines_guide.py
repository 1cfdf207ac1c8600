"""Runs the examples of the guide to several machines."""

import os
import re
import shlex
import shutil
import signal
import subprocess

import psutil

from tests.containers.faults.machines import UP_LIMIT_S, Machines
from tests.support import installed
from tests.support.pages import examples

COMMAND = re.compile(r"^(\w+)\$ (.+)$", re.M)
(
    FIRST_CONFIG, START, ADD_MASTERS, FAST_TAKEOVER, JOIN, LOOK, CONTROL, REMOVE, REPLACE, REPLACE_MASTER,
    REMOVE_MASTER, CONFIG, BEGIN, GROW,
) = (each.replace("10.0.0.", "10.77.0.") for each in examples("machines.md"))  # fmt: skip

# The steps that `kubus node` combines, as the manual of 1.0.0 has them.
RENEW = """
m2$ kubus member remove m1
m2$ kubus bundle create m1 --replace -o m1.bundle
m1$ kubus up --bundle m1.bundle --join --detach
"""
SHRINK = """
m1$ kubus member remove m3
m3$ kubus down --purge
m1$ kubus bundle revoke m3
"""


class Manual:
    def __init__(self, machines: Machines) -> None:
        self.machines = machines

    def do(self, example: str) -> list[str]:
        """Run the commands of an example and return their output."""
        return [self.type(machine, command) for machine, command in COMMAND.findall(example)]

    def type(self, machine: str, command: str, status: int | None = 0) -> str:
        """Run a command and return its output. If `status` is None, any exit status is accepted."""
        words = shlex.split(command)
        if words[0] == "kubus":
            words = installed.command(*words[1:])
        at = self.machines[machine]
        environment = os.environ | {"KUBUS_DATA_DIR": str(at.data_dir), "NO_COLOR": "1"}
        done = subprocess.run(
            at.inside(words),
            cwd=self.machines.home,
            env=environment,
            capture_output=True,
            text=True,
            timeout=UP_LIMIT_S,
        )
        assert status is None or done.returncode == status, (
            f"{machine}$ {command}: exit {done.returncode}\n{done.stdout}\n{done.stderr}"
        )
        return done.stdout + done.stderr

    def lose(self, machine: str) -> None:
        """Simulate the loss of a machine and its disk."""
        at = self.machines[machine]
        processes = at.processes()
        at.signal_all(signal.SIGKILL)
        psutil.wait_procs(processes, timeout=20)
        shutil.rmtree(at.data_dir)

    def masters(self) -> dict[str, int]:
        """Return the processes of the first machine's actors."""
        at = self.machines["m1"]
        return {actor: at.process_of(actor).pid for actor in at.actors}

    def refused(self, worker: str, *masters: str) -> bool:
        """Return whether all these control-plane nodes reject a worker that is still running."""
        request = 'api.request \'{"verb": "GET", "path": "/livez"}\' --timeout 0.5'
        logs = [self.type(worker, f"kubus call apiserver@{name} {request}", status=None) for name in masters]
        return all("does not trust this actor's key" in each for each in logs)
