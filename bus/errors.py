"""The exceptions that the bus raises, and their wire encoding.

`Unavailable`, `Overloaded` and `DeadlineExceeded` are transient. After a missed deadline, a write may or may not have
been applied. `ProtocolViolation` means that the peer sent an invalid message. `Refused` and `RemoteError` mean that the
peer rejected the request. An error is sent as a code, a message and a detail, never with a traceback.
"""

from typing import Any

from kubus.errors import KubusError, KubusTimeoutError


class BusError(KubusError):
    """The base class of all bus errors."""

    code = "internal"

    def __init__(self, message: str, detail: Any = None):
        super().__init__(message)
        self.message = message
        self.detail = detail


class Unavailable(BusError):
    """No peer was reachable, or the peer disconnected before it replied.

    If the datastore has no quorum, the message names the missing actors, and the exception is also a DeadlineExceeded
    or an ApiError. A write may still take effect. A plain Unavailable is not a KubusTimeoutError.
    """

    code = "unavailable"


class DeadlineExceeded(BusError, KubusTimeoutError):
    """No reply arrived before the deadline. A write may or may not have been applied."""

    code = "deadline_exceeded"


class Overloaded(BusError):
    """The peer has reached a load limit. `detail` is {"retry_after_ms": int}.

    Retry after `retry_after_ms`.
    """

    code = "overloaded"

    @property
    def retry_after_ms(self) -> int:
        advised = self.detail.get("retry_after_ms") if isinstance(self.detail, dict) else None
        return advised if isinstance(advised, int) else 100


class LeadershipLostError(BusError):
    """The sender's term as a leader has ended, so its write was refused. A retry in that term fails too.

    The work of `Actor.lead` must end before the actor can lead again.
    """


class Refused(BusError):
    """The peer does not support this method or version, or the caller's role is not allowed to call it."""

    code = "refused"


class ProtocolViolation(BusError):
    """A peer sent a message that violates the protocol."""

    code = "protocol"


class StreamLost(BusError):
    """A stream closed unexpectedly because the peer died or the reader was too slow."""

    code = "stream_lost"


class RemoteError(BusError):
    """An application-level error from the request handler. `kind` identifies the error and `detail` holds its data.

    A custom actor's method can raise it, as in `RemoteError(message, detail, kind)`.
    """

    code = "remote"

    def __init__(self, message: str, detail: Any = None, kind: str = ""):
        super().__init__(message, detail)
        self.kind = kind


_ERROR_TYPES_BY_CODE = {
    kind.code: kind
    for kind in (BusError, Unavailable, DeadlineExceeded, Overloaded, Refused, ProtocolViolation, StreamLost)
}


def to_wire(error: BusError) -> tuple[str, str, Any, str]:
    """Convert an exception to the tuple (code, message, detail, kind) that is sent to a peer."""
    return error.code, error.message, error.detail, getattr(error, "kind", "")


def from_wire(code: str, message: str, detail: Any, kind: str) -> BusError:
    """Build the exception for an error that a peer sent. An unknown error code becomes a plain BusError."""
    if code == RemoteError.code:
        return RemoteError(message, detail, kind)
    return _ERROR_TYPES_BY_CODE.get(code, BusError)(message, detail)
