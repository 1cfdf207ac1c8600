"""Build the stages of a Dockerfile in order, and connect them to other stages, base images and RUN containers."""

import os
import secrets
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

from e2b_dockerfile_utils import DockerfileInstruction

from kubus.actors.kubelet.containerd.images.tar_reader import normalize_member_path
from kubus.actors.kubelet.images.image_names import is_valid_reference
from kubus.images import image as images
from kubus.images.cache import Cache, key_of
from kubus.images.changes import missing, normalized
from kubus.images.container import Command
from kubus.images.context import Context
from kubus.images.copying import Copy, Copying
from kubus.images.dockerfile import SCRATCH, Dockerfile
from kubus.images.faults import BuildError
from kubus.images.image import Image
from kubus.images.instructions import check
from kubus.images.layers import Layer
from kubus.images.mounted import BOUND
from kubus.images.mounts import BIND, Mount
from kubus.images.other_image import OtherImage
from kubus.images.saving import layer_of, settle
from kubus.images.stages import Stage, source
from kubus.images.steps import Steps
from kubus.images.triggers import KEPT, trigger_of


class Machine(Protocol):
    """The host operations that a build needs: fetching images, downloading files, running commands and printing
    output.
    """

    def fetch(self, reference: str) -> Path:
        """Return the path of an image's archive. Raises BuildError if the image is unavailable."""

    def download(self, address: str, path: Path, digest: str) -> None:
        """Download a URL to a file. Raises BuildError on failure."""

    def run(self, command: Command, layers: Sequence[Layer]) -> tuple[Path, Sequence[str]]:
        """Run a command on top of `layers`. Return its diff as a tar file, and its mount points. Raises BuildError."""

    def say(self, said: bytes) -> None:
        """Print build output for the user."""


class Builder:
    """A builder for one Dockerfile. `place` is a scratch directory that must exist until the image is saved."""

    def __init__(self, folder: Path, plan: Dockerfile, place: Path, machine: Machine, cache: Cache) -> None:
        self.plan, self.place, self.machine, self.cache = plan, place, machine, cache
        self.context = Context(folder, plan.path)
        self._stages: dict[int, Image] = {}
        self._images: dict[str, Image] = {}
        self._all_triggers: list[DockerfileInstruction] = []

    def build(self) -> Image:
        """Build the target stage and its dependencies, and return the target image. Raises BuildError on failure."""
        for stage in self.plan.needed():
            built = self._stage(stage)
        for name in self.plan.unused_arguments(self._all_triggers):
            self.warn(f"the build argument {name} has no effect, because no ARG declares it")
        return built

    def warn(self, message: str) -> None:
        self.machine.say(os.fsencode(f"warning: {message}\n"))

    def _stage(self, stage: Stage) -> Image:
        """Return a stage's image, building it on demand. An ONBUILD trigger can refer to a stage that was not
        planned.
        """
        if stage.number not in self._stages:
            self._stages[stage.number] = self._build_stage(stage)
        return self._stages[stage.number]

    def _build_stage(self, stage: Stage) -> Image:
        base = self.plan.base_of(stage)
        with self.plan.at(stage.base):
            image = (self._stage(base) if isinstance(base, Stage) else self._image(base)).copy()
        before = len(image.layers)
        steps = Steps(self.plan, image, self.context, self.place, _StageServices(self, stage, image))
        steps.do([*self._triggers(stage, steps.settings), *stage.steps])
        image.config["config"] = steps.settings
        if image.files.is_changed() or len(image.layers) == before:
            with self.plan.at(stage.base):
                settle(image, self.place)
        return image

    def _triggers(self, stage: Stage, settings: dict[str, Any]) -> list[DockerfileInstruction]:
        """Remove and return the base image's ONBUILD triggers, so that later images do not inherit them."""
        with self.plan.at(stage.base):
            found = [trigger_of(text, stage.base.start_line) for text in settings.pop(KEPT, None) or ()]
            for step in found:
                check(step)
        self._all_triggers += found
        return found

    def files_of(self, name: str, user: Stage) -> OtherImage:
        """Return the files of a `--from` source, which is an image or a stage before the stage `user`."""
        stage = source(self.plan.stages, name, user)
        return OtherImage((self._stage(stage) if stage else self._image(name)).files, name)

    def _image(self, reference: str) -> Image:
        if reference not in self._images:
            if not is_valid_reference(reference):
                raise BuildError(f"{reference}: invalid reference format")
            is_empty = reference == SCRATCH
            self._images[reference] = images.empty() if is_empty else images.read(self.machine.fetch(reference))
        return self._images[reference]


class _StageServices:
    """The builder operations that the instructions of one stage use."""

    def __init__(self, builder: Builder, stage: Stage, image: Image) -> None:
        self._builder, self._stage, self._image = builder, stage, image

    def origin(self, name: str) -> OtherImage:
        return self._builder.files_of(name, self._stage)

    def download(self, address: str, digest: str) -> Path:
        path = self._builder.place / secrets.token_hex(8)
        self._builder.machine.download(address, path, digest)
        return path

    def run(self, command: Command) -> None:
        """Commit pending copied files as a layer, then add a layer with the changes of the command."""
        image, place = self._image, self._builder.place
        if image.files.is_changed():
            settle(image, place)
        if not image.layers:
            raise BuildError(f"there is no {command.words[0]} in an empty image")
        command = replace(command, mounts=tuple(map(self._with_bind_content, command.mounts)))
        key = key_of(command, image.layers)
        layer = self._builder.cache.get(key, place)
        if layer is None:
            layer = self._run_to_layer(command)
            self._builder.cache.put(key, layer)
        else:
            self._builder.machine.say(f"{command.line}\nnot run again: nothing has changed\n".encode())
        image.add(layer, f"RUN {' '.join(command.words)}")
        image.files.read(layer)

    def warn(self, message: str) -> None:
        self._builder.warn(message)

    def _run_to_layer(self, command: Command) -> Layer:
        changes, mounted_on = self._builder.machine.run(command, self._image.layers)
        path = self._builder.place / f"{secrets.token_hex(8)}.layer"
        normalized(changes, path, missing(self._image.files, mounted_on))
        changes.unlink()
        return layer_of(path)

    def _with_bind_content(self, mount: Mount) -> Mount:
        """Attach the source files to a bind mount. Other mounts are returned unchanged."""
        if mount.kind != BIND:
            return mount
        builder, image = self._builder, images.empty()
        origin = self.origin(mount.says["from"]) if mount.says.get("from") else builder.context
        source = mount.says.get("source") or "/"
        matches = origin.find(source)
        if [name for name, _ in matches] not in ([normalize_member_path(source)], ["."]):
            raise BuildError(f'--mount: the source "{source}" was not found; wildcards are not supported')
        copying = Copying(image.files, builder.context, builder.place, builder.plan.mtime, builder.warn)
        copying.do(Copy([source], f"/{BOUND}", into=False, origin=origin))
        if normalize_member_path(source):  # unlike COPY, a mount shows the source directory's own mode and owner
            image.files.add(BOUND, origin.entry(matches[0][1]))
        settle(image, builder.place)
        return replace(mount, content=image.layers[0])
