"""The two forms in which the store holds a version of a key: as it was written, or packed (`runtime/packing.py`)."""

import msgspec

from kubus.actors.state.messages import KeyValue
from kubus.runtime import packing


class PackedKeyValue(msgspec.Struct, frozen=True, gc=False):
    """A KeyValue whose value is packed. Only snapshots and hashes see it, and unpack one at a time."""

    key: bytes
    template: bytes
    parts: packing.Parts
    create_revision: int
    mod_revision: int
    version: int
    lease: int


StoredVersion = KeyValue | PackedKeyValue


def packed(kv: KeyValue, packer: packing.Packer) -> PackedKeyValue | None:
    """Return the packed form, or None if the value is unlike those that the packer has seen."""
    value = packer.pack(kv.value)
    return value and PackedKeyValue(kv.key, *value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


def unpacked(kv: StoredVersion) -> KeyValue:
    if isinstance(kv, KeyValue):
        return kv
    value = packing.unpack(kv.template, kv.parts)
    return KeyValue(kv.key, value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)
