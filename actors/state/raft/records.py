"""Raft log entries, persistent state and the messages between members. Every message carries a term."""

from kubus.bus.record import Record


class Entry(Record, frozen=True, array_like=True, gc=False):
    """A log entry. `data` is an encoded command, or empty for a term's first entry and for membership changes.

    `votes`, if set, is a new membership (name to whether it votes), which takes effect when the entry is appended.
    `disks` adds incarnation IDs to it. Entries that releases up to 1.0.0 have stored lack that field.
    """

    index: int
    term: int
    data: bytes
    votes: dict[str, bool] | None = None
    disks: dict[str, str] | None = None


class HardState(Record, frozen=True, array_like=True, gc=False):
    """The Raft state that is persisted in addition to the log. `commit` may be out of date."""

    term: int
    vote: str
    commit: int


class RequestVote(Record, frozen=True, array_like=True, gc=False, tag="vote"):
    """A Raft vote request. `pre` is set for a pre-vote, and `transfer` if the leader requested the election."""

    term: int
    last_index: int
    last_term: int
    pre: bool = False
    transfer: bool = False


class RequestVoteResponse(Record, frozen=True, array_like=True, gc=False, tag="voted"):
    """A vote response. A granted pre-vote carries the requested term, and any other response the voter's term.

    If `members` is set, this is a status report for a recovering member (see `recovery`).
    """

    term: int
    granted: bool
    pre: bool = False
    last_index: int = 0
    last_term: int = 0
    members: list[str] | None = None


class AppendEntries(Record, frozen=True, array_like=True, gc=False, tag="append"):
    """The entries after (`prev_index`, `prev_term`), or a heartbeat if there are none.

    `round` numbers the heartbeat rounds that confirm leadership for reads.
    """

    term: int
    prev_index: int
    prev_term: int
    entries: list[Entry]
    commit: int
    round: int = 0


class AppendEntriesResponse(Record, frozen=True, array_like=True, gc=False, tag="appended"):
    """A follower's response to AppendEntries. `index` is the last entry known to match the leader's log.

    If `refused` is set, `index` is the rejected `prev_index`, and (`hint_index`, `hint_term`) is where the logs may
    match.
    """

    term: int
    index: int
    refused: bool = False
    hint_index: int = 0
    hint_term: int = 0
    round: int = 0


class InstallSnapshot(Record, frozen=True, array_like=True, gc=False, tag="snapshot"):
    """A snapshot up to (`index`, `last_term`) that replaces the follower's log.

    The driver transfers the data separately, and passes this message to the follower's node once the data is complete.
    """

    term: int
    index: int
    last_term: int
    members: dict[str, bool]  # name: whether it votes
    disks: dict[str, str] = {}  # name: incarnation ID


class TimeoutNow(Record, frozen=True, array_like=True, gc=False, tag="timeout"):
    """The leader's request that the receiver start an election immediately."""

    term: int


class ReadIndex(Record, frozen=True, array_like=True, gc=False, tag="ask_read"):
    """A follower's request for the index that it must apply before serving a linearizable read."""

    term: int
    context: int


class ReadIndexResponse(Record, frozen=True, array_like=True, gc=False, tag="read"):
    """The leader's response to ReadIndex. `index` is 0 if the request was rejected."""

    term: int
    context: int
    index: int


Message = (
    RequestVote
    | RequestVoteResponse
    | AppendEntries
    | AppendEntriesResponse
    | InstallSnapshot
    | TimeoutNow
    | ReadIndex
    | ReadIndexResponse
)


class AddressedMessage(Record, frozen=True, array_like=True, gc=False):
    sender: str
    to: str
    message: Message
