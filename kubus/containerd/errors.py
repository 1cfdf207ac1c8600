"""Translation of containerd's gRPC errors into the kubelet's runtime exceptions."""

import re

from kubus.node.errors import ContainerRuntimeError, NotInRuntimeError, RuntimeRejectedError, RuntimeUnreachableError

# Transient errors from a containerd that is starting or stopping.
_NOT_READY_MESSAGES = ("server is not initialized yet", "error reading from server: EOF", "ttrpc: server closed")


class AlreadyExistsError(RuntimeRejectedError):
    """containerd already has the blob, snapshot or image that a call would create."""


class UnimplementedError(RuntimeRejectedError):
    """This release of containerd lacks the method."""


def error_from_grpc_status(code: str, details: str) -> ContainerRuntimeError:
    """Return the exception for a gRPC status. `code` is the status name, such as NOT_FOUND."""
    if code == "NOT_FOUND":
        return NotInRuntimeError(details)
    if code == "ALREADY_EXISTS":
        return AlreadyExistsError(details)
    if code == "UNAVAILABLE" or any(text in details for text in _NOT_READY_MESSAGES):
        return RuntimeUnreachableError(f"containerd is unreachable: {_connection_error_cause(details)}")
    if code == "DEADLINE_EXCEEDED":
        return RuntimeUnreachableError(f"the call to containerd timed out: {details}")
    if code == "UNIMPLEMENTED" and "unknown service" in details:
        return RuntimeUnreachableError(f"containerd's CRI plugin is not running; see its log: {details}")
    if code == "UNIMPLEMENTED" or (code == "UNKNOWN" and "not implemented" in details):  # the latter in containerd 2.2
        return UnimplementedError(details.removeprefix("rpc error: code = Unknown desc = "))
    return RuntimeRejectedError(details.removeprefix("rpc error: code = Unknown desc = "))


def _connection_error_cause(details: str) -> str:
    """Extract the cause, such as "Connection refused", from gRPC's connection error message."""
    return details.rpartition("error: ")[2] or "no answer"


def was_start_cancelled_before_process_ran(reason: str, message: str) -> bool:
    """Return whether a container's start was cancelled before its process was created, because the caller died.

    containerd records this as a StartError. The container can be recreated regardless of its restart policy. A start
    that was cancelled later may already have run.
    """
    return reason == "StartError" and "failed to create containerd task" in message and "context canceled" in message


def conflicting_sandbox_id(details: str) -> str:
    """Return the ID of the existing sandbox from containerd's "name is reserved" error, or an empty string."""
    found = re.search(r'name "[^"]*" is reserved for "([0-9a-f]+)"', details)
    return found[1] if found else ""


def is_exec_timeout(details: str) -> bool:
    """Return whether an ExecSync error means that the command timed out."""
    return "timeout" in details and "exceeded" in details
