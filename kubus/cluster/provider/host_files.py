"""Copies files between the host and a container. The host's keep their absolute paths below some directory."""

import contextlib
import io
import os
import shutil
import subprocess
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO

from kubus.api.config import ClusterConfig
from kubus.cluster.provider import docker
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.layout import HOST_FILES
from kubus.path_checks import path_exists


def copy_into(
    container: str,
    root: str,
    paths: Iterable[Path],
    *,
    is_public: bool = False,
    members: Mapping[Path, Iterable[str]] | None = None,
) -> None:
    """Copy files and trees. For a path that does not exist, copy only its empty parent. Raises ProviderError.

    Of a directory in `members`, only those relative paths are copied.
    """

    def as_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
        if is_public:
            entry.mode |= 0o555 if entry.isdir() else 0o444
        return entry

    with subprocess.Popen(docker.command("cp", "-", f"{container}:/"), stdin=subprocess.PIPE, bufsize=0) as copying:
        try:
            with contextlib.suppress(BrokenPipeError), tarfile.open(fileobj=copying.stdin, mode="w|") as archive:
                for path in paths:
                    if path_exists(source := path if path_exists(path) else path.parent):
                        real, selected = os.path.realpath(source), (members or {}).get(path)
                        archive.add(real, f"{root}{source}", source == path and selected is None, filter=as_root)
                        for name in selected or ():
                            archive.add(f"{real}/{name}", f"{root}{source}/{name}", recursive=False, filter=as_root)
        except OSError as error:
            raise ProviderError(f"cannot copy {error.filename} into the container: {error.strerror}") from error
    if copying.returncode:
        raise ProviderError(f"`docker cp` exited with status {copying.returncode}")


def archive_of(files: Mapping[str, bytes], mode: int) -> bytes:
    """Return the input with which `docker cp` creates files that belong to root."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), mode
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def read_tree(container: str, directory: str) -> Iterator[tuple[Path, IO[bytes]]]:
    """Yield the regular files below a directory of a container, with their relative paths. Raises ProviderError."""
    with subprocess.Popen(docker.command("cp", f"{container}:{directory}", "-"), stdout=subprocess.PIPE) as copying:
        try:
            with tarfile.open(fileobj=copying.stdout, mode="r|") as archive:
                for entry in archive:
                    parts = Path(entry.name).parts[1:]
                    if entry.isfile() and ".." not in parts and (content := archive.extractfile(entry)):
                        yield Path(*parts), content
        except tarfile.TarError as error:
            raise ProviderError(f"cannot copy {directory} from the container: {error}") from error


def write_copy(path: Path, content: IO[bytes]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("wb") as file:
        shutil.copyfileobj(content, file)


def copy_config_files(container: str, config: ClusterConfig) -> None:
    """Copy the `config_files` for processes that run as other users. Raises ProviderError."""
    if paths := config_files(config):
        copy_into(container, HOST_FILES, paths, is_public=True)


def config_files(config: ClusterConfig) -> list[Path]:
    """Return the manifests, and the code of custom actors and plugins."""
    return [*map(Path, config.manifests or ()), *_modules(config)]


def _modules(config: ClusterConfig) -> Iterator[Path]:
    """Yield the modules and packages of `python_path`. The rest of a project's directory can be very large."""
    classes = [target for node in config.nodes.values() for target in node.actors.values()]
    classes += config.scheduler.plugins.values() if config.scheduler else ()
    named = {target.partition(":")[0].partition(".")[0] for target in classes}
    for directory in config.python_path if classes else ():
        for path in sorted(Path(directory).glob("*")):
            if path.suffix == ".py" or path.name in named or os.path.exists(path / "__init__.py"):
                yield path
