"""The errors of a request that failed because the datastore has no quorum.

Each is an `Unavailable`, and also has the class of the failure that it explains, so handlers of either one catch it.
"""

from kubus.api.errors import NO_QUORUM_CAUSE, UNKNOWN_OUTCOME_NOTE, ApiError
from kubus.api.messages import QuorumRequest
from kubus.bus import BusError, Client, DeadlineExceeded, Unavailable

QUERY_TIMEOUT_S = 0.7  # less than the time by which a call may exceed its limit to explain a failure


class NoQuorumTimeout(DeadlineExceeded, Unavailable):
    """The client has given up before the API server."""


class NoQuorumError(ApiError, Unavailable):  # type: ignore[misc]  # `code` is the HTTP status
    """The API server has given up."""

    def __reduce__(self) -> tuple[object, ...]:
        return NoQuorumError, *super().__reduce__()[1:]


def from_response(error: ApiError) -> NoQuorumError | None:
    reasons = [cause.get("reason") for cause in error.details.get("causes") or ()]
    return NoQuorumError.from_status(error.status()) if NO_QUORUM_CAUSE in reasons else None


async def from_timeout(error: BusError, verb: str, client: Client, server: str) -> NoQuorumTimeout | None:
    """Ask the API server that did not respond, because the client may be on the other side of a partition."""
    if not server or not isinstance(error, DeadlineExceeded):
        return None
    try:
        reply = await client.request(server, QuorumRequest(), timeout_s=QUERY_TIMEOUT_S)
    except BusError:  # the API server is itself at fault
        return None
    outcome = "" if verb in ("GET", "HEAD") else UNKNOWN_OUTCOME_NOTE
    return NoQuorumTimeout(reply.problem + outcome) if reply.problem else None
