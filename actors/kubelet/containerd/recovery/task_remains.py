"""Finds and removes the shims, bundles, mounts, OCI runtime records and network namespaces of one containerd.

An *owner* is the ID of the sandbox or container that they were created for. This module does not decide what is needed.
containerd may delete the same directories concurrently, which is harmless.
"""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Iterable

import psutil

from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError
from kubus.containerd.container_processes import read_proc_file
from kubus.containerd.handlers import HANDLER_NAMES
from kubus.containerd.installed_runtimes import is_shim
from kubus.containerd.paths import CONTAINERD_NAMESPACE, ContainerdPaths, shim_socket
from kubus.path_checks import path_exists
from kubus.runtime.linux.sockets import listener_pid
from kubus.runtime.supervisor.process import start_time
from kubus.runtime.system import command, deletion

RUNTIME_DELETE_TIMEOUT_S = 10.0  # for the OCI runtime's `delete --force`


class TaskRemains:
    def __init__(self, paths: ContainerdPaths):
        self._paths = paths
        self._records = {name: paths.runtime_state_dir(name) / CONTAINERD_NAMESPACE for name in HANDLER_NAMES}
        work_dirs = paths.root / paths.bundles_dir.relative_to(paths.state_dir)
        self._parents = (work_dirs, paths.bundles_dir, *self._records.values())

    def owners(self, candidates: Iterable[str] = ()) -> set[str]:
        """Return the owners of files, and the `candidates` that have a shim's socket, whose name is only a hash."""
        owners = {owner for owner in candidates if path_exists(shim_socket(self._paths.socket, owner))}
        for parent in self._parents:
            try:
                names = os.listdir(parent)
            except FileNotFoundError:  # the first container creates it
                continue
            except OSError as error:
                raise RuntimeRejectedError(f"cannot read {parent}: {error.strerror}") from error
            # crun keeps shared directories under hidden names. A hidden bundle is one that containerd began to delete.
            owners.update(name for name in names if not (name.startswith(".") and parent in self._records.values()))
        return owners

    def containerd_start_ns(self) -> int:
        """Return the time at which the running containerd created its socket. Raises OSError.

        If the clock was set back to before that, return 0, because what is in creation now would appear to be older.
        """
        started_ns = self._paths.socket.stat().st_mtime_ns
        return started_ns if started_ns <= time.time_ns() else 0

    def owners_of_earlier_shims(self) -> set[str]:
        """Return the owners of the shims that are older than the running containerd. Raises OSError."""
        started = start_time(listener_pid(self._paths.socket))
        return {owner for pid, owner in self._shims().items() if 0 < start_time(pid) < started}

    def network_namespaces_before(self, time_ns: int) -> list[str]:
        names = []
        for path in self._paths.network_namespaces_dir.glob("cni-*"):
            with contextlib.suppress(FileNotFoundError):  # containerd has just deleted it
                if path.stat().st_mtime_ns < time_ns:
                    names.append(path.name)
        return names

    def remove_network_namespace(self, name: str) -> None:
        path = self._paths.network_namespaces_dir / name
        try:
            deletion.unmount(path, inside=path.parent)
            path.unlink(missing_ok=True)
        except OSError as error:
            raise RuntimeRejectedError(f"cannot delete the unused network namespace {path}: {error}") from error

    async def remove(self, owner: str) -> None:
        """Remove everything of an owner. Raises RuntimeRejectedError or OSError."""
        await asyncio.to_thread(self._kill_shim, owner)
        for program, records in self._records.items():
            if path_exists(records / owner):
                arguments = ("--root", str(records), "delete", "--force", owner)
                try:
                    await command.run(program, *arguments, deadline_s=RUNTIME_DELETE_TIMEOUT_S)
                except command.CommandError as error:
                    raise RuntimeRejectedError(str(error)) from error
        await asyncio.to_thread(self._remove_files, owner)

    def _shims(self) -> dict[int, str]:
        """Return the owner of each of this containerd's shims, by PID."""
        shims, address = {}, str(self._paths.socket)
        for pid in psutil.pids():
            program, *arguments = os.fsdecode(read_proc_file(pid, "cmdline")).split("\0")
            options = dict(zip(arguments[::2], arguments[1::2], strict=False))
            if is_shim(program) and options.get("-address") == address and options.get("-id"):
                shims[pid] = options["-id"]
        return shims

    def _kill_shim(self, owner: str) -> None:
        for pid in [pid for pid, shim_owner in self._shims().items() if shim_owner == owner]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        shim_socket(self._paths.socket, owner).unlink(missing_ok=True)

    def _remove_files(self, owner: str) -> None:
        for parent in self._parents:
            if os.path.lexists(parent / owner):
                deletion.unmount_tree(parent / owner, inside=parent)
                deletion.remove_tree(parent / owner, inside=parent)
