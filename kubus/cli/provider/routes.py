"""Decides where a command runs for a cluster whose nodes are containers. A command without a route is refused.

A command acts on the machine on which it runs, as in any cluster of several machines. So a route mostly just selects
containers. Each route returns the exit status, and raises ProviderError.
"""

import json
import socket
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

import click

from kubus.bus.address import node_of
from kubus.cli.provider.images import build_image, import_image, on_each_worker
from kubus.cli.provider.invocation import NODE_VARIABLE, Invocation, command_name
from kubus.cli.provider.lifecycle import describe_ports, exit_on_provider_error, print_data_of, print_note
from kubus.cli.shared_options import echo, echo_data, fail
from kubus.cluster import exits
from kubus.cluster.provider import FORWARDED_VARIABLE, host_files, lifecycle, sockets
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Machine

Route = Callable[[Invocation], int]

# `call` is among them, because a worker's container has only the permissions of its kubelet.
ON_HOST = ("up", "down", "kubeconfig", "call", "chaos", "snapshot restore")
# Parameters that need something of the host that a container cannot reach.
REFUSED_PARAMETERS = {
    "down": ("only",),
    "image build": ("secrets",),
    "kubeconfig": ("user",),
    "node add": ("address", "output"),
    "trace": ("otlp",),
    "ui": ("opens",),
    "up": ("only", "bundle", "join"),
}


def run_in_containers(context: click.Context, data_dir: Path) -> None:
    """Run the command and exit, or return if it runs on the host."""
    name = command_name(context)
    refuse_unsupported_parameters(context)
    if name in ON_HOST:
        return
    if name not in ROUTES:
        fail(f"the command {name} is not available for a cluster whose nodes are containers", exits.USAGE)
    with exit_on_provider_error():
        raise SystemExit(ROUTES[name](Invocation(context, data_dir.absolute())))


def refuse_unsupported_parameters(context: click.Context) -> None:
    for parameter in context.command.params:
        is_refused = parameter.name in REFUSED_PARAMETERS.get(command_name(context), ())
        if is_refused and context.get_parameter_source(parameter.name or "") is click.core.ParameterSource.COMMANDLINE:
            option = max(parameter.opts, key=len)
            fail(f"{option} is not available for a cluster whose nodes are containers", exits.USAGE)


# -- the selection of containers


def on_control_plane(call: Invocation) -> int:
    return call.run(call.first("apiserver"))


def on_all_at_once(call: Invocation) -> int:
    return call.run(*filter(call.is_running, call.machines()))


def on_machine_of_actor(call: Invocation) -> int:
    return call.run(_machine_of(call, [call.values["actor"]]))


def _machine_of(call: Invocation, names: Iterable[str]) -> Machine:
    """Return the one machine of some actors, roles or nodes. The control plane reports a name that is unknown."""
    found = [
        machine
        for machine in call.machines()
        if any(
            {name, node_of(name)} & machine.nodes.keys()
            or machine.has_role("kubelet" if name == "containerd" else name)
            for name in names
        )
    ]
    if len(found) > 1:
        nodes = ", ".join(machine.name for machine in found)
        raise ProviderError(
            f"this selects actors in the containers of {nodes}, and a command runs in one; name an actor with its "
            f"node, or set {NODE_VARIABLE} to a node",
            exits.USAGE,
        )
    return found[0] if found else call.first("apiserver")


# -- commands that need more


def status(call: Invocation) -> int:
    if call.values.get("output") != "json":
        return call.run_on_each(describe=describe_ports)
    merged: dict[str, object] = {}
    worst = exits.OK
    for machine in call.machines():
        with tempfile.TemporaryFile() as output:
            worst = max(worst, call.run(machine, output=output))
            output.seek(0)
            for key, value in json.loads(output.read() or "{}").items():  # lists are joined; otherwise the first counts
                before = merged.get(key)
                merged[key] = before + value if isinstance(before, list) else before or value
    echo_data(json.dumps(merged, indent=2))
    return worst


def restart(call: Invocation) -> int:
    names = call.values.get("names", ())
    if call.values.get("masters") and names:
        raise ProviderError("with nodes in containers, use --masters and names in separate commands", exits.USAGE)
    machines = call.machines("apiserver") if call.values.get("masters") else [_machine_of(call, names)]
    for machine in machines:
        host_files.copy_config_files(call.container(machine), call.record.requested)  # the user may have edited them
        if failure := call.run(machine):
            return failure
    return exits.OK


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
    **dict.fromkeys(("history", "trace", "member list"), on_control_plane),
    **dict.fromkeys(("node list", "node drain", "node cordon", "node uncordon"), on_control_plane),
    **dict.fromkeys(("logs", "kill"), on_machine_of_actor),
    **dict.fromkeys(("image list", "image remove"), on_each_worker),
    **dict.fromkeys(("doctor", "certs check-expiration"), Invocation.run_on_each),
    "tap": on_all_at_once,
    "status": status,
    "restart": restart,
    "snapshot save": save_snapshot,
    "shell": shell,
    "ui": ui,
    "image import": import_image,
    "image build": build_image,
    "node add": add_node,
    "node remove": remove_node,
}
