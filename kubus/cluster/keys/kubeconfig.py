"""Generates the administrator's kubeconfig, with embedded certificates so that the file is portable.

Its server is the balancer if there is one, and otherwise the first API server. With several API servers, each also has
a context named NAME-NODE.

With port 0 in the config, the actor writes its address to DATA/actors/NAME/endpoint once it listens. Until then,
`server_url` raises `EndpointUnknownError`.
"""

import base64
import zlib
from collections.abc import Collection, Mapping
from pathlib import Path

from kubus.api.addresses import (
    Address,
    apiserver_address,
    balancer_bind,
    connectable_address,
    nodes_of_role,
    parse_address,
)
from kubus.api.config import ClusterConfig
from kubus.cluster.keys import kubeconfig_merge
from kubus.cluster.keys.pki_files import ADMIN_RSA, PkiPaths
from kubus.cluster.named_clusters import cluster_name, kind_name
from kubus.path_checks import is_symlink, path_exists
from kubus.runtime.system.files import make_directory, write_if_changed
from kubus.runtime.user_files.files import UserFileError, decode_text
from kubus.runtime.user_files.writing import dump_yaml

ADMIN_DIRECTORY = "admin"  # in the data dir
FILE_MODE = 0o600  # it holds the administrator's private key


class EndpointUnknownError(Exception):
    """The API server has not yet reported which port it listens on."""


def path(data_dir: Path) -> Path:
    """Return the path of the cluster's kubeconfig."""
    return Path(data_dir) / "kubeconfig"


def context_name(data_dir: Path, config: ClusterConfig) -> str:
    """Return the cluster's context: kind-NAME or kubus-NAME for a named cluster, and otherwise the config's `name`."""
    if name := kind_name(Path(data_dir), config.kind_name or ""):
        return f"kind-{name}"
    name = cluster_name(Path(data_dir))
    return f"kubus-{name}" if name else config.name


def server_url(data_dir: Path, config: ClusterConfig, here: Collection[str] = ()) -> str:
    """Return the API URL for clients on this machine. Raises EndpointUnknownError until a server with port 0 listens.

    `here` lists this machine's nodes. Empty means all nodes.
    """
    return f"https://{_first_known_address(data_dir, _listen_addresses(config, here or config.nodes))}"


def api_server_urls(data_dir: Path, config: ClusterConfig) -> dict[str, str]:
    """Return the known URLs of the API servers, by node."""
    found = {}
    for node in nodes_of_role(config, "apiserver"):
        address = _listen_address_if_known(data_dir, f"apiserver@{node}", apiserver_address(config, node))
        if address is not None:
            found[node] = f"https://{address}"
    return found


def build_kubeconfig(
    pki: PkiPaths,
    server: str,
    cluster: str,
    user: str = "admin",
    others: Mapping[str, str] | None = None,
    login: str = "",
) -> str:
    """Return a kubeconfig as YAML, with the PKI's certificate and key for `user` embedded.

    `others` holds the URLs, by node, of servers that get a separate context. `login` names the user's entry.
    """
    login = login or f"{cluster}-{user}"
    urls = {cluster: server, **{f"{cluster}-{node}": url for node, url in (others or {}).items()}}
    # A data directory of release 0.5.0 or earlier gets the RSA key at its next start.
    pair = ADMIN_RSA if user == "admin" and path_exists(pki.crt(ADMIN_RSA)) else user
    authority = _read_base64(pki.ca_crt)
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {"name": name, "cluster": {"certificate-authority-data": authority, "server": url}}
            for name, url in urls.items()
        ],
        "users": [
            {
                "name": login,
                "user": {
                    "client-certificate-data": _read_base64(pki.crt(pair)),
                    "client-key-data": _read_base64(pki.key(pair)),
                },
            }
        ],
        "contexts": [{"name": name, "context": {"cluster": name, "user": login}} for name in urls],
        "current-context": cluster,
    }
    return dump_yaml(document)


def with_user_credentials(administrators: str, user: str, certificate: bytes, key: bytes) -> str:
    """Return the administrator's kubeconfig with another user's credentials."""
    document = kubeconfig_merge.parse_kubeconfig(administrators)
    login = f"{document['current-context']}-{user}"
    credentials = {"client-certificate-data": certificate, "client-key-data": key}
    encoded = {name: base64.b64encode(content).decode() for name, content in credentials.items()}
    document["users"] = [{"name": login, "user": encoded}]
    for context in document["contexts"]:
        context["context"]["user"] = login
    return dump_yaml(document)


def render(data_dir: Path, config: ClusterConfig, here: Collection[str] = ()) -> str:
    """Return the administrator's kubeconfig for this machine. Raises EndpointUnknownError, OSError."""
    is_kind = kind_name(Path(data_dir), config.kind_name or "")  # kind has one cluster, user and context of one name
    others = api_server_urls(data_dir, config) if len(nodes_of_role(config, "apiserver")) > 1 and not is_kind else {}
    return build_kubeconfig(
        PkiPaths(Path(data_dir) / "pki"),
        server_url(data_dir, config, here),
        context_name(data_dir, config),
        others=others,
        login=context_name(data_dir, config) if is_kind else "",
    )


def write(data_dir: Path, config: ClusterConfig, here: Collection[str] = ()) -> Path:
    """Write DATA/kubeconfig and return its path. Raises EndpointUnknownError or OSError.

    The path is a symbolic link into a subdirectory. A directory can be hidden from Pods that mount the data directory,
    but a file that gets replaced cannot.
    """
    target = path(data_dir)
    directory = target.with_name(ADMIN_DIRECTORY)
    make_directory(directory, 0o700)
    content = _merge_user_additions(target, render(data_dir, config, here))
    write_if_changed(directory / target.name, content, FILE_MODE)
    if not is_symlink(target):
        beside = directory / "link"
        beside.unlink(missing_ok=True)
        beside.symlink_to(f"{ADMIN_DIRECTORY}/{target.name}")
        beside.replace(target)
    return target


def _merge_user_additions(target: Path, content: str) -> str:
    """Return `content` plus the entries that the user added to the existing kubeconfig `target`.

    kubectl adds entries when $KUBECONFIG names that file. A file that cannot be merged is saved in the directory
    `admin` instead.
    """
    existing = target.read_bytes() if path_exists(target) else b""
    if not existing or existing == content.encode():
        return content
    try:
        before = decode_text(existing, target)
        return content if kubeconfig_merge.is_generated_by_kubus(before) else kubeconfig_merge.merge(before, content)
    except kubeconfig_merge.MergeError, UserFileError:
        write_if_changed(
            target.with_name(ADMIN_DIRECTORY) / f"kubeconfig.saved-{zlib.crc32(existing):08x}", existing, FILE_MODE
        )
        return content


def _listen_addresses(config: ClusterConfig, here: Collection[str]) -> dict[str, Address]:
    """Return the addresses of this machine's load balancers by name, or those of the API servers if it has none."""
    balancers = [node for node in nodes_of_role(config, "balancer") if node in here]
    if balancers:
        return {f"balancer@{node}": connectable_address(balancer_bind(config, node)) for node in balancers}
    nodes = sorted(nodes_of_role(config, "apiserver"), key=lambda node: node not in here)
    return {f"apiserver@{node}": apiserver_address(config, node) for node in nodes}


def _first_known_address(data_dir: Path, listen_addresses: Mapping[str, Address]) -> Address:
    for name, address in listen_addresses.items():
        if (known := _listen_address_if_known(data_dir, name, address)) is not None:
            return known
    raise EndpointUnknownError(f"the API address is unknown: none of {', '.join(listen_addresses)} listens yet")


def _listen_address_if_known(data_dir: Path, name: str, address: Address) -> Address | None:
    """Return an actor's listen address. For port 0, return the address that the actor recorded at startup, if any."""
    if address.port:
        return address
    file = Path(data_dir) / "actors" / name / "endpoint"
    return connectable_address(parse_address(file.read_text())) if path_exists(file) else None


def _read_base64(file: Path) -> str:
    return base64.b64encode(file.read_bytes()).decode()
