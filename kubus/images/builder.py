"""Build the stages of a Dockerfile in order, and connect them to other stages, base images and RUN containers."""

import posixpath
import secrets
import tarfile
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

import msgspec
from e2b_dockerfile_utils import DockerfileInstruction

from kubus import progress
from kubus.images.cache import CachedLayer, LayerCache, command_cache_key, digest_of
from kubus.images.container import RunCommand
from kubus.images.context import BuildContext
from kubus.images.copy_instruction import CopyExecutor, CopyInstruction
from kubus.images.dockerfile import SCRATCH, Dockerfile, Stage, resolve_from_stage
from kubus.images.entries import SUPPORTED_TAR_TYPES, Entry, FileContent
from kubus.images.errors import BuildError
from kubus.images.files import FileTree
from kubus.images.image import FinishedImage, Image, finish_image, scratch_image
from kubus.images.instructions import validate_instruction
from kubus.images.layers import Layer, read_own_layer, write_layer
from kubus.images.mounts import BIND, BIND_SOURCE_NAME, Mount
from kubus.images.sources import CopySource, expand_wildcards, has_wildcards
from kubus.images.steps import StageExecutor
from kubus.images.triggers import ONBUILD_CONFIG_KEY, parse_trigger
from kubus.node.images.image_names import full_name_of, is_valid_reference
from kubus.node.images.tar_reader import normalize_member_path


class ImageSource:
    """Another stage or image as a source for `COPY --from`, with the same interface as the build context."""

    def __init__(self, image: Image, name: str) -> None:
        self._files, self._layers, self._name = image.files, image.layers, name

    def fingerprint(self, trees: Iterable[str], directories: Iterable[str]) -> str:
        return digest_of([layer.diff_id for layer in self._layers])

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


def _without_mount_points(entries: list[tuple[str, Entry]], mount_points: Collection[str]) -> list[tuple[str, Entry]]:
    """Drop the empty mount points from `entries`, which must list each directory before its contents."""
    found, needed = list[tuple[str, Entry]](), set[str]()
    for path, entry in reversed(entries):
        is_empty_file = isinstance(entry.content, FileContent) and not entry.content.size
        if path in mount_points and path not in needed and (is_empty_file or entry.is_directory):
            continue
        needed.add(posixpath.dirname(path))
        found.append((path, entry))
    return found[::-1]


class BuildHost(Protocol):
    """The operations on the host that a build needs: fetch images, download files, run commands and warn."""

    def fetch_image(self, reference: str) -> Image:
        """Return a base image. Raises BuildError if it is unavailable."""

    def download(self, address: str, path: Path, digest: str) -> None:
        """Download a URL to a file. Raises BuildError on failure."""

    def run(
        self, command: RunCommand, layers: Sequence[Layer], show: Callable[[str], None]
    ) -> tuple[Path, Sequence[str]]:
        """Run a command on top of `layers`. Return its diff as a tar file, and its mount points. Raises BuildError.

        `show` receives whole lines of its output.
        """

    def warn(self, message: str) -> None:
        """Print a warning for the user."""


class Builder:
    """A builder for one Dockerfile. `scratch_dir` must exist until the image is saved."""

    def __init__(self, folder: Path, plan: Dockerfile, scratch_dir: Path, host: BuildHost, cache: LayerCache) -> None:
        self.plan, self.scratch_dir, self.host, self.cache = plan, scratch_dir, host, cache
        self.context = BuildContext(folder, plan.path)
        self._stages: dict[int, Image] = {}
        self._images: dict[str, Image] = {}
        self._all_triggers: list[DockerfileInstruction] = []

    def build(self, name: str) -> FinishedImage:
        """Build the target stage and its dependencies, and return the target image. Raises BuildError on failure."""
        if not is_valid_reference(name) or "@" in name:
            raise BuildError(f"{name}: invalid reference format")
        for stage in self.plan.required_stages():
            built = self._get_stage_image(stage)
        for unused in self.plan.unused_arguments(self._all_triggers):
            self.host.warn(f"the build argument {unused} has no effect, because no ARG declares it")
        layers, epoch = built.layers, self.plan.source_date_epoch()
        if epoch is not None:
            layers = [self._clamp_times(each, epoch, at) if each.index else each for at, each in enumerate(layers)]
        return finish_image(full_name_of(name), built.config, layers, epoch or 0)

    def slot(self, *position: object) -> str:
        """Return the cache slot for a position in this Dockerfile.

        Only the end of the context's path counts, because a node in a container gets each context in a new directory.
        """
        return digest_of(self.context.folder.parts[-2:], self.plan.name, position)

    def _clamp_times(self, layer: Layer, epoch: int, position: int) -> Layer:
        """Return a layer in which no modification time is later than SOURCE_DATE_EPOCH."""
        slot, key = self.slot(position), digest_of(layer.diff_id, epoch)
        if (cached := self.cache.get(slot, key, self.scratch_dir)) is None:
            entries = read_own_layer(layer.path)
            entries = [(path, msgspec.structs.replace(each, mtime=min(each.mtime, epoch))) for path, each in entries]
            self.cache.put(slot, key, cached := CachedLayer(write_layer(entries, self.scratch_dir)))
        return cached.layer

    def _get_stage_image(self, stage: Stage) -> Image:
        """Return the image of a build stage, and build that stage first if it has not been built yet."""
        if stage.number not in self._stages:
            self._stages[stage.number] = self._build_stage(stage)
        return self._stages[stage.number]

    def _build_stage(self, stage: Stage) -> Image:
        base = self.plan.resolve_base(stage)
        with self.plan.error_location(stage.base), progress.step(self.plan.describe(stage.base)):
            image = (self._get_stage_image(base) if isinstance(base, Stage) else self._load_base_image(base)).copy()
        before = len(image.layers)
        steps = StageExecutor(self.plan, image, _StageServices(self, stage, image))
        steps.execute([*self._pop_onbuild_triggers(stage, steps.settings), *stage.steps])
        image.config["config"] = steps.settings
        if image.files.has_pending_entries() or len(image.layers) == before:
            with self.plan.error_location(stage.base):
                image.add_layer(_write_pending_layer(image, self.scratch_dir))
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
        return ImageSource(self._get_stage_image(stage) if stage else self._load_base_image(name), name)

    def _load_base_image(self, reference: str) -> Image:
        if reference not in self._images:
            if not is_valid_reference(reference):
                raise BuildError(f"{reference}: invalid reference format")
            self._images[reference] = scratch_image() if reference == SCRATCH else self.host.fetch_image(reference)
        return self._images[reference]


def _write_pending_layer(image: Image, scratch_dir: Path) -> Layer:
    return write_layer(image.files.pending_entries(), scratch_dir, is_copied=True)


class _StageServices:
    """The operations, such as downloads and running commands, that the builder provides to one build stage."""

    def __init__(self, builder: Builder, stage: Stage, image: Image) -> None:
        self._builder, self._stage, self._image = builder, stage, image

    def copy_source(self, name: str) -> CopySource:
        return self._builder.resolve_from_source(name, self._stage) if name else self._builder.context

    def download(self, address: str, digest: str) -> Path:
        path = self._builder.scratch_dir / secrets.token_hex(8)
        self._builder.host.download(address, path, digest)
        return path

    def copy(self, copy: CopyInstruction, line: str, warn: Callable[[str], None]) -> None:
        with progress.step(line) as step:
            (layer, warnings), was_cached = self._copied_layer(copy, self._image)
            step.detail = "cached" if was_cached else ""
        for warning in warnings:
            warn(warning)
        if layer.index and layer.index.list_directory(""):  # wildcards may match nothing
            self._image.add_layer(layer)

    def run(self, command: RunCommand) -> None:
        """Execute a RUN command, and add its changes as a layer."""
        image, scratch_dir = self._image, self._builder.scratch_dir
        if image.files.has_pending_entries():
            image.add_layer(_write_pending_layer(image, scratch_dir))
        if not image.layers:
            raise BuildError(f"cannot run {command.words[0]}: the image is empty")
        with progress.step(command.line) as step:
            command = replace(command, mounts=tuple(map(self._with_bind_source_layer, command.mounts)))
            key = command_cache_key(command, image.layers)
            if cached := self._builder.cache.get(key, key, scratch_dir):
                step.detail = "cached"
            else:
                self._builder.cache.put(key, key, cached := CachedLayer(self._run_and_create_layer(command, step)))
        image.add_layer(cached.layer, f"RUN {' '.join(command.words)}")

    def warn(self, message: str) -> None:
        self._builder.host.warn(message)

    def _copied_layer(self, copy: CopyInstruction, image: Image, mount_target: str = "") -> tuple[CachedLayer, bool]:
        """Return the layer that a COPY adds to `image`, and whether it came from the cache."""
        builder = self._builder
        executor = CopyExecutor(copy, image.files, builder.scratch_dir, builder.plan.mtime)
        slot = builder.slot(self._stage.number, len(self._image.layers), mount_target)
        inputs = executor.describe_inputs()
        key = digest_of(inputs, [layer.diff_id for layer in image.layers])
        if inputs and (cached := builder.cache.get(slot, key, builder.scratch_dir)):
            return cached, True
        warnings = executor.execute()
        cached = CachedLayer(_write_pending_layer(image, builder.scratch_dir), warnings)
        if inputs:
            builder.cache.put(slot, key, cached)
        return cached, False

    def _run_and_create_layer(self, command: RunCommand, step: progress.Work) -> Layer:
        changes, mounted_on = self._builder.host.run(command, self._image.layers, step.write)
        entries = _without_mount_points(read_own_layer(changes), missing_mount_points(self._image.files, mounted_on))
        layer = write_layer(entries, self._builder.scratch_dir)
        changes.unlink()
        return layer

    def _with_bind_source_layer(self, mount: Mount) -> Mount:
        """Attach the source files to a bind mount. Other mounts are returned unchanged."""
        if mount.kind != BIND:
            return mount
        origin, source = self.copy_source(mount.options.get("from", "")), mount.options.get("source") or "/"
        path = normalize_member_path(source)
        if [name for name, _ in origin.match_source(source)] not in ([path], ["."]):
            raise BuildError(f'--mount: the source "{source}" was not found; wildcards are not supported')
        copy = CopyInstruction(origin, [source], f"/{BIND_SOURCE_NAME}", into=False, keeps_directory=bool(path))
        return replace(mount, content=self._copied_layer(copy, scratch_image(), mount.target)[0].layer)
