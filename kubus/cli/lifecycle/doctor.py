"""`kubus doctor`: check this machine's prerequisites and suggest fixes."""

import datetime
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.parameter_types import PathType
from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    echo_data,
    exit_on_error,
    fail,
    require_running_cluster,
    with_selected_cluster,
)
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig
    from kubus.cluster.machine.doctor import Check
    from kubus.runtime.config import LoadedConfig

COLOR_BY_VERDICT = {"ok": "green", "degraded": "yellow", "missing": "red"}


@click.command("doctor")
@click.option(
    "--config",
    type=PathType(),
    help="Check the ports, `resolvConf` and Docker daemon of this cluster config.",
)
@data_dir_option
@click.option(
    "-o", "--output", type=click.Choice(["table", "json"]), default="table", show_default=True, help="Output format."
)
def command(config: Path | None, data_dir: Path, output: str) -> None:
    """Check whether this machine can run containers.

    Lists each missing or degraded prerequisite, with the cause and a fix. If the data directory holds a cluster, the
    command also checks that cluster's keys and certificates. If the cluster uses a Docker daemon, the daemon is checked
    too. While that cluster runs, the firewall is also checked.

    If the cluster is running, each of its local nodes starts a Pod sandbox with a network, as a test. Otherwise, a
    temporary cluster starts the sandbox. This test is skipped if a sandbox has started before with the same kernel and
    programs.

    On macOS, or if you set KUBUS_PROVIDER=docker, a new cluster runs in Docker. The command then checks the Docker
    daemon instead of this machine.

    The exit status is 1 if this machine cannot run real nodes. Simulated nodes run on any machine.
    """
    from kubus.cluster.keys import key_checks
    from kubus.cluster.machine import confinement, doctor, machine_facts
    from kubus.cluster.up.kubernetes_version import version_of, with_version
    from kubus.cluster.up.plan import listen_addresses, load_for_data_dir
    from kubus.cluster.up.records import recorded_config_if_readable, requested_config_if_readable
    from kubus.runtime.config import ConfigError
    from kubus.runtime.supervisor.datadir import lock_holder_pid

    try:
        loaded = load_for_data_dir(config, data_dir)
        existing = requested_config_if_readable(data_dir)
        version = version_of(with_version(loaded.value, existing=version_of(existing) if existing else ""))
    except ConfigError as error:
        fail(str(error), exits.BAD_CONFIG)
    cluster = loaded.value
    confinement.undo_ip_netns_mounts(data_dir)
    is_up = lock_holder_pid(data_dir.absolute()) != 0  # if so, the cluster itself is using the ports
    recorded = None if config else existing
    ports = [] if is_up else listen_addresses(recorded or _with_free_ports(loaded, data_dir.absolute()))
    wishes = (node.kubelet.resolv_conf for node in cluster.nodes.values())
    resolver = next((wish for wish in wishes if wish is not None), None)
    dual_stack = len(cluster.network.pod_cidrs) > 1
    with progress.waiting("Examining this machine"):
        facts = machine_facts.gather_facts(data_dir, ports, resolver, dual_stack=dual_stack)
    if existing is None and _prefers_containers():
        _report(doctor.check_docker_provider(facts, version), output)
        return
    checks = doctor.evaluate_machine(facts, version)
    if (wanted := cluster if config else recorded) is not None:
        checks += _docker_checks(wanted, data_dir)
    if doctor.can_run_containers(checks):
        from kubus.cli.lifecycle.doctor_sandbox import check_machine, check_running_cluster

        with progress.waiting("Starting a Pod sandbox"):
            checks += (
                check_running_cluster(data_dir.absolute()) if is_up else check_machine(wanted or cluster, data_dir)
            )
    checks += key_checks.run_credential_checks(data_dir.absolute(), datetime.datetime.now(datetime.UTC))
    if is_up:
        checks += [doctor.Check("firewall", doctor.Verdict.DEGRADED, each) for each in _firewall_problems(data_dir)]
    if running := recorded_config_if_readable(data_dir):
        checks += doctor.check_simulation(running)
    _report(checks, output)


def _prefers_containers() -> bool:
    from kubus.cluster.machine import node_choice

    with exit_on_error(node_choice.NodesUnavailableError):
        return node_choice.preferred_provider() == "docker"


def _report(checks: list[Check], output: str) -> None:
    from kubus.cluster.machine import doctor

    if output == "json":
        echo_data(json.dumps(with_selected_cluster([check.to_json() for check in checks]), indent=2))
    else:
        _print_check_results(doctor.table_rows(checks))
    if not doctor.can_run_containers(checks):
        raise SystemExit(exits.FAILURE)


def _with_free_ports(loaded: LoadedConfig[ClusterConfig], data_dir: Path) -> ClusterConfig:
    """Return the config with the ports that `kubus up` would choose."""
    from kubus.cluster.up.free_settings import PortAndCidrReservations, with_free_ports_and_cidrs

    with PortAndCidrReservations() as reservations:
        return with_free_ports_and_cidrs(loaded.value, list(loaded.lines), data_dir, reservations, lambda note: None)


def _docker_checks(cluster: ClusterConfig, data_dir: Path) -> list[Check]:
    """Check the daemon of this machine's Docker node. Without such a node, no daemon is contacted."""
    from kubus.api.machine.own_address import has_address
    from kubus.cluster.compose import uses_docker
    from kubus.cluster.machine.doctor import Check, Verdict

    checks: list[Check] = []
    for name, node in cluster.nodes.items():
        if sys.platform == "linux" and uses_docker(node) and (not node.address or has_address(node.address)):
            from kubus.actors.kubelet.docker.daemon import diagnose_daemon

            found = diagnose_daemon(data_dir, name, node.docker_socket or "")
            verdict = Verdict.MISSING if found.advice else Verdict.OK
            checks.append(Check("Docker", verdict, found.description, found.advice))
    return checks


def _firewall_problems(data_dir: Path) -> list[str]:
    """Return the firewall rules that block the Pods of a running cluster, as its proxies report them."""
    from kubus.bus.errors import BusError
    from kubus.cli.running_cluster import fetch_status, open_bus_client
    from kubus.cluster.machine.findings import fetch_network_status

    run_dir, _ = require_running_cluster(data_dir.absolute())
    with open_bus_client() as blocking:
        try:
            status = fetch_status(blocking, run_dir, memory=False)
        except BusError as error:
            return [f"could not check the firewall, because the cluster did not respond: {error.message}"]
        return blocking.run(lambda client: fetch_network_status(client, run_dir, status))["firewall_problems"]


def _print_check_results(rows: list[tuple[str, str, str, str]]) -> None:
    width = max(len(name) for name, *_ in rows)
    for name, verdict, reason, cure in rows:
        shown = click.style(verdict.ljust(8), fg=COLOR_BY_VERDICT.get(verdict))
        echo(f"{name.ljust(width)}  {shown}  {reason}" + (f": {cure}" if cure else ""))
