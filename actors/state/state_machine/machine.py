"""The replicated state machine, which applies commands in log order.

`apply` is deterministic: its outcome depends only on the earlier commands. A rejected command leaves the store
unchanged.
"""

import msgspec

from kubus.actors.state import errors
from kubus.actors.state.messages import KeyValue, TxnResult
from kubus.actors.state.mvcc import txn
from kubus.actors.state.mvcc.store import Store
from kubus.actors.state.state_machine.commands import (
    Command,
    CompactCommand,
    GrantCommand,
    RevokeCommand,
    SkipRevisionsCommand,
    TxnCommand,
)
from kubus.actors.state.state_machine.response_cache import ResponseCache
from kubus.bus.errors import RemoteError


class CommandOutcome(msgspec.Struct, frozen=True):
    """The outcome of a command. `result` is a TxnResult, an error, or None for other successful commands."""

    result: TxnResult | RemoteError | None
    revision: int  # of the store after the command
    changes: list[KeyValue]  # under `revision`, in order; tombstones have version 0


class StateMachine:
    """The replicated state: the key-value store and the response cache. `applied` is the last applied log index."""

    def __init__(self, store: Store | None = None, applied: int = 0):
        self.store = store if store is not None else Store()
        self.applied = applied
        self.answers = ResponseCache()

    def apply(self, index: int, command: Command) -> CommandOutcome:
        """Apply the next entry of the log."""
        assert index == self.applied + 1, f"entry {index} cannot follow entry {self.applied}"
        self.applied = index
        request_id = command.id if type(command) is TxnCommand or type(command) is GrantCommand else ""
        if request_id and (known := self.answers.get(request_id)) is not None:
            return CommandOutcome(known.result, known.revision, [])
        try:
            result = self._run_command(command)
        except RemoteError as refusal:
            return CommandOutcome(refusal, self.store.revision, [])
        changes = self.store.commit()
        if request_id and (changes or result is None):  # a transaction without changes is safe to run again
            self.answers.put(request_id, self.store.revision, result)
        return CommandOutcome(result, self.store.revision, changes)

    def skip(self, index: int) -> None:
        """Advance past a log entry that has no command."""
        assert index == self.applied + 1, f"entry {index} cannot follow entry {self.applied}"
        self.applied = index

    def replace_content(self, other: StateMachine) -> None:
        """Replace this state machine's content with that of `other`. References to its `store` object stay valid."""
        self.store.replace_content(other.store)
        self.applied, self.answers = other.applied, other.answers

    def _run_command(self, command: Command) -> TxnResult | None:
        if type(command) is TxnCommand:
            if 0 <= command.repeats_since <= self.answers.forgotten_revision:
                raise errors.unknown_outcome_error()
            return txn.run_txn(self.store, command.txn)
        match command:
            case CompactCommand():
                self.store.compact(command.revision)
            case GrantCommand():
                self.store.leases.grant(command.lease, command.ttl_s)
            case RevokeCommand():
                self._revoke_lease(command.lease)
            case SkipRevisionsCommand() if self.store.revision == command.restored_revision:
                self.store.skip_to_revision(command.revision)
        return None

    def _revoke_lease(self, lease: int) -> None:
        leases = self.store.leases
        leases.ttl_s(lease)  # raises if the lease does not exist
        for key in leases.keys(lease):
            self.store.delete(key)
        leases.drop(lease)
