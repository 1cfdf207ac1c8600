"""Opens this machine's supervisor to the commands that run on a control-plane machine."""

import asyncio
import subprocess
import sys
from collections.abc import Mapping
from contextlib import closing

from kubus.api.addresses import supervisor_address
from kubus.api.config import NodeConfig
from kubus.api.supervisor_messages import FAILED, CheckRequest, Findings
from kubus.bus import BusError, Context, Keyring, RemoteError
from kubus.bus.record import decode
from kubus.cluster.keys.bus_keys import key_directory
from kubus.runtime.problems import set_problem
from kubus.runtime.supervisor.shell import Supervisor
from kubus.runtime.system.command import python_subprocess_env

LISTEN_RETRY_S = 2.0  # at boot, the machine may get its address after the supervisor has started


def serve_checks(supervisor: Supervisor) -> None:
    """The checks run in a child process, so that their imports do not stay in the supervisor's memory."""

    def check(timeout_s: float) -> Findings:
        command = [sys.executable, "-P", "-m", "kubus.cluster.machine.findings", str(supervisor.cluster.data_dir)]
        try:
            done = subprocess.run(command, env=python_subprocess_env(), capture_output=True, timeout=timeout_s)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise RemoteError(str(error), kind=FAILED) from error
        if done.returncode:
            last_line = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            raise RemoteError(last_line or f"exit status {done.returncode}", kind=FAILED)
        findings: Findings = decode(done.stdout, Findings)
        return findings

    async def handle_check(request: CheckRequest, context: Context) -> Findings:
        return await asyncio.to_thread(check, context.time_left_s)

    supervisor.register(CheckRequest, handle_check)


async def serve_other_machines(supervisor: Supervisor, nodes: Mapping[str, NodeConfig]) -> None:
    """Listen at a port of each node until canceled. The config does not say which nodes share a supervisor."""
    addresses = filter(None, map(supervisor_address, nodes, nodes.values(), strict=False))
    async with asyncio.TaskGroup() as listeners:
        for address, actor in addresses:
            listeners.create_task(_listen(supervisor, f"tcp://{address}", actor))


async def _listen(supervisor: Supervisor, endpoint: str, actor: str) -> None:
    keyring, subject = Keyring(key_directory(supervisor.cluster.data_dir), actor), f"cannot listen at {endpoint}"
    while True:
        try:
            with closing(supervisor.listen(endpoint, keyring)):
                set_problem(subject, "")
                await asyncio.Event().wait()
        except BusError as error:
            set_problem(subject, error.message)
            await asyncio.sleep(LISTEN_RETRY_S)
