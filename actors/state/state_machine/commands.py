"""The commands in the Raft log, which every member applies in the same order.

Applying a command reads no clock or random source, so lease IDs and compaction revisions are chosen before it is
proposed. Add new fields at the end and with a default, because logs written by older releases must stay readable.
"""

import msgspec

from kubus.actors.state.messages import Txn
from kubus.bus.record import Record


class TxnCommand(Record, frozen=True, array_like=True, gc=False, tag="txn"):
    """A log command that runs a transaction. Its request ID (`id`) and `repeats_since` deduplicate retries."""

    txn: Txn
    id: str = ""
    repeats_since: int = -1


class CompactCommand(Record, frozen=True, array_like=True, gc=False, tag="compact"):
    """A compaction of the versions that were superseded at or before `revision`."""

    revision: int


class GrantCommand(Record, frozen=True, array_like=True, gc=False, tag="grant"):
    """The creation of a lease. `lease` is never 0."""

    lease: int
    ttl_s: int
    id: str = ""


class RevokeCommand(Record, frozen=True, array_like=True, gc=False, tag="revoke"):
    """The revocation of a lease, on request or on expiry, which deletes its keys."""

    lease: int


class SkipRevisionsCommand(Record, frozen=True, array_like=True, gc=False, tag="skip"):
    """The first command of a group that was restored on several machines: a jump to a revision that was never used.

    It has an effect only at `restored_revision`, so only the first counts if several leaders propose one.
    """

    restored_revision: int
    revision: int


Command = TxnCommand | CompactCommand | GrantCommand | RevokeCommand | SkipRevisionsCommand

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Command] = msgspec.msgpack.Decoder(Command)


def encode_command(command: Command) -> bytes:
    return _encoder.encode(command)


def decode_command(data: bytes) -> Command:
    """Decode the data of a log entry. Raises msgspec.DecodeError if it is not a command."""
    return _decoder.decode(data)
