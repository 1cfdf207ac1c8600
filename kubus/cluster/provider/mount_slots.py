"""Bind mounts of a container whose two ends are chosen after its creation.

`docker cp` sees only the container's layer and the mounts that Docker has configured, and those are fixed when the
container is created. Pods name their host paths later. So each container has spare mounts, called slots. The source and
the destination of a slot are symbolic links, which Docker resolves for each `docker cp` and at each start:

    VOLUME/container-mounts/7  ->  ../nodes/w1/rootfs/data/
    /var/cache/kubus/mounts/7  ->  ../../../../data

The links are relative, because some releases of Docker refuse absolute ones. Docker copies no file of a container
while an end of a slot is missing, or while one is a file and the other a directory. The slot of a directory is valid
after every step of `assign` and `release`, and that of a file is invalid only between their two renames.
If a daemon refuses these mounts, the container is created without them.
All functions that change files raise OSError.
"""

import os
from dataclasses import dataclass
from pathlib import Path

from kubus.path_checks import is_directory, is_regular_file, is_symlink, path_exists
from kubus.runtime.system import deletion

COUNT = 40  # Docker mounts all of them for each start and each `docker cp`; most nodes use about a dozen
SOURCES = "container-mounts"  # in the volume
DESTINATIONS = Path("/var/cache/kubus/mounts")
UNUSED_DIRECTORY, UNUSED_FILE = "unused/", "unused-file"


def container_options(volume_dir: str) -> list[str]:
    """Return the options that give a new container its slots. `volume_dir` is its volume on the daemon's machine.

    Unlike `--mount`, `--volume` creates a missing source. The option `volume-subpath` would need Docker 26.
    """
    return [f"--volume={volume_dir}/{SOURCES}/{number}:{DESTINATIONS}/{number}" for number in range(COUNT)]


@dataclass(frozen=True, slots=True)
class Slots:
    """The slots of the container in which this process runs."""

    sources: Path
    destinations: Path = DESTINATIONS

    def set_up(self) -> None:
        """Replace the directories that Docker has mounted in a new container with the links of free slots."""
        for directory in (self.sources, self.destinations):
            (directory / UNUSED_DIRECTORY).mkdir(parents=True, exist_ok=True)
        for number in map(str, range(COUNT)):
            source, destination = self.sources / number, self.destinations / number
            # A daemon that has mounted another directory than that of the volume does not follow the links either.
            # One that has refused the slots has left no destination.
            if (
                path_exists(destination)
                and not is_symlink(destination)
                and path_exists(source)
                and source.samefile(destination)
            ):
                deletion.unmount(destination, inside=self.destinations)
                self.release(number)

    def assigned(self) -> dict[Path, str]:
        """Return the numbers of the slots that are in use, by their paths in the container."""
        return {path: number for number, path in self._targets().items() if path.parent != self.destinations}

    def free(self) -> list[str]:
        return [number for number, path in self._targets().items() if path.parent == self.destinations]

    def assign(self, number: str, source: Path, destination: Path) -> None:
        """Let Docker show a directory or file of the volume at a path of the container, which must have that type."""
        _make_link(self.sources / number, os.path.relpath(source, self.sources) + ("/" if is_directory(source) else ""))
        _make_link(self.destinations / number, os.path.relpath(destination, self.destinations))

    def release(self, number: str) -> None:
        _make_link(self.destinations / number, UNUSED_DIRECTORY)
        _make_link(self.sources / number, UNUSED_DIRECTORY)

    def has_source(self, number: str, source: Path) -> bool:
        """Return whether a slot leads to `source`, which still exists and has the same type."""
        link = self.sources / number
        return _is_intact(link) and os.path.realpath(link) == str(source)

    def _targets(self) -> dict[str, Path]:
        links = filter(is_symlink, (self.destinations / str(number) for number in range(COUNT)))
        return {link.name: Path(os.path.normpath(self.destinations / link.readlink())) for link in links}


def repair(data_dir: Path) -> None:
    """Give each slot whose source is gone an empty one of the same type. The container then releases the slot."""
    for link in data_dir.glob(f"{SOURCES}/[0-9]*"):
        if is_symlink(link) and not _is_intact(link):
            (link.parent / UNUSED_FILE).touch()
            _make_link(link, UNUSED_DIRECTORY if os.readlink(link).endswith("/") else UNUSED_FILE)


def _is_intact(source: Path) -> bool:
    return is_directory(source) if os.readlink(source).endswith("/") else is_regular_file(source)


def _make_link(path: Path, target: str) -> None:
    if is_directory(path) and not is_symlink(path):
        path.rmdir()
    new = path.with_name(f".{path.name}.new")
    new.unlink(missing_ok=True)
    os.symlink(target, new)
    new.replace(path)


if __name__ == "__main__":
    repair(Path.cwd())
