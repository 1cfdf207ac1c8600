"""The input events and output actions of the supervisor's state machine in `core`."""

from msgspec import Struct

from kubus.runtime.supervisor.messages import HoldRequest
from kubus.runtime.supervisor.process import CpuTime
from kubus.runtime.supervisor.spec import ChildSpec


class StartRequested(Struct, frozen=True):
    """The event that makes the supervisor start all child processes."""


class ForkServerReady(Struct, frozen=True):
    """Event: the fork server is ready to accept requests."""


class ForkServerLost(Struct, frozen=True):
    """Event: the fork server died, and all its children have been killed."""

    reason: str


class Forked(Struct, frozen=True):
    name: str
    incarnation: int
    pid: int


class ForkFailed(Struct, frozen=True):
    name: str
    incarnation: int
    reason: str


class Exited(Struct, frozen=True):
    """Event: a child exited and was reaped. `signal` is 0 unless a signal killed it.

    `failure_reason` is the reason that the child gave, if it exited for a problem that an operator must fix.
    `cause` is what its log shows of any other failure: an exception, or the line at which it hung.
    """

    name: str
    pid: int
    code: int
    signal: int
    failure_reason: str = ""
    cause: str = ""


class ProbeResult(Struct, frozen=True):
    """The event that a child's health check has finished.

    If the child did not respond, `health` is empty and `reason` explains why. `cpu` is the child's CPU usage, or None
    if the system does not report it.
    """

    name: str
    incarnation: int
    health: str
    reason: str = ""
    cpu: CpuTime | None = None


class TimerFired(Struct, frozen=True):
    """The event that the supervisor's timer has expired, so that a deadline or health check may be due."""


class RestartRequested(Struct, frozen=True):
    """Event: a graceful restart of this child was requested."""

    name: str


class KilledOnRequest(Struct, frozen=True):
    """Event: a child process was killed at a user's request, so its exit does not count as a crash."""

    name: str


class HoldRequested(Struct, frozen=True):
    hold: HoldRequest


class HoldRenewed(Struct, frozen=True):
    id: str


class HoldReleased(Struct, frozen=True):
    id: str


class AddChildren(Struct, frozen=True):
    """The event that adds child processes to the supervisor. A conflict with existing children raises SpecError."""

    specs: tuple[ChildSpec, ...]


class RemoveChildren(Struct, frozen=True):
    """The event that makes the supervisor stop and remove child processes. No other child may depend on them."""

    names: frozenset[str]


class StopRequested(Struct, frozen=True):
    """Event: stop all children in reverse dependency order."""


Event = (
    StartRequested
    | ForkServerReady
    | ForkServerLost
    | Forked
    | ForkFailed
    | Exited
    | ProbeResult
    | TimerFired
    | RestartRequested
    | KilledOnRequest
    | HoldRequested
    | HoldRenewed
    | HoldReleased
    | AddChildren
    | RemoveChildren
    | StopRequested
)


class StartForkServer(Struct, frozen=True):
    """The action that starts a fork server. Its result is a ForkServerReady or ForkServerLost event."""


class KillForkServer(Struct, frozen=True):
    """The action that kills an unresponsive fork server. Its result is a ForkServerLost event."""

    reason: str


class ForkChild(Struct, frozen=True):
    """The action that forks a child process. Its result is a Forked or ForkFailed event."""

    name: str
    incarnation: int


class SignalChild(Struct, frozen=True):
    name: str
    pid: int
    signal: int


class ProbeChild(Struct, frozen=True):
    """The action that checks the health of a child process. Its result is a ProbeResult event."""

    name: str
    incarnation: int


class AnnounceLifecycleChange(Struct, frozen=True):
    """The action that logs and publishes a change in a child's lifecycle.

    `what` is starting, serving, unhealthy, paused, killed, exited, failed, stopping or stopped.
    """

    name: str
    what: str
    detail: str = ""


class HoldChanged(Struct, frozen=True):
    """Action: report a change of the holds. `what` is placed, released or expired."""

    hold: HoldRequest
    what: str


class ChildRemoved(Struct, frozen=True):
    """Action: report that a child has been removed."""

    name: str


class AllStopped(Struct, frozen=True):
    """Action: report that all children have stopped."""


Action = (
    StartForkServer
    | KillForkServer
    | ForkChild
    | SignalChild
    | ProbeChild
    | AnnounceLifecycleChange
    | HoldChanged
    | ChildRemoved
    | AllStopped
)
