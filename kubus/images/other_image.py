"""Another stage or image as a source for `COPY --from`, with the same interface as the build context."""

import tarfile
from collections.abc import Iterator

from kubus.actors.kubelet.containerd.images.tar_reader import normalize_member_path
from kubus.images.faults import BuildError
from kubus.images.files import KINDS, Entry, Files
from kubus.images.wildcards import fitting, has_wildcards


class OtherImage:
    """The files of another stage or image. `name` is the value of `--from`."""

    def __init__(self, files: Files, name: str) -> None:
        self._files, self._name = files, name

    def find(self, source: str) -> list[tuple[str, str]]:
        """Return each path that a source matches, with the path that it resolves to. Raises BuildError if it is
        missing.
        """
        wanted = normalize_member_path(source)
        found = fitting(wanted, self)
        if not found and not has_wildcards(wanted):
            raise BuildError(f'"/{wanted}": not found in {self._name}')
        return [(path, self.follow(path)) for path in found]

    def has(self, path: str) -> bool:
        """Return whether a path exists. A broken symbolic link counts as missing."""
        return self._files.has(path)

    def names(self, folder: str) -> list[str]:
        return [name for name in self._files.names(folder) if self.has(f"{folder}/{name}")]

    def is_link(self, path: str) -> bool:
        folder, _, name = path.rpartition("/")
        return self._files.entry(f"{self.follow(folder)}/{name}").kind == tarfile.SYMTYPE

    def follow(self, path: str) -> str:
        return self._files.resolve(path)

    def is_folder(self, path: str) -> bool:
        return self._files.entry(path).kind == tarfile.DIRTYPE

    def entry(self, path: str) -> Entry:
        """Return a file's entry, preserving its owner. Raises BuildError for an unsupported file type."""
        entry = self._files.entry(path)
        if entry.kind not in KINDS:
            raise BuildError(f"/{path} of {self._name} has the unsupported type {entry.kind!r}")
        return entry

    def below(self, top: str) -> Iterator[str]:
        """Yield the paths below a directory, sorted by name, each directory before its content."""
        for name in self._files.names(top):
            path = f"{top}/{name}".lstrip("/")
            yield path
            if self.is_folder(path):
                yield from self.below(path)
