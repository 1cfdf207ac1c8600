"""The implementation of `kubus image build`: build an image from a directory and load it onto all local nodes."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from kubus import progress
from kubus.images.archive_writer import is_built_archive, write_image_archive
from kubus.images.build_secrets import read_secrets
from kubus.images.builder import Builder
from kubus.images.cache import LayerCache
from kubus.images.container import RunCommand
from kubus.images.dockerfile import load_dockerfile
from kubus.images.errors import BuildError
from kubus.images.image import Image
from kubus.images.image_commands import ImageCommandError
from kubus.images.layers import Layer
from kubus.images.loop import BuildLoop
from kubus.images.nodes import BuildNodes
from kubus.images.stale_builds import layer_cache_directory, scratch_directory
from kubus.node.errors import ContainerRuntimeError
from kubus.runtime.process.open_files import CONTAINER_OPEN_FILES, raise_open_files_limit
from kubus.runtime.system.output_files import check_can_overwrite, open_output_file

if TYPE_CHECKING:
    from kubus.images.logins import Logins
    from kubus.images.runner import CommandRunner

OUTPUT_FILE_MODE = 0o666  # before the umask


class LocalBuildHost:
    """The `BuildHost` implementation that uses the local nodes. It loads only the code that the build needs."""

    def __init__(
        self,
        nodes: BuildNodes,
        scratch_dir: Path,
        loop: BuildLoop,
        secrets: Mapping[str, bytes],
        logins: Logins | None,
        warn: Callable[[str], None],
    ) -> None:
        self._nodes, self._scratch_dir, self._loop = nodes, scratch_dir, loop
        self._secrets, self._logins, self.warn = secrets, logins, warn
        self._commands: CommandRunner | None = None

    def close(self) -> None:
        if self._commands:
            self._commands.close()

    def fetch_image(self, reference: str) -> Image:
        return self._loop.run(self._nodes.fetch_base(reference, self._logins, self.warn))

    def download(self, address: str, path: Path, digest: str) -> None:
        """Download a URL from within the node's network namespace, which RUN also uses."""
        from kubus.images.downloads import download

        self._enter_node()
        with progress.step(f"Downloading {address}"):
            download(address, path, digest)

    def run(self, command: RunCommand, layers: Sequence[Layer], show: Callable[[str], None]) -> tuple[Path, list[str]]:
        return self._enter_node().run(command, layers, show)

    def _enter_node(self) -> CommandRunner:
        from kubus.images.runner import CommandRunner

        if self._commands is None:
            node = self._loop.run(self._nodes.first())
            self._commands = CommandRunner(node, self._scratch_dir, self._loop, self._secrets)
        return self._commands


def build_image(
    data_dir: Path,
    folder: Path,
    name: str,
    *,
    dockerfile: Path | None = None,
    arguments: Mapping[str, str] | None = None,
    target: str = "",
    output: Path | None = None,
    use_cache: bool = True,
    secrets: Sequence[str] = (),
    logins: Logins | None = None,
    warn: Callable[[str], None] = lambda message: None,
) -> str:
    """Build an image and load it onto every node, or write it to `output`. Return its ID. Raises ImageCommandError.

    If `use_cache` is false, no cached layer is used. `secrets` uses the syntax of `--secret`. A RUN moves the whole
    process into a node's network namespace and a private mount namespace, so the process should do nothing else.
    """
    raise_open_files_limit(CONTAINER_OPEN_FILES)  # RUN inherits it
    try:
        plan = load_dockerfile(folder, dockerfile, arguments, target)
        known = read_secrets(secrets)
        if output is not None:
            check_can_overwrite(output, is_built_archive)
        with (
            scratch_directory(data_dir) as scratch_dir,
            closing(BuildLoop()) as loop,
            BuildNodes(data_dir, scratch_dir, loop) as nodes,
            closing(LocalBuildHost(nodes, scratch_dir, loop, known, logins, warn)) as host,
        ):
            cache = LayerCache(layer_cache_directory(data_dir, scratch_dir), used=use_cache)
            image = Builder(folder, plan, scratch_dir, host, cache).build(name)
            if output is None:
                with progress.step("Loading the image into the nodes"):
                    loop.run(nodes.store_image(image))
            else:
                with (
                    progress.step(f"Writing {output}"),
                    open_output_file(output, is_built_archive, OUTPUT_FILE_MODE) as file,
                ):
                    write_image_archive(image, file)
    except (BuildError, ContainerRuntimeError) as error:
        raise ImageCommandError(str(error)) from error
    except OSError as error:
        raise ImageCommandError(f"the image was not written: {error}") from error
    return image.id
