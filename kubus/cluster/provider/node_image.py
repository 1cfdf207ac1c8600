"""Builds the image of the node containers from the Dockerfile in this package and the installed release.

The tag contains a hash of the build's inputs, so an image is reused until the installation changes.
"""

import functools
import hashlib
import io
import json
import os
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import kubus
from kubus.cluster.machine.install import PREREQUISITES, packages_of
from kubus.cluster.provider import daemon, docker, host_network
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import IMAGE_REPOSITORY
from kubus.runtime.release import VERSION
from kubus.runtime.system.output_files import open_output_file

RELEASE_LABEL = "dev.kubus.release"
IMAGE_VARIABLE = "KUBUS_NODE_IMAGE"
BASE_IMAGE_VARIABLE = "KUBUS_NODE_BASE_IMAGE"
PACKAGES = (
    *packages_of(PREREQUISITES),
    "ca-certificates",
    "curl",
    "e2fsprogs",
    "kmod",
    "procps",
    "socat",
    "tini",
)


def requirements() -> list[str]:
    """Return the tested versions of the dependencies, with kubectl for `kubus shell` and chaos probes.

    The image is an environment of Kubus' own, so no later release of a library may break its build.
    """
    lines = Path(__file__).with_name("requirements.txt").read_text().splitlines()
    return [line for line in lines if not line.startswith("#")]


def provide(prebuilt: str | None, report: Callable[[str], None]) -> str:
    """Return the name of an image that the daemon has, after a pull or a build if needed. Raises ProviderError."""
    if prebuilt := prebuilt or os.environ.get(IMAGE_VARIABLE):
        _check_prebuilt(prebuilt, report)
        return prebuilt
    return build(report)


def exists(name: str) -> bool:
    try:
        docker.run("image", "inspect", "--", name)
    except ProviderError:  # any other failure recurs in the pull or build
        return False
    return True


def build(report: Callable[[str], None]) -> str:
    """Return the name of this installation's image, and build it if the daemon lacks it. Raises ProviderError."""
    name, arguments, files = build_inputs()
    if not docker.lines("image", "ls", "--quiet", name):
        report(f"Building the node image {name}. This takes a few minutes, once for each release.")
        network = host_network.of_shell()
        for warning in network.warnings:
            report(f"Warning: {warning}.")
        proxies, variables = network.build_options(os.environ)
        words = ("build", "--force-rm", f"--tag={name}", *arguments, *proxies, "-")
        context = _build_context({**files, "build-ca.crt": network.certificates})
        _run_with_progress(*words, stdin=context, variables=variables)
    return name


@functools.cache
def build_inputs() -> tuple[str, list[str], dict[str, bytes]]:
    """Return the name of this installation's image, and the arguments and files of its build. Raises OSError."""
    arguments = [f"--build-arg=PACKAGES={' '.join(PACKAGES)}", f"--label={RELEASE_LABEL}={VERSION}"]
    if base := os.environ.get(BASE_IMAGE_VARIABLE):
        arguments.append(f"--build-arg=BASE_IMAGE={base}")
    files = dict(_context_files())
    digest = hashlib.sha256(repr((arguments, [(path, len(content)) for path, content in files.items()])).encode())
    for content in files.values():
        digest.update(content)
    return f"{IMAGE_REPOSITORY}:{VERSION}-{digest.hexdigest()[:12]}", arguments, files


def export(name: str, output: Path) -> None:
    """Write an image's archive. Raises ProviderError."""
    try:
        with open_output_file(output, is_export, 0o666) as file:
            if status := subprocess.run(docker.command("save", name), stdout=file).returncode:
                raise ProviderError(f"`docker save` exited with status {status}")
    except OSError as error:
        raise ProviderError(f"{output} was not written: {error.strerror}") from error


def is_export(path: Path) -> bool:
    """Return whether a file is an archive of only a node image, which a new export may replace. Raises OSError."""
    try:
        with tarfile.open(path) as archive:
            (image,) = json.load(archive.extractfile("manifest.json") or io.BytesIO())
            return str(image["RepoTags"][0]).startswith(f"{IMAGE_REPOSITORY}:")
    except tarfile.TarError, LookupError, TypeError, ValueError:
        return False


def _check_prebuilt(name: str, report: Callable[[str], None]) -> None:
    if not exists(name):
        if name.startswith(f"{IMAGE_REPOSITORY}:"):
            raise ProviderError(f"Docker has no image {name}, and no registry has it; load it with `docker load`")
        report(f"Pulling the node image {name}.")
        _run_with_progress("pull", "--", name)
    (image,) = docker.inspect("image", name)
    needed = daemon.architecture_of(docker.info())
    if needed in daemon.ARCHITECTURES.values() and image["Architecture"] != needed:
        found = f"is for {image['Architecture']}, and Docker runs on {needed}"
        raise ProviderError(f"{name} {found}; create one with `kubus node image`")
    if (release := (image["Config"].get("Labels") or {}).get(RELEASE_LABEL)) != VERSION:
        found = f"is for Kubus {release}" if release else "is not a node image of Kubus"
        raise ProviderError(f"{name} {found}, and this is Kubus {VERSION}; create one with `kubus node image`")


def _run_with_progress(*words: str, stdin: bytes = b"", variables: Mapping[str, str] | None = None) -> None:
    environment = {**os.environ, **(variables or {})}
    if status := subprocess.run(docker.command(*words), input=stdin, env=environment, stdout=sys.__stderr__).returncode:
        raise ProviderError(f"cannot get the node image: `docker {words[0]}` exited with status {status}")


def _build_context(files: dict[str, bytes]) -> bytes:
    """Return a tar archive that depends only on the content of the files."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def _context_files() -> Iterator[tuple[str, bytes]]:
    yield "Dockerfile", Path(__file__).with_name("Dockerfile").read_bytes()
    yield "requirements.txt", "\n".join(requirements()).encode()
    package = os.path.dirname(kubus.__file__)  # each new cluster reads 2,000 files, for which pathlib is too slow
    for directory, directories, names in os.walk(package, followlinks=True):  # a checkout has links
        directories[:] = sorted(set(directories) - {"__pycache__"})
        for name in sorted(names):
            with open(f"{directory}/{name}", "rb", buffering=0) as file:
                yield f"kubus{directory.removeprefix(package)}/{name}", file.readall()
