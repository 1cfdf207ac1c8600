"""Execute RUN instructions in a container on a snapshot of the current image.

The node's OCI runtime starts the container as a child of the build, in a PID namespace that dies with the build. The
snapshot is mounted in the build's private mount namespace. A killed build therefore leaves no container or mount
behind. All other resources belong to a containerd lease.
"""

import asyncio
import json
import tempfile
from asyncio.subprocess import DEVNULL, PIPE, STDOUT
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from kubus.containerd import handlers
from kubus.containerd.paths import ContainerdPaths
from kubus.containerd.snapshots import Snapshot
from kubus.images import container, stale_builds
from kubus.images.build_secrets import provide_secrets
from kubus.images.container import RunCommand
from kubus.images.errors import BuildError
from kubus.images.layers import Layer
from kubus.images.loop import BuildLoop
from kubus.images.node_client import NodeClient
from kubus.images.runtime_mounts import prepare_mounts
from kubus.node import mounting
from kubus.node.machine import uses_cgroups
from kubus.path_checks import path_exists
from kubus.runtime.linux import libc
from kubus.runtime.linux.sockets import listener_pid
from kubus.runtime.system import command, deletion, network_namespace
from kubus.runtime.system.command import find_program

READ_BYTES = 64 * 1024
QUOTED_LINES, QUOTED_BYTES = 10, 4000  # of a failed command's output, in the error
RESOLV_CONF_PATH = "/etc/resolv.conf"
# Command wrappers that kill the child and its whole PID namespace when the build dies.
PROCESS_WRAPPER_COMMANDS = (
    ("setpriv", "--pdeathsig", "KILL"),
    ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc"),
)


class CommandRunner:
    """A runner for the RUN commands of one build. It enters the node's network and a private mount namespace."""

    def __init__(self, node: NodeClient, scratch_dir: Path, loop: BuildLoop, secrets: Mapping[str, bytes]):
        self._node, self._scratch_dir, self._loop, self._secrets = node, scratch_dir, loop, secrets
        self._name = stale_builds.current_build_name()
        libc.unshare_mounts()
        network_namespace.enter_namespace(f"/proc/{listener_pid(node.paths.socket)}/ns/net")

    def close(self) -> None:
        stale_builds.remove_cgroups(self._node.paths.cgroup)  # the runtime removes them, unless it was killed

    def run(self, step: RunCommand, layers: Sequence[Layer], show: Callable[[str], None]) -> tuple[Path, list[str]]:
        """Run a command on top of `layers`. Return its diff as a tar file, and its mount points.

        Raises BuildError or ContainerRuntimeError on failure.
        """
        with (
            prepare_mounts(step.mounts, self._node.paths.builds_dir / "mounts", self._scratch_dir) as mounts,
            _tmpfs_directory(self._scratch_dir) as bundle,
        ):
            files, variables = provide_secrets(step.mounts, self._secrets, bundle)
            step = replace(step, environment=step.environment | variables)
            return self._loop.run(self._run_in_snapshot(bundle, step, layers, [*files, *mounts], show))

    async def _run_in_snapshot(
        self,
        bundle: Path,
        step: RunCommand,
        layers: Sequence[Layer],
        mounts: list[dict[str, Any]],
        show: Callable[[str], None],
    ) -> tuple[Path, list[str]]:
        node = self._node.paths
        root, changes = bundle / "rootfs", self._scratch_dir / f"{bundle.name}.tar"
        root.mkdir()
        template = json.loads(await command.run("ctr", "oci", "spec"))
        # A mount on a directory would hide the earlier mounts below it.
        mounts = sorted([*_file_mounts(step, bundle), *mounts], key=lambda mount: mount["destination"].count("/"))
        cgroup = f"{node.cgroup}/{self._name}" if uses_cgroups() else ""
        specification = container.build_runtime_spec(template, step, cgroup, mounts)
        (bundle / "config.json").write_text(json.dumps(specification, separators=(",", ":")))
        async with self._node.writable_snapshot(layers) as snapshot:
            _mount_snapshot(snapshot, root)
            try:
                await self._run_process(self._runtime_command(node, bundle), step, show)
            finally:
                deletion.unmount(root, inside=root.parent)
            await self._node.write_diff(snapshot, changes)
        return changes, [mount["destination"] for mount in specification["mounts"]]

    def _runtime_command(self, node: ContainerdPaths, bundle: Path) -> list[str]:
        runtime = handlers.load_handlers(node.handlers_file).all[0]
        words = ["--root", str(bundle / "records"), "run", "--bundle", str(bundle), self._name]
        found = list[str]()
        for program, *rest in (*PROCESS_WRAPPER_COMMANDS, (runtime.program or runtime.name, *words)):
            path = find_program(program)
            if path is None:
                raise BuildError(f"{program} is not installed")
            found += [path, *rest]
        return found

    async def _run_process(self, words: Sequence[str], step: RunCommand, show: Callable[[str], None]) -> None:
        """Run a process and stream its output. Kill it on cancellation. Raises BuildError with its last lines if it
        fails.
        """
        process = await asyncio.create_subprocess_exec(
            *words, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT, start_new_session=True
        )
        assert process.stdout is not None
        tail = unfinished = b""
        try:
            while piece := await process.stdout.read(READ_BYTES):
                lines, end, unfinished = (unfinished + piece).rpartition(b"\n")
                if len(unfinished) >= READ_BYTES:
                    lines, end, unfinished = lines + end + unfinished, b"\n", b""
                if end:
                    show((lines + end).decode(errors="replace"))
                tail = (tail + piece)[-QUOTED_BYTES:]
            if unfinished:
                show(unfinished.decode(errors="replace"))
            status = await process.wait()
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        if status:
            last = "\n".join(tail.decode(errors="replace").splitlines()[-QUOTED_LINES:])
            what = f'process "{" ".join(step.words)}" did not complete successfully'
            raise BuildError(f"{what}: exit code: {status}\n{last}".rstrip())


@contextmanager
def _tmpfs_directory(scratch_dir: Path) -> Iterator[Path]:
    """Yield a tmpfs directory for a container's bundle and secrets. Only this build can see it."""
    directory = Path(tempfile.mkdtemp(dir=scratch_dir))
    mounting.mount_tmpfs(directory)
    try:
        yield directory
    finally:
        deletion.unmount(directory, inside=directory.parent)


def _mount_snapshot(snapshot: Snapshot, root: Path) -> None:
    """Mount a snapshot at `root`. It is a directory with the native snapshotter, and otherwise an overlay."""
    (mount,) = snapshot.mounts
    if mount.type == "bind":
        mounting.bind_recursively(Path(mount.source), root)
    else:
        options = [option for option in mount.options if not option.startswith("lowerdir=")]
        mounting.mount_writable_overlay(snapshot.lower_directories, options, root)


def _file_mounts(step: RunCommand, bundle: Path) -> list[dict[str, Any]]:
    """Return the mounts for /etc/hosts, /etc/resolv.conf and the script, writing the generated files into `bundle`."""
    hosts, script = bundle / "hosts", bundle / "script"
    hosts.write_text(container.HOSTS_FILE_CONTENT)
    found = [container.read_only_file_mount(container.HOSTS_FILE, str(hosts))]
    if path_exists(Path(RESOLV_CONF_PATH)):
        found.append(container.read_only_file_mount(RESOLV_CONF_PATH, RESOLV_CONF_PATH))
    if step.script:
        script.write_text(step.script)
        script.chmod(0o755)
        found.append(container.read_only_file_mount(container.SCRIPT_PATH, str(script)))
    return found
