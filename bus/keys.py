"""CURVE key files: the public keys of trusted actors and the secret keys of local actors.

A key directory holds `NAME.pub` for each trusted actor and `NAME.key` (mode 0600) for each actor on this machine. A
public key identifies exactly one name. Adding or removing a file takes effect by the next handshake, without a restart.
Keys are stored in ZeroMQ's 40-character Z85 encoding.
"""

import contextlib
import os
import re
import struct
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

import zmq
from zmq.utils import z85

from kubus.bus.errors import BusError
from kubus.path_checks import find_paths, path_exists

SECRET_SUFFIX, PUBLIC_SUFFIX = ".key", ".pub"
KEY_BYTES = 32
KEY_CHARACTERS = 40  # length of a Z85-encoded key
MTIME_SETTLE_NS = 1_000_000_000  # a directory's mtime reliably reveals further changes once it is this old
ACTOR_NAME_PATTERN = re.compile(r"[a-z0-9][a-z0-9-]*@[a-zA-Z0-9][a-zA-Z0-9._-]*")  # role@node; excludes path traversal


class BadKeys(BusError):
    """A key is missing or invalid."""

    code = "bad_keys"


class Keyring:
    """The keys of one actor and of the peers that it trusts, read from a directory and reloaded when they change."""

    def __init__(self, directory: Path, name: str):
        self.directory = Path(directory)
        self.name = name
        self._names: dict[bytes, str] = {}  # trusted names by public key
        # At the last load: the directory's mtime and inode, and its entries if the mtime had not settled.
        self._seen: tuple[tuple[int, int], dict[str, int] | None] | None = None

    def secret(self) -> bytes:
        """Return this actor's secret key. Raises BadKeys if it is missing or invalid."""
        return _read_key(_key_path(self.directory, self.name, SECRET_SUFFIX))

    def public_of(self, name: str) -> bytes:
        """Return an actor's public key. Raises BadKeys if it is missing or invalid."""
        return _read_key(_key_path(self.directory, name, PUBLIC_SUFFIX))

    def name_of(self, public: bytes) -> str:
        """Return the name that a public key belongs to, or an empty string if the key is not trusted."""
        self._reload_if_changed()
        return self._names.get(public, "")

    def _reload_if_changed(self) -> None:
        try:
            status = self.directory.stat()
        except FileNotFoundError:
            self._names, self._seen = {}, None
            return
        stamp = status.st_mtime_ns, status.st_ino
        if self._seen == (stamp, None):
            return
        # File timestamps are coarse, so a recently changed directory can change again with the same mtime. Its entries
        # reveal that. Reading the keys themselves would add milliseconds to every message.
        is_settled = abs(time.time_ns() - status.st_mtime_ns) > MTIME_SETTLE_NS
        state = stamp, None if is_settled else _inodes_by_name(self.directory)
        if state != self._seen:
            self._names = _names_by_public_key(self.directory)
            self._seen = state


def generate_key_pair() -> tuple[bytes, bytes]:
    """Generate a key pair and return it as (public, secret)."""
    public, secret = zmq.curve_keypair()
    return public, secret


def ensure_key_pair(directory: Path, name: str) -> bytes:
    """Generate a key pair for an actor unless it has one, and return its public key."""
    secret_path = _key_path(directory, name, SECRET_SUFFIX)
    if path_exists(secret_path):
        return store_secret_key(directory, name, _read_key(secret_path))
    return store_secret_key(directory, name, generate_key_pair()[1])


def store_secret_key(directory: Path, name: str, secret: bytes) -> bytes:
    """Store an actor's secret key and the matching public key, and return the public key."""
    if not is_z85_key(secret):
        raise BadKeys(f"the secret key of {name} is corrupt")
    _write_key_file(_key_path(directory, name, SECRET_SUFFIX), secret, 0o600)
    public = zmq.curve_public(secret)
    trust_key(directory, name, public)
    return public


def trust_key(directory: Path, name: str, public: bytes) -> None:
    """Store a public key as the trusted key of the actor `name`."""
    if not is_z85_key(public):
        raise BadKeys(f"the public key of {name} is corrupt")
    _write_key_file(_key_path(directory, name, PUBLIC_SUFFIX), public, 0o644)


def replace_trusted_key(directory: Path, name: str, public: bytes) -> None:
    """Trust a public key as the key of `name`, and delete a stored secret key that does not match it."""
    secret_path = _key_path(directory, name, SECRET_SUFFIX)
    if path_exists(secret_path) and zmq.curve_public(_read_key(secret_path)) != public:
        secret_path.unlink(missing_ok=True)
    trust_key(directory, name, public)


def update_trusted_keys(directory: Path, trusted: Mapping[str, str], revoked: Iterable[str]) -> None:
    """Trust the public keys in `trusted` and revoke the names in `revoked`.

    Raises BadKeys, before changing anything, if a key is invalid. Raises OSError if a file cannot be written.
    """
    for name, public in trusted.items():
        if not is_z85_key(public.encode()):
            raise BadKeys(f"the public key of {name} is corrupt")
    for name in revoked:
        revoke_keys(directory, name)
    for name, public in trusted.items():
        replace_trusted_key(directory, name, public.encode())


def has_secret_key(directory: Path, name: str) -> bool:
    """Return whether the directory holds the secret key of `name`."""
    return path_exists(_key_path(directory, name, SECRET_SUFFIX))


def revoke_keys(directory: Path, name: str) -> None:
    """Revoke the trust in an actor by deleting its public and secret key files, if they exist."""
    for suffix in (PUBLIC_SUFFIX, SECRET_SUFFIX):
        _key_path(directory, name, suffix).unlink(missing_ok=True)


def trusted_keys(directory: Path) -> dict[str, bytes]:
    """Return the public keys of all trusted actors, by name."""
    return {name: public for public, name in _names_by_public_key(Path(directory)).items()}


def node_public_keys(directory: Path, node: str) -> dict[str, bytes]:
    """Return the public keys of a node's actors, by name. Invalid keys are skipped. Raises OSError."""
    found = {}
    for path in find_paths(Path(directory), f"*@{node}{PUBLIC_SUFFIX}"):
        with contextlib.suppress(FileNotFoundError):  # revoked meanwhile
            if is_z85_key(text := path.read_bytes().strip()):
                found[path.name.removesuffix(PUBLIC_SUFFIX)] = text
    return found


def is_z85_key(text: bytes) -> bool:
    """Return whether `text` is a Z85-encoded key."""
    if len(text) != KEY_CHARACTERS:
        return False
    try:
        return len(z85.decode(text)) == KEY_BYTES
    except KeyError, ValueError, struct.error:
        return False


def _names_by_public_key(directory: Path) -> dict[bytes, str]:
    """Return names by public key. Invalid files and keys that are shared by two names are ignored."""
    names: dict[bytes, str] = {}
    shared_keys = set()
    for path in sorted(directory.glob(f"*{PUBLIC_SUFFIX}")):
        name = path.name.removesuffix(PUBLIC_SUFFIX)
        try:
            public = _read_key(path)
        except BadKeys:
            continue
        if ACTOR_NAME_PATTERN.fullmatch(name) and names.setdefault(public, name) != name:
            shared_keys.add(public)
    return {public: name for public, name in names.items() if public not in shared_keys}


def _inodes_by_name(directory: Path) -> dict[str, int]:
    """A key file is replaced by renaming, which gives its name another inode."""
    try:
        with os.scandir(directory) as entries:
            return {entry.name: entry.inode() for entry in entries}
    except OSError:  # no key is trusted then, because `_names_by_public_key` finds none
        return {}


def _key_path(directory: Path, name: str, suffix: str) -> Path:
    if not ACTOR_NAME_PATTERN.fullmatch(name):
        raise BadKeys(f"{name!r} is not a valid actor name; expected role@node")
    return Path(directory) / f"{name}{suffix}"


def _read_key(path: Path) -> bytes:
    try:
        text = path.read_bytes().strip()
    except FileNotFoundError as error:
        raise BadKeys(f"key file {path} does not exist") from error
    except OSError as error:
        raise BadKeys(f"{path} cannot be read: {error}") from error
    if not is_z85_key(text):
        raise BadKeys(f"{path} is not a CURVE key of {KEY_CHARACTERS} characters")
    return text


def _write_key_file(path: Path, text: bytes, mode: int) -> None:
    """Write a key file atomically and durably, unless it already has this content and mode."""
    if path_exists(path) and path.read_bytes().strip() == text and path.stat().st_mode & 0o777 == mode:
        return
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    # Other processes may write the same key concurrently, and have the same ID in another PID namespace.
    temporary = path.with_name(f"{path.name}.{int.from_bytes(os.urandom(4))}.new")
    with os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
        file.write(text + b"\n")
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)
    directory = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(directory)  # otherwise a power loss could drop the directory entry
    finally:
        os.close(directory)
