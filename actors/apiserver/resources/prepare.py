"""Set or carry over the server-owned metadata of an object, and run the defaulting and prepare hooks of its kind.

These functions run after a request is decoded and before it is validated.
"""

import os
import random
from collections.abc import Callable
from typing import Any

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import gated_fields

UID_BATCH_SIZE = 64  # UIDs per batch

_unused_uids: list[str] = []
os.register_at_fork(after_in_child=_unused_uids.clear)  # a forked child must not reuse its parent's UIDs


def new_uid() -> str:
    """Return a new random (version 4) UUID."""
    if not _unused_uids:
        _unused_uids.extend(_generate_uid_batch())
    return _unused_uids.pop()


def _generate_uid_batch() -> list[str]:
    """Generate UIDs in a batch. A system call and a `uuid.UUID` for each would take about 5% of a create request."""
    digits = os.urandom(16 * UID_BATCH_SIZE).hex()
    return [_format_uuid(digits[start : start + 32]) for start in range(0, 32 * UID_BATCH_SIZE, 32)]


def _format_uuid(digits: str) -> str:
    """Format 32 random hex digits as a version 4 UUID (RFC 9562)."""
    variant = "89ab"[int(digits[16], 16) & 3]
    return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-{variant}{digits[17:20]}-{digits[20:]}"


_NAME_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"  # as in Kubernetes; no vowels, so that no words form by chance
_NAME_SUFFIX_LENGTH = 5
MAX_GENERATED_NAME = 63  # so that the generated name still fits a label value and a DNS label

_SERVER_OWNED_METADATA = ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "generation")


def generate_name(prefix: str, choose: random.Random) -> str:
    """Return the prefix of a generateName with a random suffix."""
    number = choose.getrandbits(64)  # a single draw, because each one may be a system call
    suffix = ""
    for _ in range(_NAME_SUFFIX_LENGTH):
        number, digit = divmod(number, len(_NAME_SUFFIX_ALPHABET))
        suffix += _NAME_SUFFIX_ALPHABET[digit]
    return prefix[: MAX_GENERATED_NAME - _NAME_SUFFIX_LENGTH] + suffix


def prepare_for_create(
    resource: Resource, obj: dict[str, Any], uid: str, now: str, after_defaults: Callable[[], None] | None = None
) -> None:
    """Set the server-owned metadata of a new object, then run the strategy's hooks. `now` is an RFC 3339 timestamp.

    `after_defaults` is called after defaulting and before the strategy's `prepare_for_create` changes the object.
    """
    metadata = obj["metadata"]
    for name in ("deletionTimestamp", "deletionGracePeriodSeconds", "selfLink", "resourceVersion", "generation"):
        metadata.pop(name, None)
    metadata["uid"] = uid
    metadata["creationTimestamp"] = now
    resource.strategy.default(obj)
    gated_fields.drop_disabled_fields(resource.group_resource, obj, None)
    if after_defaults is not None:
        after_defaults()
    resource.strategy.prepare_for_create(obj)


def prepare_for_update(resource: Resource, obj: dict[str, Any], old: dict[str, Any]) -> None:
    """Carry over the server-owned metadata, then run the strategy's defaulting and update hooks."""
    copy_server_owned_metadata(obj, old)
    resource.strategy.default(obj)
    gated_fields.drop_disabled_fields(resource.group_resource, obj, old)
    resource.strategy.prepare_for_update(obj, old)


def prepare_for_status_update(resource: Resource, obj: dict[str, Any], old: dict[str, Any]) -> None:
    """Like `prepare_for_update`, but for the status subresource."""
    copy_server_owned_metadata(obj, old)
    resource.strategy.default(obj)
    resource.strategy.prepare_for_status_update(obj, old)


def copy_server_owned_metadata(obj: dict[str, Any], old: dict[str, Any]) -> None:
    """Copy the server-owned metadata from `old`. A uid from the client is kept so that validation can reject a
    change.
    """
    metadata, before = obj["metadata"], old["metadata"]
    metadata.pop("selfLink", None)
    given_uid = metadata.get("uid")
    for name in _SERVER_OWNED_METADATA:
        if name in before:
            metadata[name] = before[name]
        else:
            metadata.pop(name, None)
    if given_uid:
        metadata["uid"] = given_uid
