"""The parts of `kubus kind` that differ for a cluster whose nodes are containers."""

import sys
from collections.abc import Sequence
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig, RegistryConfig
from kubus.cli.provider import lifecycle
from kubus.cluster.keys import kubeconfig
from kubus.cluster.keys.pki_files import PkiPaths
from kubus.cluster.provider import layout, record, resources
from kubus.cluster.provider.session import Session, forwarding_signals
from kubus.cluster.up.kubernetes_version import with_version
from kubus.cluster.up.plan import client_port_section, with_absolute_paths
from kubus.cluster.up.report import ConsoleReport
from kubus.kind import KindError
from kubus.kind.translation import LOCAL_REGISTRY
from kubus.runtime.config import LoadedConfig


def start(loaded: LoadedConfig[ClusterConfig], data_dir: Path, report: ConsoleReport, begun_s: float) -> None:
    config = with_version(with_absolute_paths(loaded.value))
    # As in kind, a script configures the local registry, by writing its hosts.toml into each node.
    default = (LOCAL_REGISTRY, RegistryConfig())
    registries = dict(item for item in (config.registries or {}).items() if item != default)
    config = msgspec.structs.replace(config, registries=registries)
    lifecycle.up(data_dir, config, report, begun_s, is_port_fixed=(client_port_section(config), "port") in loaded.lines)


def render_internal_kubeconfig(data_dir: Path) -> str:
    """Return a kubeconfig for clients on the Docker network `kind`."""
    with lifecycle.exit_on_provider_error():
        recorded = record.load(data_dir)
    machine = recorded.machine_of(layout.client_actor(recorded.requested)[1])
    server, context = f"https://{machine.name}:{layout.API_PORT}", kubeconfig.context_name(data_dir, recorded.requested)
    return kubeconfig.build_kubeconfig(PkiPaths(data_dir / "pki"), server, context, login=context)


def import_archives(data_dir: Path, nodes: Sequence[str], archives: Sequence[Path]) -> None:
    with lifecycle.exit_on_provider_error():
        recorded = record.load(data_dir)
        running = resources.running_containers(recorded)
        for node in nodes:
            for archive in archives:
                with Session(resources.require_running(running, recorded.machine_of(node))) as session:
                    session.start(
                        ["image", "import", session.share(str(archive.absolute()))], {}, output=sys.__stderr__
                    )
                    with forwarding_signals([session]):
                        if session.finish():
                            raise KindError(f"failed to load image: {archive} was not imported into {node}")
