"""Forwards the ports of the API server, the balancer and the etcd API from the host into a rootless cluster.

RootlessKit listens on the host and relays each connection. Its REST API is described at
https://github.com/rootless-containers/rootlesskit/blob/master/docs/api.md. The proxy forwards the ports of Services.
"""

import http.client
import json
import random
import socket
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

from kubus.api.addresses import (
    Address,
    apiserver_bind,
    balancer_bind,
    connectable_address,
    etcd_bind,
    is_loopback,
    is_unspecified,
)
from kubus.api.config import ClusterConfig, PortMappingConfig
from kubus.api.machine.free_port import NON_EPHEMERAL_PORTS, TRIES
from kubus.cluster.placement import local_nodes
from kubus.cluster.rootless.namespaces import API_SOCKET_FILE
from kubus.path_checks import path_exists
from kubus.runtime.system.user_namespace import ROOTLESS_LINK

API_SOCKET = ROOTLESS_LINK / API_SOCKET_FILE
ETCD_ENDPOINT_FILE = "etcd-endpoint"  # holds only a port, whereas other endpoint files hold HOST:PORT
API_TIMEOUT_S = 10.0  # RootlessKit normally responds immediately


class PortForwardError(OSError):
    """RootlessKit rejected a request. The message is for the user."""


def forward_control_plane_ports(config: ClusterConfig, data_dir: Path, here: Collection[str]) -> None:
    """Replace all forwarded ports with those of the control plane. Raises OSError."""
    remove_all_forwards()
    for address, key, endpoint_file in _server_ports(config, data_dir, here):
        if not (is_loopback(address.host) or is_unspecified(address.host)):
            continue  # the address of a node's network namespace
        if not address.port:
            _forward_free_port(address, endpoint_file)
            continue
        try:
            _forward_port(address)
        except PortForwardError as error:
            reason = "is already in use" if "address already in use" in str(error) else f"cannot be bound: {error}"
            raise PortForwardError(
                f"port {address.port} on {address.host} {reason}; choose another port with {key}"
            ) from error


def _server_ports(config: ClusterConfig, data_dir: Path, here: Collection[str]) -> Iterator[tuple[Address, str, Path]]:
    """Yield (listen address, name of the port setting, file that records the port) for each control-plane server."""
    actors = data_dir / "actors"
    balancers = [name for name, node in local_nodes(config, here).items() if "balancer" in node.roles]
    for name, node in local_nodes(config, here).items():
        if "apiserver" in node.roles:
            yield apiserver_bind(config, name), "apiserver.port or --port", actors / f"apiserver@{name}/endpoint"
        if name in balancers[:1]:  # the others share its port
            yield balancer_bind(config, name), "balancer.port or --port", actors / f"balancer@{name}/endpoint"
        if "state" in node.roles and config.state.etcd is not None:
            yield etcd_bind(config, name), "state.etcd.port", actors / f"state@{name}" / ETCD_ENDPOINT_FILE


def _forward_free_port(address: Address, endpoint_file: Path) -> None:
    """Forward a free host port into the cluster, and record the port so that the server inside listens on it."""
    previous = [int(endpoint_file.read_text().rpartition(":")[2])] if path_exists(endpoint_file) else []
    failure = None
    for port in (*previous, *random.SystemRandom().sample(NON_EPHEMERAL_PORTS, TRIES)):
        try:
            _forward_port(address._replace(port=port))
        except PortForwardError as error:
            failure = error
            continue
        endpoint_file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        endpoint_file.write_text(
            f"{port if endpoint_file.name == ETCD_ENDPOINT_FILE else address._replace(port=port)}\n"
        )
        return
    raise PortForwardError(f"cannot find a free port on {address.host}: {failure}")


def _forward_port(address: Address) -> None:
    host = "127.0.0.1" if address.host == "localhost" else address.host
    inside = connectable_address(address._replace(host=host))
    rule = {"parentIP": host, "parentPort": address.port, "childIP": inside.host, "childPort": address.port}
    _call_rootlesskit_api("POST", "/v1/ports", rule | {"proto": "tcp6" if ":" in host else "tcp4"})


def forward_to_node(mapping: PortMappingConfig, node_address: str) -> int:
    """Forward a port of the host to a node, and return its number. Raises OSError."""
    rule = {"parentIP": mapping.address, "childIP": node_address, "childPort": mapping.node_port}
    failure = None
    for port in [mapping.host_port] if mapping.host_port else random.SystemRandom().sample(NON_EPHEMERAL_PORTS, TRIES):
        try:
            _call_rootlesskit_api(
                "POST", "/v1/ports", rule | {"parentPort": port, "proto": f"{mapping.protocol.lower()}4"}
            )
        except PortForwardError as error:
            failure = error
        else:
            return port
    raise PortForwardError(str(failure))


def forwarded_tcp_ports() -> set[int]:
    """Return the host's TCP ports that lead into the cluster. Raises OSError."""
    rules = (forward["spec"] for forward in _call_rootlesskit_api("GET", "/v1/ports") or ())
    return {rule["parentPort"] for rule in rules if rule["proto"].startswith("tcp")}


def remove_all_forwards() -> None:
    """Release every port that RootlessKit listens on for this cluster. Raises OSError."""
    for forward in _call_rootlesskit_api("GET", "/v1/ports") or ():
        _call_rootlesskit_api("DELETE", f"/v1/ports/{forward['id']}")


def _call_rootlesskit_api(method: str, path: str, body: dict[str, Any] | None = None) -> Any:
    connection = http.client.HTTPConnection("rootlesskit")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.settimeout(API_TIMEOUT_S)
        connection.sock.connect(str(API_SOCKET))
        connection.request(method, path, json.dumps(body) if body is not None else None)
        response = connection.getresponse()
        content = response.read()
    if response.status >= http.client.BAD_REQUEST:
        raise PortForwardError(json.loads(content)["message"])
    return json.loads(content or "null")
