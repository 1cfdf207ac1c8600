"""Cleanup of the shims, bundles, OCI runtime state, leases and network namespaces that a crashed containerd left.

If containerd is killed between starting a shim and recording its task, it later removes the container without the shim,
which keeps running and holds a cgroup. The driver therefore checks for a leftover bundle after each removal. Because
the kubelet can die too, it also scans all bundles and shims when containerd is back.

containerd records a container before it creates the bundle, so a bundle that it does not know is left over. Other items
must also be older than the running containerd, because newer ones may still be in creation. containerd may delete the
same directories concurrently, which is harmless.
"""

import asyncio
import contextlib
import math
import os
import signal
import socket
from collections.abc import Collection
from pathlib import Path

import psutil

from kubus.actors.kubelet.runtime.runtime import (
    ContainerRuntimeError,
    NotInRuntimeError,
    RuntimeRejectedError,
    RuntimeUnreachableError,
)
from kubus.containerd import handlers
from kubus.containerd.call import READ_TIMEOUT_S, Call
from kubus.containerd.paths import SHIM_PROGRAM, ContainerdPaths, shim_socket
from kubus.containerd.proto import containers_pb2, tasks_pb2
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.proto import leases_pb2 as leases
from kubus.runtime.linux.sockets import listener_pid
from kubus.runtime.process.logging import get_logger
from kubus.runtime.system import command, deletion

LOG = get_logger("kubelet.containerd")

LEASE_DELETION_TIMEOUT_S = 60.0  # the last deletion waits for garbage collection


async def delete_stale_leases(call: Call, socket: Path) -> list[str]:
    """Delete the leases of previous containerd processes and return their IDs. Raises ContainerRuntimeError.

    A lease protects the parts of an unfinished container or pull from garbage collection. After a crash it would keep
    an unused snapshot for a day, and nothing resumes that work. Leases that are older than containerd's socket belong
    to a previous process.
    """
    begun_ns = _containerd_start_ns(socket)
    found = await call("Leases.List", leases.ListRequest(), LEASE_DELETION_TIMEOUT_S)
    stale = [lease.id for lease in found.leases if lease.created_at.ToNanoseconds() < begun_ns]
    for owner_id in stale:
        with contextlib.suppress(NotInRuntimeError):  # it has expired
            await call(
                "Leases.Delete", leases.DeleteRequest(id=owner_id, sync=owner_id == stale[-1]), LEASE_DELETION_TIMEOUT_S
            )
    return stale


async def delete_unused_network_namespaces(call: Call, paths: ContainerdPaths, sandbox_ids: Collection[str]) -> None:
    """Delete the network namespaces that a previous containerd process created for no sandbox.

    containerd mounts a sandbox's network namespace before it records the path in the sandbox's OCI spec. After a crash
    between these steps, nothing else would unmount the namespace. Raises ContainerRuntimeError.
    """
    begun_ns = _containerd_start_ns(paths.socket)
    unused = set()
    for path in paths.network_namespaces_dir.glob("cni-*"):
        with contextlib.suppress(FileNotFoundError):  # containerd has just deleted it
            if path.stat().st_mtime_ns < begun_ns:
                unused.add(path)
    for sandbox_id in sandbox_ids:
        if not unused:
            return
        with contextlib.suppress(NotInRuntimeError):  # the sandbox was removed meanwhile
            found = await call("Containers.Get", containers_pb2.GetContainerRequest(id=sandbox_id), READ_TIMEOUT_S)
            unused = {path for path in unused if path.name.encode() not in found.container.spec.value}
    for path in unused:
        try:
            await asyncio.to_thread(deletion.unmount, path, inside=path.parent)
            path.unlink(missing_ok=True)
        except OSError as error:
            raise RuntimeRejectedError(f"cannot delete the unused network namespace {path}: {error}") from error


async def delete_leaked_tasks(call: Call, selector: cri.ContainerFilter) -> list[str]:
    """Kill and delete the tasks of containers that CRI does not report as running, and return the containers' IDs.

    A start that timed out or lost its connection can leave such a task, and containerd then refuses forever to remove
    the container. Call this only for containers that are to be removed. Raises ContainerRuntimeError.
    """
    listed = await call("ListContainers", cri.ListContainersRequest(filter=selector), READ_TIMEOUT_S)
    deleted = []
    for container_id in [item.id for item in listed.containers if item.state != cri.CONTAINER_RUNNING]:
        with contextlib.suppress(NotInRuntimeError):  # there is no task, or its process has exited
            await call(
                "Tasks.Kill", tasks_pb2.KillRequest(container_id=container_id, signal=signal.SIGKILL), READ_TIMEOUT_S
            )
        with contextlib.suppress(NotInRuntimeError):
            await call("Tasks.Wait", tasks_pb2.WaitRequest(container_id=container_id), READ_TIMEOUT_S)
            await call("Tasks.Delete", tasks_pb2.DeleteTaskRequest(container_id=container_id), READ_TIMEOUT_S)
            deleted.append(container_id)
    return deleted


def _containerd_start_ns(socket: Path) -> int:
    """Return the time at which the running containerd process created its socket."""
    try:
        return socket.stat().st_mtime_ns
    except FileNotFoundError as error:
        raise RuntimeUnreachableError(f"containerd is not listening at {socket}") from error


TASK_BUNDLES_SUBDIR = "io.containerd.runtime.v2.task/k8s.io"  # relative to containerd's state and root directories
RUNTIME_DELETE_TIMEOUT_S = 10.0  # for the OCI runtime's `delete --force`
SWEEP_WAIT_S = 2.0  # a bundle is removed much faster unless it is stuck; its sweep then continues in the background
UNIX_SOCKET_SCHEME = "unix://"


class OrphanedShimCleaner:
    """Removes the shims, OCI bundles and runtime state that a node's crashed containerd left behind."""

    def __init__(self, call: Call, paths: ContainerdPaths):
        self._call, self._paths = call, paths
        self._bundles = paths.bundles_dir
        self._records = {name: paths.runtime_state_dir(name) / "k8s.io" for name in handlers.HANDLER_NAMES}
        self._sweeps: dict[str, asyncio.Task[None]] = {}  # at most one for each bundle

    async def close(self) -> None:
        if cancelled := [sweep for sweep in self._sweeps.values() if sweep.cancel()]:
            await asyncio.wait(cancelled)

    async def clean_up_container(self, owner_id: str) -> None:
        """Remove the shim and OCI bundle that remain of a deleted container, if any. Raises ContainerRuntimeError.

        This also sweeps the bundles that never reached the OCI runtime. An interrupted start can leave one with its
        root mounted, for a sandbox whose ID no caller has learned. Such a bundle cannot fail or block this call.
        """
        if owner_id in self._bundle_ids():
            await self._remove_if_unknown(owner_id)
        address = shim_socket(self._paths.socket, owner_id)
        _remove_dead_socket(address)  # left by a killed shim
        # containerd 2 never shuts down the shim of a Pod whose pause container has exited before the other containers.
        if address.exists() and not await self._is_known_to_containerd(owner_id):
            await self._kill_shim_and_delete_state(owner_id)
            address.unlink(missing_ok=True)
        if others := self._bundle_ids() - self._recorded_ids() - {owner_id, *self._sweeps}:
            self._sweeps |= {name: asyncio.create_task(self._sweep(name)) for name in others}
            await asyncio.wait([self._sweeps[name] for name in others], timeout=SWEEP_WAIT_S)

    async def _sweep(self, owner_id: str) -> None:
        try:
            await self._remove_if_unknown(owner_id)
        except (ContainerRuntimeError, OSError) as error:  # the next removal tries again
            LOG.warning("could not remove a leftover bundle", id=owner_id, error=str(error))
        finally:
            del self._sweeps[owner_id]

    async def _remove_if_unknown(self, owner_id: str) -> None:
        if not await self._is_known_to_containerd(owner_id):
            await self._kill_shim_and_delete_state(owner_id)

    async def kill_idle_shim(self, sandbox_id: str) -> None:
        """Kill the shim that containerd 2 has left of a stopped sandbox. Removing the sandbox deletes its files."""
        if (address := shim_socket(self._paths.socket, sandbox_id)).exists():
            for pid, _ in await asyncio.to_thread(self._find_shim_processes, sandbox_id):
                with contextlib.suppress(psutil.NoSuchProcess):
                    if not (shim := psutil.Process(pid)).children():  # otherwise `delete_leaked_tasks` needs it
                        shim.kill()
                        address.unlink(missing_ok=True)

    async def kill_lost_containers(self, sandbox_id: str) -> None:
        """Kill the containers of a stopped sandbox that have outlived its shim. Raises ContainerRuntimeError.

        After the death of a shim, containerd can delete a container's bundle and report its exit without killing it.
        Only the OCI runtime then knows the container, which would run beside its replacement.
        """
        if lost := self._recorded_ids() - self._bundle_ids():
            request = cri.ListContainersRequest(filter=cri.ContainerFilter(pod_sandbox_id=sandbox_id))
            listed = await self._call("ListContainers", request, READ_TIMEOUT_S)
            for owner_id in sorted(lost & {sandbox_id, *(item.id for item in listed.containers)}):
                await self._kill_shim_and_delete_state(owner_id)

    async def clean_up_unknown_containers(self, known: Collection[str]) -> list[str]:
        """Remove the shims and files of containers unknown to containerd. Return the IDs. Raises
        ContainerRuntimeError.
        """
        try:
            found = await asyncio.to_thread(self._ids_of_bundles_and_earlier_shims)
        except OSError as error:
            raise RuntimeUnreachableError(
                f"containerd is not listening at {self._paths.socket}: {error.strerror}"
            ) from error
        stale = [each for each in sorted(found.difference(known)) if not await self._is_known_to_containerd(each)]
        for owner_id in stale:
            await self._kill_shim_and_delete_state(owner_id)
        return stale

    async def _is_known_to_containerd(self, owner_id: str) -> bool:
        try:
            await self._call("Containers.Get", containers_pb2.GetContainerRequest(id=owner_id), READ_TIMEOUT_S)
        except NotInRuntimeError:
            return False
        return True

    async def _kill_shim_and_delete_state(self, owner_id: str) -> None:
        for pid, _ in await asyncio.to_thread(self._find_shim_processes, owner_id):
            with contextlib.suppress(ProcessLookupError):  # already exited
                os.kill(pid, signal.SIGKILL)
        for program, records in self._records.items():
            if not (records / owner_id).exists():
                continue
            try:
                arguments = ("--root", str(records), "delete", "--force", owner_id)
                await command.run(program, *arguments, deadline_s=RUNTIME_DELETE_TIMEOUT_S)
            except command.CommandError as error:
                raise RuntimeRejectedError(f"cannot clean up container {owner_id}: {error}") from error
        await asyncio.to_thread(self._remove_container_files, owner_id)

    def _ids_of_bundles_and_earlier_shims(self) -> set[str]:
        begun = _process_start_ticks(listener_pid(self._paths.socket))
        earlier = {owner_id for pid, owner_id in self._find_shim_processes() if _process_start_ticks(pid) < begun}
        return earlier | self._bundle_ids()

    def _bundle_ids(self) -> set[str]:
        return set(_entry_names(self._bundles))

    def _recorded_ids(self) -> set[str]:
        """Return the IDs of the containers that an OCI runtime knows."""
        return {name for records in self._records.values() for name in _entry_names(records)}

    def _find_shim_processes(self, wanted: str = "") -> list[tuple[int, str]]:
        """Return (PID, container ID) for this containerd's shims, optionally only for one container."""
        found = []
        for pid in psutil.pids():
            with contextlib.suppress(OSError):  # the process has exited
                arguments = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").split("\0")
                options = dict(zip(arguments[1::2], arguments[2::2], strict=False))
                ours = Path(arguments[0]).name == SHIM_PROGRAM and options.get("-address") == str(self._paths.socket)
                if ours and wanted in ("", options.get("-id")):
                    found.append((pid, options.get("-id", "")))
        return found

    def _remove_container_files(self, owner_id: str) -> None:
        bundle = self._bundles / owner_id
        with contextlib.suppress(FileNotFoundError):
            _remove_dead_socket(Path((bundle / "address").read_text().removeprefix(UNIX_SOCKET_SCHEME)))
        for parent in (self._paths.root / TASK_BUNDLES_SUBDIR, self._bundles, *self._records.values()):
            with contextlib.suppress(OSError):  # the next cleanup finds what remains
                deletion.unmount_tree(parent / owner_id, inside=parent)
                deletion.remove_tree(parent / owner_id, inside=parent)


def _entry_names(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)
    except FileNotFoundError:  # the first container creates it
        return []


def _process_start_ticks(pid: int) -> float:
    """Return a process's start time in kernel ticks, which clock changes do not affect, or infinity if it exited."""
    try:
        return float(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])
    except OSError:
        return math.inf


def _remove_dead_socket(path: Path) -> None:
    """Delete a containerd shim's socket, unless the shim still listens on it for other containers of the Pod."""
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            connection.connect(str(path))
        except ConnectionRefusedError:
            path.unlink(missing_ok=True)
        except FileNotFoundError:
            return
