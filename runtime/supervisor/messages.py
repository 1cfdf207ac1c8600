"""The bus methods that the supervisor serves for the `kubus` command, on the socket `supervisor.control`.

The supervisor also publishes lifecycle notifications on `supervisor.events`. Each is a map of `name`, `what` (starting,
serving, unhealthy, paused, killed, exited, failed, stopping or stopped), `detail` and `pid`.

In a cluster of several machines, a supervisor is named `supervisor@NODE`. Its local sockets keep their names.
"""

from typing import Any, ClassVar, Literal

from kubus.bus.link_faults import LinkFault
from kubus.bus.record import ANYONE, Empty, Record, Request
from kubus.bus.relay import ForwardRequest as ForwardRequest

SUPERVISOR_NAME = "supervisor"
LIFECYCLE_TOPIC = "supervisor.lifecycle"
ACTOR_STOP_PREFIX = "actor-stop/"  # with an actor's name, the ID of a hold of `kubus actor stop`
OPERATOR_ROLES = frozenset({"cli", "chaos"})
MASTERS_ROLE = "kubus-masters"  # of the key that all control-plane machines share, with which they announce themselves

NO_SUCH_CHILD = "no_such_child"
NOT_RUNNING = "not_running"
NO_SUCH_HOLD = "no_such_hold"
HELD = "held"

HoldMode = Literal["pause", "stop", "kill"]  # from the weakest to the strongest


class ActiveFault(Record, frozen=True, array_like=True, gc=False):
    """An entry in the list of the faults that are in effect."""

    kind: str  # paused down messages link clock disk-full slow-disk failpoint
    actors: tuple[str, ...]
    description: str
    links: LinkFault | None = None  # the messages that it affects


class HoldRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to keep children paused or down. The reply is immediate. Fails with NO_SUCH_CHILD.

    It replaces a hold with the same ID. Of several holds on a child, the strongest applies. The child's health becomes
    `paused`, or `stopped` once it has no process. No hold outlasts the supervisor.
    """

    method: ClassVar[str] = "supervisor.hold"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = Empty

    id: str
    names: tuple[str, ...] = ()
    mode: HoldMode = "stop"
    lease_s: float | None = None  # if set, the hold ends this long after its last renewal
    reason: str = ""  # shown in the status of the children
    links: LinkFault | None = None  # a partition or delay, which all actors of the machine apply meanwhile
    fault: ActiveFault | None = None  # one that the holder applies by other means, and that this hold only lists


class RenewRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to renew the time limit of a hold. Fails with NO_SUCH_HOLD if the hold has ended."""

    method: ClassVar[str] = "supervisor.renew"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = Empty

    id: str


class ReleaseRequest(Request, frozen=True, array_like=True, gc=False):
    """End a hold, if it exists. Each child that has no other hold resumes, or starts without backoff."""

    method: ClassVar[str] = "supervisor.release"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = Empty

    id: str


class ChildStatus(Record, frozen=True, array_like=True, gc=False):
    """A process of the cluster, with its `name`, `role`, `node`, `pid`, `health`, `leader` and `restarts`.

    `uptime_s` is its age, and `reason` explains why it does not serve.
    """

    name: str
    role: str
    node: str
    pid: int  # 0: no process
    health: str  # waiting forking starting serving unhealthy paused backoff failed stopping stopped
    leader: bool | None  # None if the role has no leader election
    uptime_s: float
    restarts: int
    pss_mb: float
    reason: str = ""  # why it is not serving
    user: int | None = None  # user ID of the process
    last_failure: str = ""  # why its previous process crashed or was killed as hung
    is_paused: bool = False  # by a signal
    cpu_s: float | None = None  # the CPU time that all threads of its process have used


class SupervisorStatus(Record, frozen=True, array_like=True, gc=False):
    pid: int
    uptime_s: float
    pss_mb: float
    warm_parent_pid: int
    warm_parent_pss_mb: float
    data_dir: str
    run_dir: str
    problems: list[str] = []  # failures of its own work, such as the repair of a node
    name: str = SUPERVISOR_NAME
    holds: list[HoldRequest] = []


class Status(Record, frozen=True, array_like=True, gc=False):
    """The status of the supervisor, and a `ChildStatus` for each process."""

    supervisor: SupervisorStatus
    actors: list[ChildStatus]


ClusterStatus = Status  # its name in `kubus`, where the short one would be ambiguous


class StatusRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the status of all supervised processes. `memory=False` skips the slow memory measurement."""

    method: ClassVar[str] = "supervisor.status"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Status

    memory: bool = True
    leaders: bool = True  # whether to ask each actor if it leads, which a paused one delays


class Run(Record, frozen=True, array_like=True, gc=False):
    """One process of an actor. Times are seconds since the Unix epoch. Offsets are bytes in the actor's log."""

    started_s: float
    log_start: int
    exit_code: int | None = None  # None while it runs; 128 plus the number of a fatal signal
    finished_s: float = 0.0
    log_end: int = 0


class ActorRuns(Record, frozen=True, array_like=True, gc=False):
    name: str
    role: str
    node: str
    health: str
    reason: str
    restarts: int
    runs: list[Run]  # the last two, newest first
    cpu_s: float | None = None  # of the running process, if the request is `with_usage`
    memory_bytes: int = 0


class RunsReply(Record, frozen=True, array_like=True, gc=False):
    started_s: float  # of the supervisor
    actors: list[ActorRuns]


class RunsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for each actor's health and its latest starts and exits. Kubelets build mirror Pods from them."""

    method: ClassVar[str] = "supervisor.runs"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "kubelet"})
    reply: ClassVar[type[Record]] = RunsReply

    with_usage: bool = False


class StopRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to stop all children and exit. The reply is immediate. The data directory is unlocked on exit."""

    method: ClassVar[str] = "supervisor.stop"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = Empty


class RestartRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to restart a child gracefully. The reply is immediate. Fails with NO_SUCH_CHILD or HELD."""

    method: ClassVar[str] = "supervisor.restart"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = Empty

    name: str


class KillReply(Record, frozen=True, array_like=True, gc=False):
    pid: int


class KillRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to send a signal to a child's process. Fails with NO_SUCH_CHILD or NOT_RUNNING.

    SIGCONT for a held child fails with HELD.
    """

    method: ClassVar[str] = "supervisor.kill"
    roles: ClassVar[frozenset[str]] = OPERATOR_ROLES
    reply: ClassVar[type[Record]] = KillReply

    name: str
    signal: int = 9


class RelayedHint(Record, frozen=True, array_like=True, gc=False):
    topic: str
    sender: str
    epoch: int
    sequence: int
    body: Any
    gap: bool


class EventsRequest(Request, frozen=True, array_like=True, gc=False):
    """Stream this machine's bus events whose topic starts with `topic`. An empty event confirms the subscription."""

    method: ClassVar[str] = "supervisor.events"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = RelayedHint
    stream: ClassVar[bool] = True

    topic: str = ""


class LogLines(Record, frozen=True, array_like=True, gc=False):
    data: bytes


class LogRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for a process's log, or for its last `tail` lines. Fails with NO_SUCH_CHILD."""

    method: ClassVar[str] = "supervisor.log"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = LogLines
    stream: ClassVar[bool] = True

    name: str
    tail: int | None = None
    follow: bool = False


def has_actor_publishers(topic: str) -> bool:
    """Return whether a subscriber needs more than the supervisor. An actor that is down would delay its start."""
    return not topic.startswith(f"{SUPERVISOR_NAME}.")
