"""Restores a snapshot to a new or a stopped cluster in containers. Each container restores its own, as a machine does.

The containers are replaced, and no Docker volume is removed. The record is marked until all machines have finished.
"""

import os
import tempfile
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.machine import config_files
from kubus.cluster.provider import contents, layout, lifecycle, resources
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.lifecycle import LockedCluster, Reporter
from kubus.cluster.provider.record import Machine, Record
from kubus.cluster.provider.session import Session, forwarding_signals
from kubus.cluster.provider.snapshots import Unpacked
from kubus.cluster.up.exposure import without_closed_ports
from kubus.path_checks import path_exists
from kubus.runtime import release


def restore(snapshot: Unpacked, data_dir: Path, report: Reporter, *, has_images: bool) -> list[contents.Volumes]:
    """Leave a stopped cluster in `data_dir`, and return the volumes of each machine if it existed before.

    Raises ProviderError, LockError, DataDirError and OSError.
    """
    saved = snapshot.record
    config = saved.requested
    if saved.data_dir != str(data_dir):
        config = config_files.relocate(config, Path(saved.data_dir), data_dir)
    lifecycle.create(data_dir, config, None, report, is_being_restored=True)
    with lifecycle.locked(data_dir, report) as cluster:
        recorded, has_run = cluster.record, path_exists(data_dir / "pki")
        _check_is_stopped(recorded)
        config = without_closed_ports(config, recorded.requested)
        cluster.begin_restore()
        if not _keep_network(cluster, saved, config):
            cluster.remove_network()
            recorded.requested = config
            _plan_like(cluster, saved)
        recorded.history, recorded.last_number = saved.history, max(recorded.last_number, saved.last_number)
        cluster.save()
        existing = cluster.prepare_containers()
        for machine in recorded.machines:
            with Session(cluster.start_container(machine, existing)) as session:
                _restore_machine(session, recorded, machine, snapshot, has_images=has_images)
        volumes = cluster.volumes() if has_run else []
        cluster.stop(resources.STOP_TIMEOUT_S)
        if release.is_older(saved.release) and not release.is_older(saved.release, release.OLDEST_READER):
            cluster.remove_containers()  # so that the snapshot's release can start the cluster, as this one can
            recorded.image, recorded.release = saved.image, saved.release
        recorded.is_being_restored = False
        cluster.mark_joined(recorded.machines)
        release.record_release(data_dir)
    return volumes


def _check_is_stopped(recorded: Record) -> None:
    if not recorded.is_being_restored and resources.running_containers(recorded):
        raise ProviderError("the cluster is running; stop it first with `kubus down`")


def _keep_network(cluster: LockedCluster, saved: Record, config: ClusterConfig) -> bool:
    """Give the cluster the saved machines with their present ports. Return False if the snapshot needs others."""
    recorded = cluster.record
    ports = {machine.name: machine.ports for machine in recorded.machines}
    has_ports = all(machine.name in ports for machine in saved.machines if machine.ports)
    if not has_ports or (recorded.requested, recorded.subnet) != (config, saved.subnet):
        return False
    recorded.machines = [
        msgspec.structs.replace(_before_restore(machine), ports=ports.get(machine.name, []))
        for machine in saved.machines
    ]
    cluster.provide_network()
    return True


def _before_restore(machine: Machine) -> Machine:
    return msgspec.structs.replace(machine, has_joined=False, has_files_in_volume=True, is_outdated=False)


def _plan_like(cluster: LockedCluster, saved: Record) -> None:
    """Give the cluster the saved machines, with free ports of the host, and their old addresses if possible."""
    recorded, last_number = cluster.record, cluster.record.last_number
    cluster.plan(preferred_subnet=saved.subnet)
    planned = {(machine.name, machine.number): machine for machine in recorded.machines}
    has_joins = any(machine.has_rejoined or machine.name not in saved.initial_nodes for machine in saved.machines)
    has_changed = has_joins or planned.keys() != {(machine.name, machine.number) for machine in saved.machines}
    if recorded.subnet != saved.subnet and has_changed:
        raise ProviderError(
            f"another Docker network has the subnet {saved.subnet}, which this cluster needs, because nodes were added "
            "to it or removed from it; remove that network, and repeat the restore"
        )
    changed_ports = {
        machine.name: machine.ports
        for machine in recorded.machines
        for node in machine.nodes
        if recorded.requested.nodes[node].port_mappings != saved.requested.nodes[node].port_mappings
    }
    recorded.machines = [
        planned[machine.name, machine.number]
        if (machine.name, machine.number) in planned and not machine.has_rejoined
        else msgspec.structs.replace(_before_restore(machine), ports=changed_ports.get(machine.name, machine.ports))
        for machine in saved.machines
    ]
    recorded.last_number = last_number


def _restore_machine(
    session: Session, recorded: Record, machine: Machine, snapshot: Unpacked, *, has_images: bool
) -> None:
    words = ["snapshot", "restore", session.share(str(snapshot.files[machine.name]))]
    if machine.has_role("state"):
        words.append(f"--state-from={session.share(str(snapshot.files[recorded.machines[0].name]))}")
    if not has_images:
        words.append("--no-images")
    with tempfile.NamedTemporaryFile(prefix="kubus-", suffix=".json", buffering=0) as config:
        if recorded.subnet != snapshot.record.subnet:
            config.write(msgspec.json.encode(layout.config_for_containers(recorded)))
            words += [f"--config={session.share(config.name)}", *(f"--only={node}" for node in machine.nodes)]
        with open(os.devnull, "wb") as summary, forwarding_signals([session]):  # the caller prints one for all machines
            session.start(words, {}, output=summary)
            if status := session.finish():
                raise ProviderError(f"{machine.name} was not restored", status)
