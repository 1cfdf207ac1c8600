"""The input events and output actions of the supervisor's state machine in `core`."""

from dataclasses import dataclass

from kubus.runtime.supervisor.spec import ChildSpec


@dataclass(frozen=True, slots=True)
class Start:
    """Event: start all children."""


@dataclass(frozen=True, slots=True)
class ForkServerReady:
    """Event: the fork server is ready to accept requests."""


@dataclass(frozen=True, slots=True)
class ForkServerLost:
    """Event: the fork server died, and all its children have been killed."""

    reason: str


@dataclass(frozen=True, slots=True)
class Forked:
    name: str
    incarnation: int
    pid: int


@dataclass(frozen=True, slots=True)
class ForkFailed:
    name: str
    incarnation: int
    reason: str


@dataclass(frozen=True, slots=True)
class Exited:
    """Event: a child exited and was reaped. `signal` is 0 unless a signal killed it.

    `last_words` is the reason that the child gave, if it exited for a problem that an operator must fix.
    """

    name: str
    pid: int
    code: int
    signal: int
    last_words: str = ""


@dataclass(frozen=True, slots=True)
class CpuTime:
    """The total seconds that a process has run on a CPU, and has waited for one while runnable."""

    had_s: float
    waited_s: float


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """Event: the result of a health check. If the child did not respond, `health` is empty and `reason` explains why.

    `cpu` is the current CPU usage, or None if the system does not report it.
    """

    name: str
    incarnation: int
    health: str
    reason: str = ""
    cpu: CpuTime | None = None


@dataclass(frozen=True, slots=True)
class TimerFired:
    """Event: the time returned by `next_wake` has been reached."""


@dataclass(frozen=True, slots=True)
class Restart:
    """Event: a graceful restart of this child was requested."""

    name: str


@dataclass(frozen=True, slots=True)
class KilledOnRequest:
    """Event: this child was killed on request, so its exit does not count as a crash."""

    name: str


@dataclass(frozen=True, slots=True)
class AddChildren:
    """Event: supervise more children. Handling it raises SpecError if they conflict with the existing ones."""

    specs: tuple[ChildSpec, ...]


@dataclass(frozen=True, slots=True)
class RemoveChildren:
    """Event: gracefully stop and remove these children, on which no others may depend. Removed follows for each."""

    names: frozenset[str]


@dataclass(frozen=True, slots=True)
class Stop:
    """Event: stop all children in reverse dependency order."""


Event = (
    Start
    | ForkServerReady
    | ForkServerLost
    | Forked
    | ForkFailed
    | Exited
    | ProbeResult
    | TimerFired
    | Restart
    | KilledOnRequest
    | AddChildren
    | RemoveChildren
    | Stop
)


@dataclass(frozen=True, slots=True)
class StartForkServer:
    """Action: start a fork server. ForkServerReady or ForkServerLost follows."""


@dataclass(frozen=True, slots=True)
class KillForkServer:
    """Action: kill a fork server that hangs. ForkServerLost follows."""

    reason: str


@dataclass(frozen=True, slots=True)
class Fork:
    """Action: have the fork server start this child. Forked or ForkFailed follows."""

    name: str
    incarnation: int


@dataclass(frozen=True, slots=True)
class Signal:
    name: str
    pid: int
    signal: int


@dataclass(frozen=True, slots=True)
class Probe:
    """Action: check the child's health. ProbeResult follows."""

    name: str
    incarnation: int


@dataclass(frozen=True, slots=True)
class Announce:
    """Action: log and publish a change in a child's lifecycle.

    `what` is one of starting, serving, unhealthy, killed, exited, failed, stopping, stopped.
    """

    name: str
    what: str
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Removed:
    """Action: report that a child has been removed."""

    name: str


@dataclass(frozen=True, slots=True)
class AllStopped:
    """Action: report that all children have stopped."""


Action = StartForkServer | KillForkServer | Fork | Signal | Probe | Announce | Removed | AllStopped
