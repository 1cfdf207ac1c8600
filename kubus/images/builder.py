"""Build the stages of a Dockerfile in order, and connect them to other stages, base images and RUN containers."""

import os
import posixpath
import secrets
import tarfile
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

from e2b_dockerfile_utils import DockerfileInstruction

from kubus.images import image as images
from kubus.images.archive_writer import commit_pending_layer, copy_tar_member, layer_from_tar, open_tar_for_writing
from kubus.images.cache import LayerCache, command_cache_key
from kubus.images.container import RunCommand
from kubus.images.context import BuildContext
from kubus.images.copy_instruction import CopyExecutor, CopyInstruction
from kubus.images.dockerfile import SCRATCH, Dockerfile, Stage, resolve_from_stage
from kubus.images.errors import BuildError
from kubus.images.files import SUPPORTED_TAR_TYPES, Entry, FileTree
from kubus.images.image import Image
from kubus.images.instructions import validate_instruction
from kubus.images.layers import Layer
from kubus.images.mounts import BIND, Mount
from kubus.images.runtime_mounts import BIND_SOURCE_NAME
from kubus.images.sources import expand_wildcards, has_wildcards
from kubus.images.steps import StageExecutor
from kubus.images.triggers import ONBUILD_CONFIG_KEY, parse_trigger
from kubus.node.images.image_names import is_valid_reference
from kubus.node.images.tar_reader import normalize_member_path


class ImageSource:
    """Another stage or image as a source for `COPY --from`, with the same interface as the build context."""

    def __init__(self, files: FileTree, name: str) -> None:
        self._files, self._name = files, name

    def match_source(self, source: str) -> list[tuple[str, str]]:
        """Return each path that a COPY source matches, with its resolved path. Raises BuildError if it is missing."""
        wanted = normalize_member_path(source)
        found = expand_wildcards(wanted, self)
        if not found and not has_wildcards(wanted):
            raise BuildError(f'"/{wanted}": not found in {self._name}')
        return [(path, self.resolve_links(path)) for path in found]

    def exists(self, path: str) -> bool:
        """Return whether a path exists. A broken symbolic link counts as missing."""
        return self._files.exists(path)

    def list_directory(self, folder: str) -> list[str]:
        return [name for name in self._files.list_directory(folder) if self.exists(f"{folder}/{name}")]

    def is_link(self, path: str) -> bool:
        directory, _, name = path.rpartition("/")
        return self._files.entry(f"{self.resolve_links(directory)}/{name}").kind == tarfile.SYMTYPE

    def resolve_links(self, path: str) -> str:
        return self._files.resolve(path)

    def is_folder(self, path: str) -> bool:
        return self._files.entry(path).kind == tarfile.DIRTYPE

    def entry(self, path: str) -> Entry:
        """Return the metadata and content of a file in the image. Raises BuildError for an unsupported file type."""
        entry = self._files.entry(path)
        if entry.kind not in SUPPORTED_TAR_TYPES:
            raise BuildError(f"/{path} of {self._name} has the unsupported type {entry.kind!r}")
        return entry

    def walk(self, top: str) -> Iterator[str]:
        """Yield all paths below a directory of the image, sorted by name, each directory before its content."""
        for name in self._files.list_directory(top):
            path = f"{top}/{name}".lstrip("/")
            yield path
            if self.is_folder(path):
                yield from self.walk(path)


def missing_mount_points(files: FileTree, places: Iterable[str]) -> set[str]:
    """Return the mount points in `places`, and their parent directories, that do not exist in the image."""
    found = set[str]()
    for place in places:
        path = files.resolve(place)
        while path and not files.exists(path):
            found.add(path)
            path = posixpath.dirname(path)
    return found


def write_diff_without_mount_points(changes: Path, output: Path, mount_points: Collection[str]) -> None:
    """Copy a RUN instruction's layer, omitting the empty directories that were created as `mount_points`."""
    with tarfile.open(changes, encoding="utf-8") as diff, open_tar_for_writing(output) as layer:
        for member in _without_mount_points(diff.getmembers(), mount_points):
            copy_tar_member(diff, member, layer, member.mtime)


def _without_mount_points(members: list[tarfile.TarInfo], mount_points: Collection[str]) -> list[tarfile.TarInfo]:
    """Drop the empty mount points from `members`, which must list each directory before its contents."""
    found, needed = list[tarfile.TarInfo](), set[str]()
    for member in reversed(members):
        path = normalize_member_path(member.name)
        if path in mount_points and path not in needed and not member.size and (member.isreg() or member.isdir()):
            continue
        needed.add(posixpath.dirname(path))
        found.append(member)
    return found[::-1]


class BuildHost(Protocol):
    """The operations on the host that a build needs: fetch images, download files, run commands and print output."""

    def fetch_image(self, reference: str) -> Path:
        """Return the path of an image's archive. Raises BuildError if the image is unavailable."""

    def download(self, address: str, path: Path, digest: str) -> None:
        """Download a URL to a file. Raises BuildError on failure."""

    def run(self, command: RunCommand, layers: Sequence[Layer]) -> tuple[Path, Sequence[str]]:
        """Run a command on top of `layers`. Return its diff as a tar file, and its mount points. Raises BuildError."""

    def write_output(self, output: bytes) -> None:
        """Print build output for the user."""


class Builder:
    """A builder for one Dockerfile. `scratch_dir` must exist until the image is saved."""

    def __init__(self, folder: Path, plan: Dockerfile, scratch_dir: Path, host: BuildHost, cache: LayerCache) -> None:
        self.plan, self.scratch_dir, self.host, self.cache = plan, scratch_dir, host, cache
        self.context = BuildContext(folder, plan.path)
        self._stages: dict[int, Image] = {}
        self._images: dict[str, Image] = {}
        self._all_triggers: list[DockerfileInstruction] = []

    def build(self) -> Image:
        """Build the target stage and its dependencies, and return the target image. Raises BuildError on failure."""
        for stage in self.plan.required_stages():
            built = self._get_stage_image(stage)
        for name in self.plan.unused_arguments(self._all_triggers):
            self.warn(f"the build argument {name} has no effect, because no ARG declares it")
        return built

    def warn(self, message: str) -> None:
        self.host.write_output(os.fsencode(f"warning: {message}\n"))

    def _get_stage_image(self, stage: Stage) -> Image:
        """Return the image of a build stage, and build that stage first if it has not been built yet."""
        if stage.number not in self._stages:
            self._stages[stage.number] = self._build_stage(stage)
        return self._stages[stage.number]

    def _build_stage(self, stage: Stage) -> Image:
        base = self.plan.resolve_base(stage)
        with self.plan.error_location(stage.base):
            image = (self._get_stage_image(base) if isinstance(base, Stage) else self._load_base_image(base)).copy()
        before = len(image.layers)
        steps = StageExecutor(self.plan, image, self.context, self.scratch_dir, _StageServices(self, stage, image))
        steps.execute([*self._pop_onbuild_triggers(stage, steps.settings), *stage.steps])
        image.config["config"] = steps.settings
        if image.files.has_pending_entries() or len(image.layers) == before:
            with self.plan.error_location(stage.base):
                commit_pending_layer(image, self.scratch_dir)
        return image

    def _pop_onbuild_triggers(self, stage: Stage, settings: dict[str, Any]) -> list[DockerfileInstruction]:
        """Remove and return the base image's ONBUILD triggers, so that later images do not inherit them."""
        with self.plan.error_location(stage.base):
            found = [
                parse_trigger(text, stage.base.start_line) for text in settings.pop(ONBUILD_CONFIG_KEY, None) or ()
            ]
            for step in found:
                validate_instruction(step)
        self._all_triggers += found
        return found

    def resolve_from_source(self, name: str, user: Stage) -> ImageSource:
        """Return the files of the image or earlier stage that `--from` names. `user` is the current stage."""
        stage = resolve_from_stage(self.plan.stages, name, user)
        return ImageSource((self._get_stage_image(stage) if stage else self._load_base_image(name)).files, name)

    def _load_base_image(self, reference: str) -> Image:
        if reference not in self._images:
            if not is_valid_reference(reference):
                raise BuildError(f"{reference}: invalid reference format")
            is_empty = reference == SCRATCH
            self._images[reference] = (
                images.scratch_image() if is_empty else images.read_image_archive(self.host.fetch_image(reference))
            )
        return self._images[reference]


class _StageServices:
    """The operations, such as downloads and running commands, that the builder provides to one build stage."""

    def __init__(self, builder: Builder, stage: Stage, image: Image) -> None:
        self._builder, self._stage, self._image = builder, stage, image

    def resolve_copy_from(self, name: str) -> ImageSource:
        return self._builder.resolve_from_source(name, self._stage)

    def download(self, address: str, digest: str) -> Path:
        path = self._builder.scratch_dir / secrets.token_hex(8)
        self._builder.host.download(address, path, digest)
        return path

    def run(self, command: RunCommand) -> None:
        """Write any copied files as a layer, then execute a RUN command and add its changes as another layer."""
        image, scratch_dir = self._image, self._builder.scratch_dir
        if image.files.has_pending_entries():
            commit_pending_layer(image, scratch_dir)
        if not image.layers:
            raise BuildError(f"cannot run {command.words[0]}: the image is empty")
        command = replace(command, mounts=tuple(map(self._with_bind_source_layer, command.mounts)))
        key = command_cache_key(command, image.layers)
        layer = self._builder.cache.get(key, scratch_dir)
        if layer is None:
            layer = self._run_and_create_layer(command)
            self._builder.cache.put(key, layer)
        else:
            self._builder.host.write_output(f"{command.line}\nusing the cached layer\n".encode())
        image.add_layer(layer, f"RUN {' '.join(command.words)}")
        image.files.apply_layer(layer)

    def warn(self, message: str) -> None:
        self._builder.warn(message)

    def _run_and_create_layer(self, command: RunCommand) -> Layer:
        changes, mounted_on = self._builder.host.run(command, self._image.layers)
        path = self._builder.scratch_dir / f"{secrets.token_hex(8)}.layer"
        write_diff_without_mount_points(changes, path, missing_mount_points(self._image.files, mounted_on))
        changes.unlink()
        return layer_from_tar(path)

    def _with_bind_source_layer(self, mount: Mount) -> Mount:
        """Attach the source files to a bind mount. Other mounts are returned unchanged."""
        if mount.kind != BIND:
            return mount
        builder, image = self._builder, images.scratch_image()
        origin = self.resolve_copy_from(mount.options["from"]) if mount.options.get("from") else builder.context
        source = mount.options.get("source") or "/"
        matches = origin.match_source(source)
        if [name for name, _ in matches] not in ([normalize_member_path(source)], ["."]):
            raise BuildError(f'--mount: the source "{source}" was not found; wildcards are not supported')
        copying = CopyExecutor(image.files, builder.context, builder.scratch_dir, builder.plan.mtime, builder.warn)
        copying.execute(CopyInstruction([source], f"/{BIND_SOURCE_NAME}", into=False, origin=origin))
        if normalize_member_path(source):  # unlike COPY, a mount shows the source directory's own mode and owner
            image.files.add(BIND_SOURCE_NAME, origin.entry(matches[0][1]))
        commit_pending_layer(image, builder.scratch_dir)
        return replace(mount, content=image.layers[0])
