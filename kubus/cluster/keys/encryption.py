"""The steps that change DATA/pki/encryption.yaml, the file with the cluster's own encryption keys.

A new cluster gets the file with a first key. A cluster from before encryption has none until `kubus encryption enable`.

A rotation has three steps, so that no API server finds a value that it cannot decrypt: every API server learns the new
key, then it encrypts with it, then all objects are rewritten. Each step depends only on the file and can be repeated.
`masters` distributes the file, and `kubus.api.shared_keys` has its format.
"""

import base64
import datetime
import os
from collections.abc import Collection
from pathlib import Path

from kubus.api.shared_keys import (
    ENCRYPTION_FILE,
    PROVIDER,
    KeyFileError,
    Keys,
    encryption_keys,
    is_encryption_enabled,
    render_encryption_file,
)
from kubus.path_checks import path_exists
from kubus.runtime.system.files import atomic_write

FILE_MODE = 0o600
KEY_BYTES = 32
RETAINED_KEY_COUNT = 2  # the newest, and the one before it, for a write that was encrypted just before the rotation

KEY_NAME_TIME_FORMAT = "%Y%m%d-%H%M%S"  # a key's name begins with its creation time
MAX_KEY_TIME_SKEW = datetime.timedelta(minutes=1)  # of the clock: keys that are created within a second get later names


def initial_config(now: datetime.datetime) -> str:
    """Return the encryption config of a new cluster, with its first key."""
    return render_encryption_file("", [_new_key(now)], writes=True)


def with_new_decrypt_only_key(text: str, now: datetime.datetime) -> str:
    """Add a decrypt-only key to an encryption config, unless a rotation already added one. Raises KeyFileError."""
    keys = encryption_keys(text)
    if keys and not (is_encryption_enabled(text) and keys[0]["name"] == newest_key_name(keys)):
        return text
    key = _new_key(now if not keys else _next_key_time(newest_key_name(keys), now))
    return render_encryption_file(text, [*keys, key], writes=is_encryption_enabled(text))


def with_newest_key_first(text: str) -> str:
    """Return the encryption config with the newest key first, so that it encrypts new writes."""
    return render_encryption_file(text, _keys_newest_first(text), writes=True)


def without_old_keys(text: str, in_use: Collection[str]) -> str:
    """Return the encryption config without the old keys that no stored object uses.

    `in_use` has the prefixes of the stored values, such as `k8s:enc:aesgcm:v1:NAME`.
    """
    keys = _keys_newest_first(text)
    needed = [key for key in keys[RETAINED_KEY_COUNT:] if f"k8s:enc:{PROVIDER}:v1:{key['name']}" in in_use]
    return render_encryption_file(text, [*keys[:RETAINED_KEY_COUNT], *needed], writes=is_encryption_enabled(text))


def with_encryption_disabled(text: str) -> str:
    """Return the encryption config changed to write plaintext while still decrypting with all keys."""
    return render_encryption_file(text, encryption_keys(text), writes=False)


def newest_key_name(keys: Keys) -> str:
    return max(key["name"] for key in keys)


def read(pki: Path) -> str:
    """Return the text of the cluster's encryption config, or an empty string if the file does not exist."""
    path = pki / ENCRYPTION_FILE
    return path.read_text() if path_exists(path) else ""


def write(pki: Path, text: str) -> None:
    atomic_write(pki / ENCRYPTION_FILE, text.encode(), FILE_MODE)


def _keys_newest_first(text: str) -> Keys:
    return sorted(encryption_keys(text), key=lambda key: key["name"], reverse=True)


def _next_key_time(name: str, now: datetime.datetime) -> datetime.datetime:
    """Return a creation time for a new encryption key that is later than that of key `name`. Raises KeyFileError."""
    try:
        made = datetime.datetime.strptime(name[:15], KEY_NAME_TIME_FORMAT).replace(tzinfo=now.tzinfo)
    except ValueError as error:
        raise KeyFileError(
            f"Kubus did not create the key {name!r} in {ENCRYPTION_FILE}: change the file by hand, then run "
            "`kubus encryption rewrite`"
        ) from error
    if made - now > MAX_KEY_TIME_SKEW:
        raise KeyFileError(f"the clock is behind the newest key, {name}: correct the clock first")
    return max(now, made + datetime.timedelta(seconds=1))


def _new_key(now: datetime.datetime) -> dict[str, str]:
    """Return a new encryption key. Its name has a random suffix, so that it is unique across clusters."""
    name = f"{now:{KEY_NAME_TIME_FORMAT}}-{os.urandom(3).hex()}"
    return {"name": name, "secret": base64.b64encode(os.urandom(KEY_BYTES)).decode()}
