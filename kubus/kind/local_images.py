"""Saves images from the user's container engine as archives."""

import contextlib
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from kubus import progress
from kubus.images.stale_builds import scratch_directory
from kubus.kind import KindError
from kubus.node.images.image_names import is_valid_reference, with_default_tag
from kubus.runtime.system.command import find_program

PROVIDERS = ("docker", "podman", "nerdctl")


@contextlib.contextmanager
def saved_images(names: Sequence[str], data_dir: Path) -> Iterator[list[Path]]:
    """Yield a temporary archive for each image. Raises KindError.

    Call this outside the namespaces of a rootless cluster, in which the engine may be unreachable.
    """
    provider = os.environ.get("KIND_EXPERIMENTAL_PROVIDER", "")
    candidates = (provider,) if provider in PROVIDERS else PROVIDERS
    if not (program := next(filter(None, map(find_program, candidates)), None)):
        raise KindError(f"{candidates[0]} is not installed; load an archive with image-archive instead")
    with scratch_directory(data_dir) as scratch:
        archives = {name: scratch / f"{index}.tar" for index, name in enumerate(names)}
        for name, archive in archives.items():
            if not is_valid_reference(name):
                raise KindError(f"{name!r} is not a valid image name")
            with progress.waiting(f"Waiting for {name} to be saved"), archive.open("wb") as output:
                command = [program, "save", with_default_tag(name)]
                done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.PIPE)
            if done.returncode:
                raise KindError(f'image: "{name}" not present locally: {done.stderr.decode(errors="replace").strip()}')
        yield list(archives.values())
