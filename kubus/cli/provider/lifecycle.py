"""`kubus up` and `kubus down` for a cluster whose nodes are containers."""

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from kubus import progress
from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.cli.shared_options import echo, echo_wrapped, fail
from kubus.cluster import exits, named_clusters
from kubus.cluster.keys import kubeconfig
from kubus.cluster.locking.machine_lock import LockError
from kubus.cluster.provider import docker, image_cache, layout, lifecycle, record, resources
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Machine
from kubus.cluster.up.report import ConsoleReport
from kubus.runtime.supervisor.datadir import DataDirError


@contextlib.contextmanager
def exit_on_provider_error() -> Iterator[None]:
    try:
        yield
    except ProviderError as error:
        fail(str(error), error.status)
    except (LockError, DataDirError) as error:
        fail(str(error))


def print_note(message: str) -> None:
    echo(message, err=True)


def up(
    data_dir: Path,
    config: ClusterConfig | None,
    report: ConsoleReport,
    begun_s: float,
    *,
    image: str | None = None,
    is_port_fixed: bool = False,
) -> None:
    """Create, start or reconfigure a cluster, or exit. Without `config`, the cluster must exist."""
    with exit_on_provider_error():
        lifecycle.create(data_dir, config or record.load(data_dir).requested, image, report.note)
        with lifecycle.locked(data_dir, report.note) as cluster:
            cluster.up(config, image, report.progress, is_port_fixed=is_port_fixed)
            if warning := cluster.record.describe_release_mismatch():
                report.note(warning)
    for machine in cluster.record.machines:
        for line in describe_ports(machine):
            report.progress(line)
    clients = layout.config_for_clients(cluster.record)
    count = len(nodes_of_role(clients, "kubelet"))
    report.ready(
        {
            "seconds": f"{time.monotonic() - begun_s:.2f}",
            "server": kubeconfig.server_url(data_dir, clients),
            "nodes": f"{count} node{'' if count == 1 else 's'}",
            "kubeconfig": str(kubeconfig.path(data_dir)),
        }
    )


def describe_ports(machine: Machine) -> list[str]:
    purposes = {layout.API_PORT: " (Kubernetes API)"} | dict.fromkeys(layout.INGRESS_PORTS, " (Ingress)")
    return [
        f"{at.address}:{at.host_port} leads to {at.protocol} port {at.node_port} of {machine.name}"
        f"{purposes.get(at.node_port, '')}."
        for at in machine.ports
    ]


def stay_in_foreground(data_dir: Path) -> None:
    """Return when the containers have stopped. Ctrl-C and SIGTERM stop them."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with exit_on_provider_error():
        try:
            with progress.enabled(None):
                docker.run("wait", *resources.running_containers(record.load(data_dir)).values())
        except KeyboardInterrupt:
            down(data_dir, resources.STOP_TIMEOUT_S)


def down(data_dir: Path, timeout_s: float, *, must_be_running: bool = True) -> None:
    begun = time.monotonic()
    with exit_on_provider_error(), lifecycle.locked(data_dir, print_note) as cluster:
        if not cluster.stop(timeout_s) and must_be_running:
            fail(f"no Kubus cluster is running in {data_dir}", exits.NOT_RUNNING)
    echo(f"Stopped in {time.monotonic() - begun:.2f} s.")


def print_purge_plan(data_dir: Path) -> None:
    with exit_on_provider_error(), lifecycle.locked(data_dir, print_note) as cluster:
        steps = ["\n    ".join([f"remove the Docker {name}", *data]) for name, data in cluster.objects().items()]
    echo_wrapped("\n  ".join(["A purge would:", *steps, f"delete {data_dir}"]))
    echo("Nothing was changed.")


def purge(data_dir: Path, confirm: Callable[[Callable[[], bool]], None]) -> None:
    """Remove the Docker objects, and then the directory that identifies them.

    `confirm` exits to cancel. Its argument tells whether volumes hold data.
    """
    from kubus.cluster.keys.user_kubeconfig import remove_named_cluster_context
    from kubus.cluster.purge.data_files import remove_data_dir

    with exit_on_provider_error(), lifecycle.locked(data_dir, print_note) as cluster:
        objects = cluster.objects()
        for name, data in objects.items():
            if not name.startswith("network "):
                print_data_of(f"This deletes the Docker {name}", data)
        confirm(lambda: not cluster.record.is_being_purged and _has_volume_data(cluster, objects))
        if named_clusters.cluster_name(data_dir) and not cluster.record.is_being_purged:
            remove_named_cluster_context(data_dir, print_note)
        kept_cache = image_cache.describe_kept_volume(each.id for each in resources.containers(cluster.record).values())
        cluster.remove_objects()
        try:
            remove_data_dir(Path(os.path.realpath(data_dir)))
        except OSError as error:
            fail(f"could not remove {data_dir}: {error}")
    named_clusters.remove_clusters_directory_if_empty(data_dir)
    echo(f"Removed {data_dir} and all resources that the cluster created.")
    if kept_cache:
        print_note(kept_cache)


def _has_volume_data(cluster: lifecycle.LockedCluster, objects: dict[str, list[str]]) -> bool:
    """The listing in `objects` also names images and other files. What cannot be examined may be data."""
    kinds = {name.partition(" ")[0] for name, data in objects.items() if data}
    try:
        return "container" in kinds or ("volume" in kinds and any(each.has_data for each in cluster.volumes()))
    except ProviderError:
        return True


def print_data_of(subject: str, data: list[str]) -> None:
    text = "\n  ".join([f"{subject}, with this data:", *data])
    echo_wrapped(text if data else f"{subject}.", err=True)


def describe_status(data_dir: Path) -> str:
    """Return the status column of `kubus list`."""
    try:
        return "Running" if resources.running_containers(record.load(data_dir)) else "Stopped"
    except ProviderError as error:
        print_note(f"Warning: cannot read the status of {data_dir}: {error}")
        return "Unknown"
