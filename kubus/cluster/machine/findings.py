"""Finds the problems of a running machine that its supervisor's health checks do not show.

`kubus status` calls this for its own machine. For a client elsewhere, the supervisor runs the module as a program.
"""

import asyncio
import datetime
import functools
import pwd
import sys
import time
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.supervisor_messages import Findings
from kubus.bus.address import Directory, ipc_endpoint
from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.bus.record import encode
from kubus.cluster.backup import schedule_status
from kubus.cluster.client.actor_problems import fetch_problems, recent_warnings
from kubus.cluster.keys import expiry, token_keys
from kubus.runtime.messages import InspectRequest
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME, Status, StatusRequest
from kubus.runtime.supervisor.rundir import find_run_dir

SENDER_NAME = "cli@status"
PROXY_TIMEOUT_S = 2.0  # short, so that a paused proxy does not delay `kubus status` for long


async def check_machine(client: Client, data_dir: Path, status: Status) -> Findings:
    """Return all findings except the `key_warnings`."""
    run_dir, now_s = find_run_dir(data_dir), time.time()
    network, problems = await asyncio.gather(
        fetch_network_status(client, run_dir, status),
        asyncio.gather(*(fetch_problems(client, Directory(run_dir, []), actor) for actor in status.actors)),
    )
    snapshots = schedule_status.read_schedule_status(data_dir)
    return Findings(
        problems={actor.name: lines for actor, lines in zip(status.actors, problems, strict=True)},
        recent_warnings={actor.name: recent_warnings(data_dir, actor, now_s) for actor in status.actors},
        users={actor.name: _user_name(actor.user) for actor in status.actors if actor.user is not None},
        localhost_ports=network["localhost_ports"],
        firewall_problems=network["firewall_problems"],
        access_problems=network["access_problems"],
        runtime_problems=await _find_runtime_problems(data_dir, status),
        snapshot_problem=schedule_status.schedule_warning(snapshots, lock_holder_pid(data_dir), now_s),
    )


def key_warnings(data_dir: Path) -> list[str]:
    """Warn about expiring certificates and an old token key."""
    now = datetime.datetime.now(datetime.UTC)
    warnings = [f"{warning}; see `kubus certs check-expiration`" for warning in expiry.expiry_warnings(data_dir, now)]
    if warning := token_keys.overdue_rotation_warning(data_dir / "pki", now):
        warnings.append(f"{warning}; run `kubus certs rotate-token-key`")
    return warnings


async def fetch_network_status(client: Client, run_dir: Path, status: Status) -> dict[str, list[Any]]:
    """Return the localhost ports and the network problems that the proxies on this machine report."""
    merged: dict[str, list[Any]] = {"localhost_ports": [], "firewall_problems": [], "access_problems": []}
    for actor in status.actors:
        if actor.role == "proxy" and actor.health == "serving":
            endpoint = ipc_endpoint(run_dir, actor.name, "control")
            try:
                response = await client.request(endpoint, InspectRequest(), timeout_s=PROXY_TIMEOUT_S)
            except BusError as error:
                merged["access_problems"].append(f"{actor.name} did not report its status: {error.message}")
                continue
            for key, items in merged.items():
                items += [item for item in response.state.get(key, ()) if key == "localhost_ports" or item not in items]
    return merged


async def _find_runtime_problems(data_dir: Path, status: Status) -> list[str]:
    kubelets = {actor.node for actor in status.actors if actor.role == "kubelet"}
    real = {path.parent.name for runtime in ("containerd", "docker") for path in data_dir.glob(f"nodes/*/{runtime}")}
    if sys.platform != "linux" or not kubelets & real:
        return []
    from kubus.cluster.machine.runtime_health import find_runtime_problems

    return await find_runtime_problems(data_dir, kubelets & real)


@functools.cache  # actors share a user, and a lookup that fails asks every source of users
def _user_name(user: int) -> str:
    try:
        return pwd.getpwuid(user).pw_name
    except KeyError:
        return str(user)


def main(data_dir: Path) -> None:
    supervisor = ipc_endpoint(find_run_dir(data_dir), SUPERVISOR_NAME, "control")
    with BlockingClient(SENDER_NAME) as client:
        status: Any = client.request(supervisor, StatusRequest(memory=False, leaders=False))
        findings = client.run(lambda bus: check_machine(bus, data_dir, status))
    findings = msgspec.structs.replace(findings, warnings=key_warnings(data_dir))
    sys.stdout.buffer.write(encode(findings))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
