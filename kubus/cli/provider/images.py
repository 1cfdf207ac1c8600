"""`kubus image` for a cluster whose nodes are containers. Each worker has its own images."""

import os
import shutil
import tempfile

import click

from kubus.cli.provider.invocation import Invocation
from kubus.cluster import exits
from kubus.cluster.provider import docker
from kubus.cluster.provider.docker import ProviderError
from kubus.node.images.image_names import with_default_tag


def on_each_worker(call: Invocation) -> int:
    return call.run_on_each("kubelet")


def import_image(call: Invocation) -> int:
    """Every worker reads the archive, so a pipe or an image of Docker becomes a file first."""
    source = call.values["archive"]
    if source != "-" and os.path.isfile(source):
        return on_each_worker(call)
    with tempfile.NamedTemporaryFile(prefix="kubus-", suffix=".tar") as archive:
        if source == "-" or os.path.exists(source):
            with click.open_file(source, "rb") as stream:
                shutil.copyfileobj(stream, archive)
            archive.flush()
        else:
            docker.run("save", f"--output={archive.name}", "--", with_default_tag(source))
        call.values["archive"] = archive.name
        return on_each_worker(call)


def build_image(call: Invocation) -> int:
    """Build on the first worker. With several workers, pass the image to each as an archive."""
    from kubus.cli.nodes.image import import_archive

    call.variables |= {name: os.environ[name] for name in call.values.get("arguments", ()) if name in os.environ}
    builder, *others = call.machines("kubelet")
    if not others or "output" in call.values:
        return call.run(builder)
    if call.values.get("restart"):
        raise ProviderError("--restart is not available with several workers in containers", exits.USAGE)
    with tempfile.NamedTemporaryFile(prefix="kubus-", suffix=".tar") as archive:
        call.values["output"] = archive.name
        if failure := call.run(builder):
            return failure
        call.name, call.command, call.values = "image import", import_archive, {"archive": archive.name}
        return on_each_worker(call)
