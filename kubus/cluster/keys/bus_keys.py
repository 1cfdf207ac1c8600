"""The CURVE keys of a cluster's actors, generated on the first machine and copied to the machines that join.

`generate_missing_keys` creates a key pair under DATA/pki/bus for each actor and for each node's command line. A joining
machine gets a secret *bundle* with the secret keys of its nodes and all public keys. Existing machines need only the
new public keys, from `export_public_keys`. Added and revoked keys take effect immediately, without a restart.
Both kinds of file are installed with `import_keys`.
"""

from collections.abc import Collection, Iterable
from pathlib import Path

import msgspec

from kubus.bus import BadKeys, keys
from kubus.bus.address import node_of

BUNDLE_FORMAT = 1
CLI_ROLE = "cli"  # the role of a node's command line


class Bundle(msgspec.Struct, forbid_unknown_fields=True):
    """Message bus keys for transfer to another machine. `secret` is empty if only public keys are transferred."""

    format: int
    secret: dict[str, str]  # secret keys of that machine's actors, by name
    public: dict[str, str]


def key_directory(data_dir: Path) -> Path:
    return Path(data_dir) / "pki" / "bus"


def generate_missing_keys(directory: Path, actors: Iterable[str], here: Collection[str] = ()) -> None:
    """Generate the missing bus keys for `actors` and for the CLI of their nodes. Raises BadKeys or OSError.

    If an actor's public key is trusted but its secret key is not on this machine, another machine holds it, and it is
    kept. For the local nodes in `here`, a missing secret key counts as lost and is replaced.
    """
    names, trusted = list(actors), keys.trusted_keys(directory)
    nodes = dict.fromkeys(node_of(name) for name in names)
    for name in [*names, *(f"{CLI_ROLE}@{node}" for node in nodes)]:
        if name not in trusted or node_of(name) in here or keys.has_secret_key(directory, name):
            keys.ensure_key_pair(directory, name)


def actors_without_secret_key(directory: Path, actors: Iterable[str]) -> list[str]:
    """Return the names in `actors` that have no secret key on this machine."""
    return sorted(name for name in actors if not keys.has_secret_key(directory, name))


def actors_with_remote_secret_key(directory: Path, nodes: Iterable[str]) -> list[str]:
    """Return the components of `nodes` whose public key is trusted but whose secret key is on another machine."""
    own = set(nodes)
    return actors_without_secret_key(directory, (name for name in keys.trusted_keys(directory) if node_of(name) in own))


def export_key_bundle(directory: Path, *nodes: str) -> bytes:
    """Return a file with the bus keys for a machine that runs `nodes`. Raises BadKeys if the nodes have no keys."""
    trusted = keys.trusted_keys(directory)
    own = [name for name in trusted if node_of(name) in nodes]
    if missing := set(nodes) - {node_of(name) for name in own}:
        raise BadKeys(f"there are no keys for {', '.join(sorted(missing))}; its actors must be in the config first")
    secret = {name: keys.Keyring(directory, name).secret().decode() for name in own}
    return _encode_bundle(Bundle(BUNDLE_FORMAT, secret, _keys_as_strings(trusted)))


def generate_keys_for_new_node(directory: Path, names: Iterable[str]) -> Bundle:
    """Return new message bus keys for the components in `names`, plus all trusted public keys. Nothing is saved."""
    pairs = {name: keys.generate_key_pair() for name in names}
    public = keys.trusted_keys(directory) | {name: pair[0] for name, pair in pairs.items()}
    return Bundle(BUNDLE_FORMAT, {name: pair[1].decode() for name, pair in pairs.items()}, _keys_as_strings(public))


def export_public_keys(directory: Path, names: Iterable[str]) -> bytes:
    """Return a file with the public keys of the components in `names`, for other machines to trust."""
    trusted = keys.trusted_keys(directory)
    wanted = list(names)
    if missing := [name for name in wanted if name not in trusted]:
        raise BadKeys(f"there are no keys for {', '.join(missing)} on this machine")
    return _encode_bundle(Bundle(BUNDLE_FORMAT, {}, _keys_as_strings({name: trusted[name] for name in wanted})))


def import_keys(directory: Path, text: bytes) -> list[str]:
    """Store the keys from a bundle or public-key file, and return their names.

    Raises BadKeys, without storing anything, if the file is invalid.
    """
    try:
        given = msgspec.json.decode(text, type=Bundle)
    except msgspec.DecodeError as error:
        raise BadKeys(f"the file is not a valid key bundle: {error}") from error
    if given.format != BUNDLE_FORMAT:
        raise BadKeys(f"the bundle has format {given.format}; this release of Kubus supports format {BUNDLE_FORMAT}")
    for name, key in [*given.secret.items(), *given.public.items()]:
        if not keys.ACTOR_NAME_PATTERN.fullmatch(name) or not keys.is_z85_key(key.encode()):
            raise BadKeys(f"the bundle's key of {name!r} is damaged")
    for name, key in given.public.items():
        keys.replace_trusted_key(directory, name, key.encode())
    for name, key in given.secret.items():
        keys.store_secret_key(directory, name, key.encode())
    return sorted(given.public.keys() | given.secret.keys())


def revoke_node_keys(directory: Path, node: str) -> list[str]:
    """Revoke all keys of a node and return their names. Connected peers are denied from their next request."""
    gone = [name for name in keys.trusted_keys(directory) if node_of(name) == node]
    for name in gone:
        keys.revoke_keys(directory, name)
    return gone


def _keys_as_strings(public: dict[str, bytes]) -> dict[str, str]:
    return {name: key.decode() for name, key in sorted(public.items())}


def _encode_bundle(given: Bundle) -> bytes:
    return msgspec.json.format(msgspec.json.encode(given), indent=2) + b"\n"
