"""Parse and merge the key files that all control-plane machines share. This module does no I/O.

`encryption.yaml` is a Kubernetes EncryptionConfiguration with one `aesgcm` provider. Key names begin with their
creation time, so they sort by age. A merge never drops a key.
"""

import hashlib
from typing import Any

from kubus.runtime.user_files.documents import ENCRYPTION_SETTINGS, parse_document
from kubus.runtime.user_files.files import UserFileError
from kubus.runtime.user_files.writing import dump_yaml

ENCRYPTION_FILE, TOKEN_KEY_FILE, TOKEN_PUBLIC_FILE = "encryption.yaml", "sa.key", "sa.pub"  # in DATA/pki
RESOURCES = ["secrets"]
PROVIDER = "aesgcm"  # binds a value to its storage key, and needs no further dependency
FILE_HEADER = """\
# The keys that encrypt the cluster's Secrets at rest. Keep this file private. Change it with `kubus encryption`.
# If these keys are lost, the Secrets cannot be decrypted.
"""

Keys = list[dict[str, str]]


class KeyFileError(Exception):
    """The encryption file cannot be changed automatically. The message says what to do."""


def file_mode(name: str) -> int:
    return 0o644 if name == TOKEN_PUBLIC_FILE else 0o600


def digest_of(content: bytes) -> str:
    """Return a key file's digest, with which a writer detects concurrent changes. A missing file counts as empty."""
    return hashlib.sha256(content).hexdigest()


def encryption_keys(text: str) -> Keys:
    """Return the keys of an encryption file in order. Raises KeyFileError."""
    providers = _encryption_providers(_parse_encryption_file(text))
    return [key for each in providers if PROVIDER in each for key in each[PROVIDER]["keys"]]


def is_encryption_enabled(text: str) -> bool:
    """Return whether an encryption file makes API servers encrypt what they write. Raises KeyFileError."""
    providers = _encryption_providers(_parse_encryption_file(text))
    return bool(providers) and PROVIDER in providers[0]


def render_encryption_file(text: str, keys: Keys, *, writes: bool) -> str:
    """Return the encryption file `text` with its keys replaced. If `writes` is set, the first key encrypts new data."""
    old = _parse_encryption_file(text)
    providers: list[dict[str, Any]] = [{"identity": {}}]
    if keys:
        providers.insert(0 if writes else 1, {PROVIDER: {"keys": keys}})
    resources = old["resources"][0]["resources"] if old else RESOURCES
    document = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": resources, "providers": providers}],
    }
    return FILE_HEADER + dump_yaml(document)


def merge_encryption(own: str, other: str) -> str:
    """Merge the keys of another machine's encryption file (`other`) into this machine's file (`own`).

    A key is distributed before it is used. So if `other` encrypts with a key that is newer than all in `own`, then
    `own` has missed a rotation, and the result encrypts as `other` does. Raises KeyFileError.
    """
    if own == other:
        return own
    own_keys, other_keys = encryption_keys(own), encryption_keys(other)
    if not (added := _exclude_keys(other_keys, own_keys)):
        return own
    if is_encryption_enabled(other) and all(key["name"] < other_keys[0]["name"] for key in own_keys):
        return render_encryption_file(other, [*other_keys, *_exclude_keys(own_keys, other_keys)], writes=True)
    return render_encryption_file(own or other, [*own_keys, *added], writes=is_encryption_enabled(own))


def merge_token_keys(own: bytes, other: bytes) -> bytes:
    """Merge the newer token verification keys of another machine (`other`) into this machine's key file (`own`).

    Both files list the newest key first. Older keys are not copied, because an administrator revokes keys by removing
    them.
    """
    from kubus.api.token_keys import split_pem_blocks  # slow to import, and most commands do not need it

    known, others = split_pem_blocks(own), split_pem_blocks(other)
    first_known = next((position for position, block in enumerate(others) if block in known), 0)
    return b"".join(others[:first_known]) + own


def _exclude_keys(keys: Keys, others: Keys) -> Keys:
    names = {key["name"] for key in others}
    return [key for key in keys if key["name"] not in names]


def _parse_encryption_file(text: str) -> dict[str, Any]:
    """Parse an encryption file. Raises KeyFileError unless it holds only the cluster's own keys."""
    try:
        document: dict[str, Any] = parse_document(text, ENCRYPTION_FILE, ENCRYPTION_SETTINGS).value or {}
        kinds = {name for each in _encryption_providers(document) for name in each}
        keys = [key for each in _encryption_providers(document) if PROVIDER in each for key in each[PROVIDER]["keys"]]
        is_valid = all(isinstance(key["name"], str) for key in keys)
    except UserFileError as error:
        raise KeyFileError(
            f"{error}; the file is not a valid EncryptionConfiguration: correct it, or restore a copy"
        ) from error
    except LookupError, TypeError:
        is_valid = False
    if not is_valid:
        raise KeyFileError(f"{ENCRYPTION_FILE} is not a valid EncryptionConfiguration: correct it, or restore a copy")
    if kinds - {PROVIDER, "identity"} or len(document.get("resources", [])) > 1:
        raise KeyFileError(
            f"{ENCRYPTION_FILE} holds more than the cluster's own keys: change it by hand, then run "
            "`kubus encryption rewrite`"
        )
    return document


def _encryption_providers(document: dict[str, Any]) -> list[dict[str, Any]]:
    return document["resources"][0]["providers"] if document else []
