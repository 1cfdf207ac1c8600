"""Starts the namespaces of a node, or updates those that are running. Call this only in a single-threaded process.

If the init process of a private node has died, so have the node's other processes, and the node starts as after a
reboot. A shared node's processes outlive their init process, and a new one adopts their namespaces.
"""

import contextlib
import functools
import os
import secrets
import signal
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig
from kubus.cluster.keys.child_process import ChildProcess, ForkedTaskError
from kubus.cluster.node_namespaces import layout
from kubus.cluster.node_namespaces.file_tree import apply_layout
from kubus.cluster.node_namespaces.init_process import InitSpec, starting_init
from kubus.cluster.node_namespaces.machine_files import find_machine_files
from kubus.cluster.node_namespaces.user_files import record_layout
from kubus.cluster.node_network.desired_state import namespace_path
from kubus.containerd.container_processes import read_proc_file
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from kubus.node.standard_paths import runtime_socket
from kubus.path_checks import path_exists
from kubus.runtime.supervisor import process
from kubus.runtime.system.files import atomic_write, make_directory
from kubus.runtime.system.node_init import InitRecord, read_record
from kubus.runtime.system.ownership import NODE_LINK

MACHINE_ID_BYTES = 16


class NodeNamespaceError(Exception):
    """The namespaces of a node could not be set up. The message is for the user."""


def create_identity(data_dir: Path, name: str) -> None:
    """Give a node its machine ID, which also records that it has namespaces. Idempotent. Raises OSError."""
    paths = containerd_paths(data_dir, name)
    if not paths.has_namespaces:
        make_directory(paths.namespaces_dir)
        atomic_write(paths.machine_id_file, f"{secrets.token_hex(MACHINE_ID_BYTES)}\n", 0o444)


def ensure_all_namespaces(config: ClusterConfig, data_dir: Path, names: Iterable[str]) -> None:
    """Call `ensure_namespaces` for several nodes concurrently, and wait for all. Raises ForkedTaskError."""
    with contextlib.ExitStack() as children:
        for name in names:
            children.callback(ChildProcess([functools.partial(ensure_namespaces, config, data_dir, name)]).wait)


def ensure_namespaces(config: ClusterConfig, data_dir: Path, name: str) -> None:
    """Start or update the namespaces of a node whose network exists. Idempotent. Raises NodeNamespaceError."""
    try:
        _ensure_namespaces(config, data_dir, name)
    except (ForkedTaskError, layout.LayoutError, OSError) as error:
        raise NodeNamespaceError(f"cannot set up the namespaces of node {name}: {error}") from error


def _ensure_namespaces(config: ClusterConfig, data_dir: Path, name: str) -> None:
    paths, is_private = containerd_paths(data_dir, name), bool(config.private_host_paths)
    steps = _prepare_layout(config, data_dir, paths)
    network = namespace_path(data_dir, name) if config.nodes[name].own_network else None
    before = read_record(paths.init_record)
    if before is not None and before.is_alive:
        _apply_and_record(paths, before, steps)
        return
    survivor = next(find_node_processes(paths, before), 0) if before is not None else 0
    _kill_unrecorded_init(paths, network)
    with starting_init(InitSpec(paths, is_private, network, survivor)) as pid:
        mounted = before.mount_points if before is not None and survivor else ()
        inode = os.stat(f"/proc/{pid}/ns/mnt").st_ino
        record = InitRecord(process.boot_id(), pid, process.start_time(pid), inode, is_private, mounted)
        _apply_and_record(paths, record, steps)


def _prepare_layout(config: ClusterConfig, data_dir: Path, paths: ContainerdPaths) -> list[layout.Step]:
    """Return a node's layout, and create the sources of its mounts."""
    node = config.nodes[paths.node]
    for source in layout.own_directories(paths).values():
        source.mkdir(parents=True, exist_ok=True)
    if not path_exists(paths.hostname_file) or not paths.hostname_file.stat().st_size:
        paths.hostname_file.write_text(f"{paths.node}\n")
    machine = find_machine_files(paths, node, data_dir)
    if not config.private_host_paths:
        return layout.shared_layout(paths, machine)
    socket = runtime_socket(node.kubelet.container_runtime_endpoint or "")
    steps = layout.private_layout(paths, machine, node.mounts or (), socket)
    own = (paths.private_root, paths.state_dir, paths.root)  # a root without a state directory would look damaged
    for source in (*own, *(Path(mount.host_path) for mount in node.mounts or ())):
        if not path_exists(source):
            source.mkdir(parents=True, exist_ok=True)
    return steps


def _apply_and_record(paths: ContainerdPaths, record: InitRecord, steps: list[layout.Step]) -> None:
    ChildProcess([functools.partial(apply_layout, record.pid, steps, record.mount_points)]).wait()
    if record.is_private:
        record_layout(paths.private_root, steps)
    points = tuple(str(step.path) for step in steps if isinstance(step, layout.Mount))
    partial = paths.init_record.with_suffix(".new")  # not synced, because no process survives a power loss
    partial.write_bytes(msgspec.json.encode(msgspec.structs.replace(record, mount_points=points)))
    partial.replace(paths.init_record)


def find_node_processes(paths: ContainerdPaths, record: InitRecord) -> Iterator[int]:
    """Yield the processes in the mount namespace that a record names. Containers have namespaces of their own."""
    if record.boot_id != process.boot_id():
        return
    for pid in _all_pids():
        with contextlib.suppress(OSError):  # the process has exited, or is not in a node
            is_in_namespace = os.stat(f"/proc/{pid}/ns/mnt").st_ino == record.mount_namespace
            if is_in_namespace and os.readlink(f"/proc/{pid}/root{NODE_LINK}") == str(paths.node_dir):
                yield pid


def _kill_unrecorded_init(paths: ContainerdPaths, network: Path | None) -> None:
    """Kill the init process of a node whose directory was deleted by hand, because no kubelet would see its Pods.

    A cluster in a container can have the same paths, but not the same network namespace.
    """
    command = os.fsencode(paths.init_program) + b"\0"
    for pid in _all_pids():
        if read_proc_file(pid, "cmdline").startswith(command):
            with contextlib.suppress(FileNotFoundError, PermissionError, ProcessLookupError):
                if os.path.samefile(f"/proc/{pid}/ns/net", network or "/proc/self/ns/net"):
                    os.kill(pid, signal.SIGKILL)


def _all_pids() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]
