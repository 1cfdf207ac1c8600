"""Creates and unpacks join bundles: secret files with everything that a machine needs to join the cluster.

The first machine generates the CAs and all bus keys. Another machine's bundle contains the secret keys of its own
actors and all public keys. A control-plane machine also gets the CA keys, so that its API server is trusted like the
others. A worker machine gets neither a CA key nor the command line's administrator key.
"""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from kubus.api import registries
from kubus.api.addresses import MASTER_ROLES, kubelet_names, roles_of
from kubus.api.certificate_fields import extends_validity, is_same_ca
from kubus.api.config import ClusterConfig
from kubus.api.shared_keys import (
    ENCRYPTION_FILE,
    TOKEN_KEY_FILE,
    TOKEN_PUBLIC_FILE,
    KeyFileError,
    merge_encryption,
    merge_token_keys,
)
from kubus.cluster.keys import bus_keys, encryption
from kubus.cluster.keys.pki import CERTIFICATE_MODE, KEY_MODE, PkiError, PkiPaths, issue_kubelet_certificate
from kubus.path_checks import path_exists
from kubus.runtime.names import InvalidNameError, parse_node_name
from kubus.runtime.system.files import atomic_write
from kubus.runtime.system.output_files import own_file_predicate_by_content

BUNDLE_FORMAT_VERSION = 1
CA_CERT_FILE = "ca.crt"  # every machine needs it to verify API servers
CONTROL_PLANE_FILES = ("ca.crt", "ca.key", "sa.key", "sa.pub", "front-proxy-ca.crt", "front-proxy-ca.key")
OPTIONAL_FILES = (ENCRYPTION_FILE,)  # also for control-plane machines, if Secrets are encrypted
KUBELET_CERT_FILE = "kubelet.pem"  # a worker's kubelet certificate and key; control-plane machines issue their own
ETCD_FILES = ("etcd/ca.crt", "etcd/ca.key")  # for control-plane machines, if the etcd API is enabled


class BundleError(Exception):
    """A join bundle cannot be created or unpacked. The message is for the user."""


class MachineBundle(msgspec.Struct, forbid_unknown_fields=True):
    format: int
    cluster: str
    nodes: list[str]
    keys: bus_keys.Bundle
    files: dict[str, str]  # contents of PKI files, by name
    config: ClusterConfig | None = None  # lets `kubus up` run without --config; absent in bundles from release 0.1.0
    registry_files: dict[str, str] = {}  # certificates and passwords for image registries, by path
    join: bool = False  # implies `kubus up --join`
    # The datastore's cluster IDs before each reset. Absent if there was none, because earlier releases reject it.
    replaced_ids: list[str] | msgspec.UnsetType = msgspec.UNSET


def create_bundle(
    data_dir: Path, config: ClusterConfig, nodes: Sequence[str], *, replace: bool = False, join: bool = False
) -> bytes:
    """Return the join bundle for a machine that runs `nodes`. Raises BundleError, BadKeys or OSError.

    If another machine holds trusted keys for these nodes, new keys would lock it out. They are then generated only with
    `replace`.
    """
    check_bundle_nodes(data_dir, config, nodes, replace=replace)
    pki = _require_pki_with_ca_key(data_dir)
    directory = bus_keys.key_directory(data_dir)
    for node in nodes if replace else ():
        bus_keys.revoke_node_keys(directory, node)
    bus_keys.generate_missing_keys(directory, _actor_names(config, nodes))
    keys = msgspec.json.decode(bus_keys.export_key_bundle(directory, *nodes), type=bus_keys.Bundle)
    is_master = any(is_control_plane_node(config, node) for node in nodes)
    if not is_master:
        keys.secret = {name: key for name, key in keys.secret.items() if not name.startswith("cli@")}
    names = (*CONTROL_PLANE_FILES, *(ETCD_FILES if config.state.etcd else ())) if is_master else (CA_CERT_FILE,)
    if is_master:
        names += tuple(name for name in OPTIONAL_FILES if path_exists(pki.directory / name))
    files = {name: (pki.directory / name).read_text() for name in names}
    if not is_master:
        files[KUBELET_CERT_FILE] = _kubelet_pem(pki, config, nodes)
    registry_files = registries.read_stored_files(data_dir)
    bundle = MachineBundle(BUNDLE_FORMAT_VERSION, config.name, list(nodes), keys, files, config, registry_files, join)
    if is_master:
        bundle.replaced_ids = _replaced_cluster_ids(data_dir) or msgspec.UNSET
    return _encode_bundle(bundle)


def _replaced_cluster_ids(data_dir: Path) -> list[str]:
    """The survivor of a reset has the IDs in its member's directory, and the other machines in the roster."""
    from kubus.cluster.control_plane import founders, roster, roster_store  # unpacking a bundle needs none of them

    groups = (founders.read_raft_group(data_dir, name) for name in founders.members_with_data(data_dir))
    known = roster.decode_roster(roster_store.read_copy(data_dir).data).replaced_ids
    return sorted({*known, *(each for group in groups if group for each in group.replaced_ids)})


def check_bundle_nodes(data_dir: Path, config: ClusterConfig, nodes: Sequence[str], *, replace: bool = False) -> None:
    """Raise BundleError for an unknown node, or, without `replace`, for a node whose keys another machine holds."""
    for node in nodes:
        if node not in config.nodes:
            raise BundleError(f"no node {node} in this cluster's config; known nodes: {', '.join(config.nodes)}")
    _require_pki_with_ca_key(data_dir)
    if not replace and (elsewhere := bus_keys.actors_with_remote_secret_key(bus_keys.key_directory(data_dir), nodes)):
        raise BundleError(
            f"the keys of {', '.join(elsewhere)} are on another machine; new keys would lock it out. Create the bundle "
            "where these keys were made, or use --replace if that machine is lost"
        )


def needs_new_bus_keys(data_dir: Path, config: ClusterConfig, nodes: Sequence[str]) -> bool:
    """Return whether creating a join bundle for these nodes requires new bus keys."""
    names = [*_actor_names(config, nodes), *(f"{bus_keys.CLI_ROLE}@{node}" for node in nodes)]
    return bool(bus_keys.actors_without_secret_key(bus_keys.key_directory(data_dir), names))


def _actor_names(config: ClusterConfig, nodes: Sequence[str]) -> list[str]:
    return [f"{role}@{node}" for node in nodes for role in roles_of(config.nodes[node])]


def create_worker_bundle(data_dir: Path, config: ClusterConfig, node: str) -> tuple[bytes, dict[str, str]]:
    """Return the bundle for a joining worker, and the public keys that the cluster must trust.

    The secret keys exist only in the bundle. Raises BundleError, BadKeys or OSError.
    """
    pki = _require_pki_with_ca_key(data_dir)
    names = _actor_names(config, [node])
    keys = bus_keys.generate_keys_for_new_node(bus_keys.key_directory(data_dir), names)
    kubelet = _kubelet_pem(pki, config, [node])
    files = {CA_CERT_FILE: pki.ca_crt.read_text(), KUBELET_CERT_FILE: kubelet}
    registry_files = registries.read_stored_files(data_dir)
    bundle = MachineBundle(BUNDLE_FORMAT_VERSION, config.name, [node], keys, files, config, registry_files)
    return _encode_bundle(bundle), {name: keys.public[name] for name in names}


def _kubelet_pem(pki: PkiPaths, config: ClusterConfig, nodes: Sequence[str]) -> str:
    try:
        return b"".join(issue_kubelet_certificate(pki, kubelet_names(config, nodes))).decode()
    except PkiError as error:
        raise BundleError(str(error)) from error


def _require_pki_with_ca_key(data_dir: Path) -> PkiPaths:
    pki = PkiPaths(data_dir / "pki")
    if not path_exists(pki.ca_key):
        raise BundleError(f"{pki.ca_key} does not exist on this machine: create bundles on a control-plane machine")
    return pki


def _encode_bundle(bundle: MachineBundle) -> bytes:
    return msgspec.json.format(msgspec.json.encode(bundle), indent=2) + b"\n"


def parse_bundle(text: bytes) -> MachineBundle:
    """Parse the content of a join bundle file. Raises BundleError."""
    try:
        bundle = msgspec.json.decode(text, type=MachineBundle)
        for node in (*bundle.nodes, *(bundle.config.nodes if bundle.config else ())):
            parse_node_name(node)
    except (msgspec.DecodeError, UnicodeError, InvalidNameError) as error:
        raise BundleError(f"the file is not a valid bundle: {error}") from error
    if bundle.format != BUNDLE_FORMAT_VERSION:
        raise BundleError(
            f"the bundle has format {bundle.format}; this release of Kubus supports format {BUNDLE_FORMAT_VERSION}"
        )
    return bundle


def is_bundle(path: Path) -> bool:
    """Return whether a file is a join bundle and may therefore be overwritten by a new one. Raises OSError."""

    def is_valid(text: bytes) -> bool:
        try:
            parse_bundle(text)
        except BundleError:
            return False
        return True

    return own_file_predicate_by_content(is_valid)(path)


def parse_own_bundle(data_dir: Path, config: ClusterConfig, here: Sequence[str], text: bytes) -> MachineBundle:
    """Parse a join bundle. Raises BundleError if it is invalid, or is for another cluster or machine, or OSError."""
    bundle = parse_bundle(text)
    if bundle.cluster != config.name:
        raise BundleError(f"the bundle is for the cluster {bundle.cluster!r}, but the config is for {config.name!r}")
    if missing := [node for node in here if node not in bundle.nodes]:
        raise BundleError(f"the bundle is for {', '.join(bundle.nodes)}, and not for {', '.join(missing)}")
    if strange := bundle.files.keys() - {*CONTROL_PLANE_FILES, KUBELET_CERT_FILE, *ETCD_FILES, *OPTIONAL_FILES}:
        raise BundleError(f"the bundle contains {min(strange)!r}, which is not a valid bundle file")
    pki = PkiPaths(data_dir / "pki")
    if path_exists(pki.ca_crt) and not is_same_ca(pki.ca_crt.read_bytes(), bundle.files.get(CA_CERT_FILE, "").encode()):
        raise BundleError(f"{pki.ca_crt} belongs to a different cluster than the bundle; use another --data-dir")
    return bundle


def unpack_bundle(data_dir: Path, config: ClusterConfig, here: Sequence[str], text: bytes) -> None:
    """Store a join bundle's keys and certificates. Raises BundleError if it is for other nodes, BadKeys or OSError."""
    bundle, pki = parse_own_bundle(data_dir, config, here, text), PkiPaths(data_dir / "pki")
    pki.directory.mkdir(mode=0o755, parents=True, exist_ok=True)
    for name, content in _merge_with_local_key_files(pki.directory, bundle.files).items():
        mode = KEY_MODE if name.endswith((".key", ".pem", ".yaml")) else CERTIFICATE_MODE
        (pki.directory / name).parent.mkdir(mode=0o755, exist_ok=True)
        atomic_write(pki.directory / name, content.encode(), mode)
    bus_keys.import_keys(bus_keys.key_directory(data_dir), msgspec.json.encode(bundle.keys))
    if bundle.registry_files:
        registries.write_stored_files(data_dir, bundle.registry_files)


def _merge_with_local_key_files(pki: Path, files: dict[str, str]) -> dict[str, str]:
    """Merge a join bundle's key files with this machine's, so that unpacking an old bundle loses no newer key."""
    files = dict(files)
    for name in [name for name in files if name.endswith(CA_CERT_FILE) and path_exists(pki / name)]:
        offered, stored = files[name].encode(), (pki / name).read_bytes()
        if offered != stored and is_same_ca(offered, stored) and not extends_validity(offered, stored):
            del files[name]
    if ENCRYPTION_FILE in files and (own := encryption.read(pki)):
        try:
            files[ENCRYPTION_FILE] = merge_encryption(own, files[ENCRYPTION_FILE])
        except KeyFileError:
            del files[ENCRYPTION_FILE]  # the administrator maintains this file by hand
    if TOKEN_PUBLIC_FILE in files and path_exists(pki / TOKEN_KEY_FILE) and path_exists(pki / TOKEN_PUBLIC_FILE):
        own_public = (pki / TOKEN_PUBLIC_FILE).read_bytes()
        files[TOKEN_PUBLIC_FILE] = merge_token_keys(own_public, files[TOKEN_PUBLIC_FILE].encode()).decode()
        files.pop(TOKEN_KEY_FILE, None)
    return files


def is_control_plane_node(config: ClusterConfig, node: str) -> bool:
    return not MASTER_ROLES.isdisjoint(config.nodes[node].roles)
