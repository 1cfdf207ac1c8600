"""Copies the built and imported images of the workers to a new one, because no registry has them.

The host connects this module in two containers with a pipe. The archive waits in the new machine's data directory, from
which its kubelet imports it before the Node becomes Ready.
"""

import asyncio
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from kubus.cluster.provider import docker
from kubus.cluster.provider.docker import ProviderError
from kubus.containerd import exporter, image_sharing
from kubus.containerd.paths import containerd_paths
from kubus.node.errors import ContainerRuntimeError
from kubus.path_checks import path_exists
from kubus.runtime.supervisor.datadir import DataDir, DataDirError

PROGRAM = ("python", "-P", "-m", "kubus.cluster.provider.image_transfer")


def copy_images(sources: Mapping[str, str], node: str, container: str) -> None:
    """Copy each image once. `sources` has the workers' containers by node. Raises ProviderError."""
    copied: set[str] = set()
    for source, source_container in sources.items():
        if names := set(docker.lines("exec", source_container, *PROGRAM, "list", source)) - copied:
            send = docker.command("exec", source_container, *PROGRAM, "send", source, *sorted(names))
            receive = docker.command("exec", "--interactive", container, *PROGRAM, "receive", node)
            with subprocess.Popen(send, stdout=subprocess.PIPE) as sender:
                status = subprocess.call(receive, stdin=sender.stdout)
            if status or sender.returncode:
                raise ProviderError(f"the images of {source} were not copied to {node}; repeat the command")
            # Only the host knows that the stream has ended because it was complete.
            docker.run("exec", container, *PROGRAM, "commit", node, source)
            copied |= names


def serve(data_dir: Path, step: str, node: str, *arguments: str) -> None:
    """Perform a step of `copy_images` in a container. Raises ContainerRuntimeError, DataDirError and OSError."""
    paths, partial = containerd_paths(data_dir, node), data_dir / "cache" / "incoming-images.tar"

    async def send() -> None:
        async for chunk in exporter.stream_archive(paths.socket, arguments):
            sys.stdout.buffer.write(chunk)

    if step == "list":
        for name in asyncio.run(image_sharing.list_imported_images(paths)):
            print(name)
    elif step == "send":
        asyncio.run(send())
    elif step == "receive":
        if not path_exists(
            data_dir / "nodes"
        ):  # a start refuses a directory that has files but is not marked as Kubus'
            DataDir(data_dir).close()
        partial.parent.mkdir(exist_ok=True)
        with partial.open("wb") as file:
            shutil.copyfileobj(sys.stdin.buffer, file)
    else:
        archive = image_sharing.archive_for(paths, *arguments)
        archive.parent.mkdir(exist_ok=True)
        partial.rename(archive)


if __name__ == "__main__":
    try:
        serve(Path(os.environ["KUBUS_DATA_DIR"]), *sys.argv[1:])
    except (ContainerRuntimeError, DataDirError, OSError) as error:
        sys.exit(f"kubus: {error}")
