"""Preparation of a node's containerd, which Kubus' process supervisor runs with a dedicated config.

containerd stops with its supervisor, but containers keep running under their shims. A new containerd finds the shims
through the same `state` directory. The `root` and `state` directories and the socket path must therefore not change
while containers run.
"""

import asyncio
import contextlib
import functools
import os
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.containerd.config import MachineFeatures, render_config
from kubus.actors.kubelet.containerd.oci import crun, runsc_script, spec_edits
from kubus.api.config import ClusterConfig
from kubus.containerd import handlers, registry_logins, snapshotter
from kubus.containerd.installed_runtimes import find_installed_runtimes
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from kubus.containerd.registries import NodeRegistries
from kubus.node.errors import RuntimeUnreachableError
from kubus.node.images.cache_location import prepare_cache
from kubus.node.machine import (
    CNI_PLUGINS,
    cni_search_path,
    find_cni_dir,
    may_lower_oom_score,
    parse_version,
    uses_cgroups,
)
from kubus.path_checks import is_socket
from kubus.runtime.system.command import SYSTEM_DIRS, find_program
from kubus.runtime.system.files import Fingerprint, file_fingerprint, write_if_changed
from kubus.runtime.system.user_namespace import is_rootless

VERSION_TIMEOUT_S = 60.0  # `containerd --version` reads 50 MB, possibly from a cold, slow disk

EXTERNAL_CONNECT_TIMEOUT_S = 5.0  # connect timeout for an externally managed containerd


class RuntimeMissingError(Exception):
    """A program that a real node needs is not installed."""


def containerd_version(program: str) -> tuple[int, int]:
    """Return containerd's (major, minor) version."""
    response = subprocess.run(
        [program, "--version"], capture_output=True, text=True, timeout=VERSION_TIMEOUT_S, check=True
    )
    return parse_version(response.stdout)


@functools.cache
def _version_of_file(program: str, fingerprint: Fingerprint) -> tuple[int, int]:
    """Running containerd takes a third of a node's preparation, so the nodes of one start share the result."""
    return containerd_version(program)


def detect_machine_features(paths: ContainerdPaths, handler: str = "") -> MachineFeatures:
    """Detect containerd, the CNI plugins and the OCI runtimes. Raises RuntimeMissingError or HandlerMissingError."""
    program = find_program("containerd")
    if program is None:
        raise RuntimeMissingError("containerd is not installed")
    cni_dir = find_cni_dir()
    if cni_dir is None:
        raise RuntimeMissingError(
            f"the CNI plugins {', '.join(CNI_PLUGINS)} were not found in any of {', '.join(cni_search_path())}"
        )
    return MachineFeatures(
        containerd_version=_version_of_file(program, file_fingerprint(Path(program))),
        cni_bin_dirs=(cni_dir,),
        may_lower_oom_score=may_lower_oom_score(),
        apparmor=find_program("apparmor_parser") is not None and not is_rootless(),  # only root can load profiles
        cgroups=uses_cgroups(),
        snapshotter=snapshotter.choose_and_save_snapshotter(paths),
        handlers=replace(
            handlers.choose_handlers(
                handler, lambda: crun.probe_crun(paths), lambda: find_program(handlers.RUNC) is not None
            ),
            installed=tuple(map(runsc_script.with_network_mode, find_installed_runtimes())),
        ),
    )


def prepare_directories_and_config(
    paths: ContainerdPaths, handler: str = "", registries: NodeRegistries | None = None, *, is_private: bool = False
) -> None:
    """Create containerd's directories and write its config. Idempotent, and safe while containers run."""
    for directory in (paths.root, paths.state_dir, paths.cni_conf, paths.registry_hosts, paths.socket_dir):
        directory.mkdir(parents=True, exist_ok=True)
    for private in (paths.base_dir, paths.socket_dir):
        private.chmod(0o711)  # non-root Pods must traverse it; the subdirectories are stricter
    write_if_changed(paths.image_cache_record, b"".join(map(bytes, prepare_cache())), 0o600)
    handlers.delete_seccomp_cache(paths)
    machine = replace(detect_machine_features(paths, handler), has_private_root=is_private and paths.has_namespaces)
    handlers.save_handlers(paths.handlers_file, machine.handlers)
    machine = replace(machine, handlers=spec_edits.wrap_handlers(machine.handlers, paths, has_cgroups=machine.cgroups))
    write_if_changed(paths.config, render_config(paths, machine), 0o600)
    if registries is not None:
        registries.write_hosts_files(paths.registry_hosts)
        registry_logins.save(paths, registries.logins())
        registry_logins.save_servers(paths, registries.servers())


def containerd_process_spec(data_dir: Path, run_dir: Path, node: str, config: ClusterConfig) -> dict[str, Any]:
    """Return the command, environment, socket and setup function with which the supervisor runs a node's containerd.

    `prepare_directories_and_config` is called before the cluster starts. `run_dir` is part of the common signature for
    external programs. It is unused because running shims depend on the socket path.
    """
    del run_dir
    paths = containerd_paths(data_dir, node)
    program = find_program("containerd") or "containerd"
    handler = config.nodes[node].runtime_handler if node in config.nodes else ""
    registries = NodeRegistries(config, node, data_dir)
    return {
        "command": [program, "--config", str(paths.config)],
        "env": containerd_env() | registries.proxy_environment(),
        "socket": paths.socket,
        "prepare": functools.partial(
            prepare_directories_and_config, paths, handler, registries, is_private=bool(config.private_host_paths)
        ),
    }


def check_external_containerd(socket: Path) -> None:
    """Raise RuntimeRejectedError at cluster startup if a runtime other than containerd listens on the socket.

    A missing socket is accepted, but the node is not Ready until the socket appears.
    """
    if is_socket(socket):
        with contextlib.suppress(RuntimeUnreachableError):
            asyncio.run(_check_external_runtime_name(socket))


async def _check_external_runtime_name(socket: Path) -> None:
    # gRPC and Protobuf are rarely needed here, and would stay in the supervisor's memory.
    from kubus.actors.kubelet.containerd import external_daemon
    from kubus.containerd.rpc import Connection

    connection = Connection(socket)
    try:
        await connection.connect(EXTERNAL_CONNECT_TIMEOUT_S)
        await external_daemon.check_runtime_is_containerd(connection.call)
    finally:
        await connection.close()


def containerd_env() -> dict[str, str]:
    """Return the environment variables that containerd needs in addition to those that it inherits.

    GOGC is not set, because shims, runc and CNI plugins would inherit it. A lower value would save 2 MB in containerd
    but add 10 ms of garbage collection to every Pod start.
    """
    path = os.environ.get("PATH", "").split(os.pathsep)
    return {
        "PATH": os.pathsep.join([*path, *(directory for directory in SYSTEM_DIRS if directory not in path)]),
        "OTEL_SDK_DISABLED": "true",
    }
