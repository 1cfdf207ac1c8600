"""Decides where a command runs for a cluster whose nodes are containers.

A command that is a client of the bus runs on the host. One that needs a machine's files or namespaces has a route,
which mostly just selects containers. Each route returns the exit status, and raises ProviderError.
"""

import socket
from collections.abc import Callable
from pathlib import Path

import click

from kubus.cli.nodes.image_cache import refuse_empty_variable
from kubus.cli.provider.images import build_image, import_image, on_each_worker, prune_images, remove_image
from kubus.cli.provider.invocation import Invocation
from kubus.cli.provider.lifecycle import exit_on_provider_error, print_data_of, print_note
from kubus.cli.provider.refusals import refuse_if_unavailable
from kubus.cli.shared_options import command_name, echo
from kubus.cluster import exits
from kubus.cluster.provider import FORWARDED_VARIABLE, daemon, host_checks, lifecycle, record, sockets
from kubus.cluster.provider.docker import ProviderError

Route = Callable[[Invocation], int]

BUS_CLIENTS = (
    *("actor isolate", "actor start", "actor stop", "kill", "restart", "status"),
    *("call", "chaos", "history", "logs", "problems", "tap", "time advance", "trace"),
)
ON_HOST = (*BUS_CLIENTS, "up", "down", "kubeconfig", "kubectl", "snapshot restore")


def run_in_containers(context: click.Context, data_dir: Path) -> None:
    """Run the command and exit, or return if it runs on the host."""
    name = command_name(context)
    refuse_if_unavailable(context)
    if name in BUS_CLIENTS:
        with exit_on_provider_error():
            if warning := record.load(data_dir).describe_release_mismatch():
                print_note(warning)
    if name in ON_HOST:
        return
    with exit_on_provider_error():
        if name == "doctor":
            warn_about_host(record.load(data_dir).subnet)
        raise SystemExit(ROUTES[name](Invocation(context, data_dir.absolute())))


def warn_about_host(subnet: str) -> None:
    """Print the problems that no node can see. They may be the reason why no container runs."""
    for problem in (*daemon.find_problems(), *(host_checks.of_subnet(subnet) if subnet else ())):
        print_note(f"Warning: {problem}.")


def on_control_plane(call: Invocation) -> int:
    return call.run(call.first("apiserver"))


def on_first_worker(call: Invocation) -> int:
    return call.run(call.first("kubelet"))


def change_image_cache(call: Invocation) -> int:
    refuse_empty_variable()  # the container does not get the variable
    return on_first_worker(call)


def save_snapshot(call: Invocation) -> int:
    from kubus.cli.provider import snapshot  # loads the datastore

    return snapshot.save(call)


def shell(call: Invocation) -> int:
    node = call.values.get("node")
    return call.run(call.record.machine_of(node) if node else call.first("kubelet"))


def ui(call: Invocation) -> int:
    """The dashboard accepts only requests for its own port, so the host uses the same one."""
    machine = call.first("apiserver")
    try:
        listener = socket.create_server(("127.0.0.1", int(call.values.get("port", 0))))
    except OSError as error:
        raise ProviderError(f"cannot open the dashboard's port: {error.strerror}") from error
    port = call.values["port"] = str(listener.getsockname()[1])
    with sockets.forwarding([sockets.Forward(listener, call.container(machine), f"TCP:127.0.0.1:{port}")]):
        return call.run(machine)


def add_node(call: Invocation) -> int:
    with lifecycle.locked(call.data_dir, echo) as cluster:
        cluster.add_worker(call.values["name"], call.values.get("like"))
    return exits.OK


def remove_node(call: Invocation) -> int:
    name = call.values["name"]
    machine = call.record.machine_of(name)
    if machine.is_control_plane or machine.ports:
        reason = "a part of the control plane" if machine.is_control_plane else "the cluster's published ports"
        raise ProviderError(f"{name} cannot be removed, because its container has {reason}")
    call.variables[FORWARDED_VARIABLE] = "1"
    if not machine.has_left and (failure := on_control_plane(call)):
        return failure
    with lifecycle.locked(call.data_dir, print_note) as cluster:
        for volume, data in cluster.remove_machine(name).items():
            print_data_of(f"Kept the Docker {volume}", data)
            print_note(f"`kubus node add {name}` uses it again, and a purge of the cluster deletes it.")
    return exits.OK


ROUTES: dict[str, Route] = {
    **dict.fromkeys(
        ("member list", "member add", "member remove", "certs rotate-token-key", "time show"), on_control_plane
    ),
    **{f"encryption {verb}": on_control_plane for verb in ("status", "enable", "disable", "rotate", "rewrite")},
    **dict.fromkeys(("node list", "node drain", "node cordon", "node uncordon"), on_control_plane),
    **dict.fromkeys(("doctor", "certs check-expiration"), Invocation.run_on_each),
    "snapshot save": save_snapshot,
    "shell": shell,
    "ui": ui,
    "image list": on_each_worker,
    "image cache list": on_first_worker,
    **dict.fromkeys(("image cache clear", "image cache limit"), change_image_cache),
    "image remove": remove_image,
    "image prune": prune_images,
    "image import": import_image,
    "image build": build_image,
    "node add": add_node,
    "node remove": remove_node,
}
