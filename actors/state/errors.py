"""Functions that build the errors that the datastore returns to its clients, using etcd's messages.

Each is a `RemoteError` whose kind is in `messages.ERRORS`. Internal errors are other exceptions and stop the process.
"""

import asyncio
from typing import Any

from kubus.actors.state import messages as m
from kubus.bus.errors import BusError, RemoteError


def fail_request(future: asyncio.Future[Any], error: BusError) -> None:
    """Pass an error to a request's handler. If the request has expired before it awaits the future, nobody needs it."""
    future.set_exception(error)
    future.exception()  # marks the exception as retrieved, so that asyncio does not log it as an internal error


def _remote_error(kind: str, message: str, detail: Any = None) -> RemoteError:
    return RemoteError(message, detail, kind=kind)


def compacted_error(wanted: int, compact_revision: int) -> RemoteError:
    return _remote_error(
        m.COMPACTED,
        f"required revision {wanted} has been compacted; the oldest that can be read is {compact_revision}",
        {"compact_revision": compact_revision},
    )


def future_revision_error(wanted: int, revision: int) -> RemoteError:
    return _remote_error(
        m.FUTURE_REVISION, f"required revision {wanted} is a future revision; the store is at {revision}"
    )


def key_not_found(key: bytes) -> RemoteError:
    return _remote_error(m.KEY_NOT_FOUND, f"key not found: {key!r}")


def lease_not_found(lease: int) -> RemoteError:
    return _remote_error(m.LEASE_NOT_FOUND, f"requested lease {lease} not found")


def lease_exists(lease: int) -> RemoteError:
    return _remote_error(m.LEASE_EXISTS, f"lease {lease} already exists")


def too_many_operations(count: int) -> RemoteError:
    return _remote_error(
        m.TOO_MANY_OPERATIONS, f"too many operations in txn request: {count}, at most {m.MAX_TXN_OPERATIONS}"
    )


def request_too_large(size_bytes: int) -> RemoteError:
    return _remote_error(
        m.REQUEST_TOO_LARGE, f"request is too large: {size_bytes} bytes, at most {m.MAX_REQUEST_BYTES}"
    )


def reply_too_large(what: str, most_bytes: int) -> RemoteError:
    return _remote_error(
        m.REQUEST_TOO_LARGE,
        f"the response is too large: {what} exceed {most_bytes} bytes; request a smaller range or set a limit",
    )


def duplicate_key(key: bytes) -> RemoteError:
    return _remote_error(m.DUPLICATE_KEY, f"duplicate key given in txn request: {key!r} is written twice")


def no_space(reason: str) -> RemoteError:
    return _remote_error(m.NO_SPACE, f"no space: writes are rejected until space is available ({reason})")


def not_leader(leader: str) -> RemoteError:
    return _remote_error(
        m.NOT_LEADER, f"not the leader; the leader is {leader or 'currently unknown'}", {"leader": leader}
    )


def unknown_outcome_error() -> RemoteError:
    return _remote_error(
        m.UNKNOWN_OUTCOME,
        "the retry was rejected: the original request may have been applied, but its result is no longer cached",
    )


def wrong_cluster(found: str, own: str) -> RemoteError:
    return _remote_error(m.WRONG_CLUSTER, f"cluster ID mismatch: this member belongs to {own}, not to {found}")


def cluster_was_reset_error() -> RemoteError:
    return _remote_error(m.SUPERSEDED, "the caller belongs to a Raft group that was replaced by a cluster reset")


def member_lost_data_error(name: str) -> RemoteError:
    return _remote_error(
        m.LOST_DATA,
        f"{name} has lost its data: its data directory is not the one that the other members recorded, so it cannot "
        f"vote or lead. Restore its original directory, or run `kubus member remove {name}`, then `kubus member add "
        f"{name}`. If that leaves no quorum, reset the cluster on a member that has its data, or restore a snapshot",
    )


def member_not_found(name: str) -> RemoteError:
    return _remote_error(m.MEMBER_NOT_FOUND, f"member not found: {name}")


def unhealthy_error(message: str) -> RemoteError:
    return _remote_error(m.UNHEALTHY, message)


def invalid(message: str) -> RemoteError:
    return _remote_error(m.INVALID, message)
