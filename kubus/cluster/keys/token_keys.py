"""Rotates the key that signs ServiceAccount tokens.

A running cluster rotates it once a year. Only the first control-plane machine does so, which prevents concurrent
rotations. All API servers receive the new public key before the new key signs anything, so each can verify every token.
Old public keys are kept, because Pod tokens last up to a year and Secret-based tokens never expire.
"""

import datetime
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.cluster.keys.masters import KeyChangeClient

PRIVATE, PUBLIC = "sa.key", "sa.pub"
ROTATION_AGE = datetime.timedelta(days=365)
WARNING_AGE = datetime.timedelta(days=395)  # allows a month, because rotation needs all API servers


async def rotate_signing_key(key_client: KeyChangeClient) -> None:
    """Switch all API servers to a new ServiceAccount token signing key. Raises KeyChangeError or OSError."""
    # Imported lazily, because `kubus status` needs only the key's age.
    from cryptography.hazmat.primitives.asymmetric import ec

    from kubus.api.token_keys import public_key_pem
    from kubus.cluster.keys.pki import private_key_pem

    key = ec.generate_private_key(ec.SECP256R1())
    private, public = private_key_pem(key), public_key_pem(key)

    def add_public_key(files: Mapping[str, bytes]) -> dict[str, bytes]:
        return {PUBLIC: files[PUBLIC] if public in files[PUBLIC] else public + files[PUBLIC]}

    await key_client.update_shared_key_files(add_public_key)
    await key_client.update_shared_key_files(lambda files: add_public_key(files) | {PRIVATE: private})


def needs_rotation(pki: Path, now: datetime.datetime) -> bool:
    """Return whether the ServiceAccount token signing key is old enough to be rotated."""
    return _signing_key_age(pki, now) >= ROTATION_AGE


def overdue_rotation_warning(pki: Path, now: datetime.datetime) -> str:
    """Return a warning if the signing key's rotation is overdue, and otherwise an empty string."""
    if (age := _signing_key_age(pki, now)) < WARNING_AGE:
        return ""
    return f"the ServiceAccount token signing key has not been rotated since {now - age:%Y-%m-%d}"


def _signing_key_age(pki: Path, now: datetime.datetime) -> datetime.timedelta:
    """Return the age of the signing key, or zero if this machine has none."""
    try:
        return now - datetime.datetime.fromtimestamp((pki / PRIVATE).stat().st_mtime, datetime.UTC)
    except FileNotFoundError:
        return datetime.timedelta()
