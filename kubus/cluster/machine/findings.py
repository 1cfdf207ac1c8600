"""Finds the problems of a running machine that its supervisor's health checks do not show.

`kubus status` calls this for its own machine. For a client elsewhere, the supervisor runs the module as a program.
"""

import asyncio
import datetime
import pwd
import sys
import time
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.supervisor_messages import Findings
from kubus.bus.address import Directory, ipc_endpoint
from kubus.bus.blocking import BlockingClient
from kubus.bus.errors import BusError
from kubus.bus.record import encode
from kubus.cluster.backup import schedule
from kubus.cluster.client.actor_problems import fetch_problems, recent_warnings
from kubus.runtime.messages import InspectRequest
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME, Status, StatusRequest
from kubus.runtime.supervisor.rundir import find_run_dir

SENDER_NAME = "cli@status"
PROXY_TIMEOUT_S = 2.0  # short, so that a paused proxy does not delay `kubus status` for long


def check_machine(data_dir: Path, status: Status) -> Findings:
    """Return all findings except the `key_warnings`, whose imports are slow."""
    run_dir, now_s = find_run_dir(data_dir), time.time()
    with BlockingClient(SENDER_NAME) as client:
        network = fetch_network_status(client, run_dir, status)
        problems = {actor.name: fetch_problems(client, Directory(run_dir, []), actor) for actor in status.actors}
    snapshots = schedule.read_schedule_status(data_dir)
    return Findings(
        problems=problems,
        recent_warnings={actor.name: recent_warnings(data_dir, actor, now_s) for actor in status.actors},
        users={actor.name: _user_name(actor.user) for actor in status.actors if actor.user is not None},
        localhost_ports=network["localhost_ports"],
        firewall_problems=network["firewall_problems"],
        access_problems=network["access_problems"],
        runtime_problems=_find_runtime_problems(data_dir, status),
        snapshot_problem=schedule.schedule_warning(snapshots, lock_holder_pid(data_dir), now_s),
    )


def key_warnings(data_dir: Path) -> list[str]:
    """Warn about expiring certificates and an old token key."""
    from kubus.cluster.keys import expiry, token_keys

    now = datetime.datetime.now(datetime.UTC)
    warnings = [f"{warning}; see `kubus certs check-expiration`" for warning in expiry.expiry_warnings(data_dir, now)]
    if warning := token_keys.overdue_rotation_warning(data_dir / "pki", now):
        warnings.append(f"{warning}; run `kubus certs rotate-token-key`")
    return warnings


def fetch_network_status(blocking: BlockingClient, run_dir: Path, status: Status) -> dict[str, list[Any]]:
    """Return the localhost ports and the network problems that the proxies on this machine report."""
    merged: dict[str, list[Any]] = {"localhost_ports": [], "firewall_problems": [], "access_problems": []}
    for actor in status.actors:
        if actor.role == "proxy" and actor.health == "serving":
            endpoint = ipc_endpoint(run_dir, actor.name, "control")
            try:
                response: Any = blocking.request(endpoint, InspectRequest(), timeout_s=PROXY_TIMEOUT_S)
            except BusError as error:
                merged["access_problems"].append(f"{actor.name} did not report its status: {error.message}")
                continue
            for key, items in merged.items():
                items += [item for item in response.state.get(key, ()) if key == "localhost_ports" or item not in items]
    return merged


def _find_runtime_problems(data_dir: Path, status: Status) -> list[str]:
    kubelets = {actor.node for actor in status.actors if actor.role == "kubelet"}
    real = {path.parent.name for runtime in ("containerd", "docker") for path in data_dir.glob(f"nodes/*/{runtime}")}
    if sys.platform != "linux" or not kubelets & real:
        return []
    from kubus.cluster.machine.runtime_health import find_runtime_problems

    return asyncio.run(find_runtime_problems(data_dir, kubelets & real))


def _user_name(user: int) -> str:
    try:
        return pwd.getpwuid(user).pw_name
    except KeyError:
        return str(user)


def main(data_dir: Path) -> None:
    supervisor = ipc_endpoint(find_run_dir(data_dir), SUPERVISOR_NAME, "control")
    with BlockingClient(SENDER_NAME) as client:
        status: Any = client.request(supervisor, StatusRequest(memory=False, leaders=False))
    findings = msgspec.structs.replace(check_machine(data_dir, status), warnings=key_warnings(data_dir))
    sys.stdout.buffer.write(encode(findings))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
