"""`kubus image` for a cluster whose nodes are containers. Each worker has its own images."""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import IO

import click

from kubus import progress
from kubus.cli.provider.invocation import Invocation
from kubus.cli.shared_options import echo_data, exit_on_error
from kubus.cluster import exits
from kubus.cluster.provider import docker
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.resources import csv_row
from kubus.node.images.image_names import with_default_tag

MAX_SECRET_BYTES = 100 * 1024  # a secret travels in an environment variable, which Linux limits to 128 KiB


def on_each_worker(call: Invocation) -> int:
    return call.run_on_each("kubelet")


def _require_all_workers(call: Invocation) -> None:
    """A stopped worker would come back with an earlier image under the same name, and run it unnoticed."""
    for machine in call.machines("kubelet"):
        call.container(machine)


def remove_image(call: Invocation) -> int:
    _require_all_workers(call)
    return on_each_worker(call)


def prune_images(call: Invocation) -> int:
    """List the workloads from here, because a worker may not."""
    from kubus.cli.nodes.image_prune import fetch_workloads

    with tempfile.NamedTemporaryFile("w", prefix="kubus-", suffix=".json") as file:
        if "workloads" not in call.values:
            json.dump({"items": fetch_workloads(call.data_dir)}, file)
            file.flush()
            call.values["workloads"] = file.name
        return on_each_worker(call)


def import_image(call: Invocation) -> int:
    """Every worker reads the archive, so a pipe or an image of Docker becomes a file first."""
    _require_all_workers(call)
    source = call.values["archive"]
    if source != "-" and os.path.isfile(source):
        return on_each_worker(call)
    with tempfile.NamedTemporaryFile(prefix="kubus-", suffix=".tar") as archive:
        if source == "-" or os.path.exists(source):
            with click.open_file(source, "rb") as stream:
                shutil.copyfileobj(stream, archive)
            archive.flush()
        # The `docker` of a snap package cannot open this process's temporary files.
        elif subprocess.call(docker.command("save", "--", with_default_tag(source)), stdout=archive):
            raise ProviderError(f"{source} is not a file, and `docker save` did not export it")
        call.values["archive"] = archive.name
        return on_each_worker(call)


def build_image(call: Invocation) -> int:
    """Build on the first worker, and restart the workloads from here, because a worker may not."""
    from kubus.cli.nodes.image import image_name, restart_outdated_workloads
    from kubus.images.errors import BuildError

    call.values["name"] = image_name(call.values.get("name"), call.values.pop("tags", ()))
    if call.values.get("watch"):
        from kubus.cli.nodes.image_watch import build_after_each_edit

        file = Path(call.values["file"]) if "file" in call.values else None
        build_after_each_edit(Path(call.values["folder"]), file, has_output="output" in call.values)
    call.variables |= {name: os.environ[name] for name in call.values.get("arguments", ()) if name in os.environ}
    with exit_on_error(BuildError, OSError), progress.waiting("Listing the files of the build"):
        _select_context(call)
        _pass_secrets(call)
    _pass_logins(call)
    if "output" in call.values:
        return call.run(call.first("kubelet"))
    _require_all_workers(call)
    name, restart = call.values["name"], call.values.get("restart")
    call.values["restart"] = False
    with tempfile.TemporaryFile() as output:
        if failure := _build_for_all_workers(call, output):
            return failure
        output.seek(0)
        echo_data(result := output.read().decode(), nl=False)
    restart_outdated_workloads(call.data_dir, name, result.split()[-1], restart)
    return exits.OK


def _build_for_all_workers(call: Invocation, output: IO[bytes]) -> int:
    """With several workers, pass the image to each as an archive. `output` receives the image's name and ID."""
    from kubus.cli.nodes.image import import_archive

    if len(call.machines("kubelet")) == 1:
        return call.run(call.first("kubelet"), output=output)
    with tempfile.NamedTemporaryFile(prefix="kubus-", suffix=".tar") as archive:
        call.values["output"] = archive.name
        if failure := call.run(call.first("kubelet"), output=output):
            return failure
        call.name, call.command, call.values = "image import", import_archive, {"archive": archive.name}
        call.variables, call.members = {}, {}
        with open(os.devnull, "wb") as names:  # the build has printed the name
            failed = [machine.name for machine in call.machines("kubelet") if call.run(machine, output=names)]
    if failed:
        raise ProviderError(f"the new image did not reach {', '.join(failed)}; remove the cause, and build again")
    return exits.OK


def _select_context(call: Invocation) -> None:
    """Send only what the ignore file leaves, with that file and the Dockerfile. Raises BuildError and OSError."""
    from kubus.images.context import BuildContext
    from kubus.images.dockerfile import find_default_dockerfile

    folder, named = Path(os.path.abspath(call.values["folder"])), call.values.get("file")
    dockerfile = Path(os.path.abspath(named)) if named else find_default_dockerfile(folder)
    context = BuildContext(folder, dockerfile)
    call.members = {path: [] for path in (dockerfile, context.ignore_file) if path}
    call.members[folder] = [name for name in context.walk(".") if folder / name not in call.members]


def _pass_logins(call: Invocation) -> None:
    from kubus.cli.nodes.image import fetch_logins
    from kubus.images.logins import as_variables

    values = call.values
    file = Path(values["file"]) if "file" in values else None
    logins = fetch_logins(Path(values["folder"]), file, values.get("arguments", ()), values.get("target", ""))
    call.variables |= as_variables(logins)


def _pass_secrets(call: Invocation) -> None:
    """Use environment variables, so that no secret is written to a container's disk. Raises BuildError."""
    from kubus.images.build_secrets import read_secrets

    options = []
    for number, (name, secret) in enumerate(read_secrets(call.values.get("secrets", ())).items()):
        text, variable = secret.decode(errors="replace"), f"KUBUS_SECRET_{number}"
        if text.encode() != secret or "\0" in text or len(secret) > MAX_SECRET_BYTES:
            limit = f"UTF-8 text of at most {MAX_SECRET_BYTES} bytes"
            raise ProviderError(f"--secret {name}: with nodes in containers, a secret must be {limit}")
        call.variables[variable] = text
        options.append(csv_row([f"id={name}", f"env={variable}"]))
    call.values["secrets"] = options
