"""The bus methods that every actor serves on its control socket, for the supervisor and the command line."""

from typing import Any, ClassVar, Literal

from kubus.bus.link_faults import LinkFault
from kubus.bus.record import ANYONE, Empty, Record, Request


class Health(Record, frozen=True, array_like=True, gc=False):
    """An actor's health. `state` is starting, serving or stopping, and `detail` may explain it."""

    state: str
    detail: str = ""
    leader: bool | None = None


class HealthRequest(Request, frozen=True, array_like=True, gc=False):
    """Return whether the actor is serving."""

    method: ClassVar[str] = "control.health"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Health


class Inspection(Record, frozen=True, array_like=True, gc=False):
    """Diagnostic data about an actor. The content depends on the type of actor."""

    state: dict[str, Any]


class InspectRequest(Request, frozen=True, array_like=True, gc=False):
    """Return the actor's internal state, for debugging."""

    method: ClassVar[str] = "control.inspect"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Inspection


class ListenRequest(Request, frozen=True, array_like=True, gc=False):
    """An idempotent request that an actor also accept bus connections on the network endpoints in `listen`."""

    method: ClassVar[str] = "control.listen"
    roles: ClassVar[frozenset[str]] = frozenset({"supervisor"})
    reply: ClassVar[type[Record]] = Empty

    listen: dict[str, str]
    keys_dir: str


class SetPeersRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to replace the actor's list of peers, after nodes on other machines have joined or left.

    `nodes` has the config of each node that has changed since the supervisor started, or None if it was removed.
    """

    method: ClassVar[str] = "control.set_peers"
    roles: ClassVar[frozenset[str]] = frozenset({"supervisor"})
    reply: ClassVar[type[Record]] = Empty

    generation: int  # a request that arrives after a later one is ignored
    actors: list[str]
    remote: dict[str, dict[str, str]]
    nodes: dict[str, dict[str, Any] | None]

    def applied_to(self, cluster: dict[str, Any]) -> dict[str, Any]:
        """Return a cluster config, as plain data, with the changed nodes."""
        nodes = cluster["nodes"] | self.nodes
        return cluster | {"nodes": {name: node for name, node in nodes.items() if node is not None}}


class StopRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to shut down gracefully. The reply is sent before the shutdown."""

    method: ClassVar[str] = "control.stop"
    roles: ClassVar[frozenset[str]] = frozenset({"supervisor", "cli"})
    reply: ClassVar[type[Record]] = Empty


class Failpoints(Record, frozen=True, array_like=True, gc=False):
    names: list[str]


class FailpointsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the names of the actor's failpoints."""

    method: ClassVar[str] = "control.failpoints"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Failpoints


class FailpointRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to inject a fault at a named point in the code, after that point has been passed `skip` times.

    The action `crash` kills the process, `error` raises an exception and `off` disables the failpoint.
    """

    method: ClassVar[str] = "control.failpoint"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "chaos"})
    reply: ClassVar[type[Record]] = Empty

    name: str
    action: str = "crash"
    skip: int = 0
    holder: str = ""  # the same request of the same holder only renews the lease
    lease_s: float | None = None


class ClockRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to offset the actor's wall clock, to simulate clock skew. An offset of 0 restores it."""

    method: ClassVar[str] = "control.clock"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "chaos"})
    reply: ClassVar[type[Record]] = Empty

    wall_shift_s: float = 0.0
    holder: str = ""  # the offsets of different holders add up
    lease_s: float | None = None


class SetLinkFaultsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to replace the partitions and delays of the actor's connections."""

    method: ClassVar[str] = "control.set_link_faults"
    roles: ClassVar[frozenset[str]] = frozenset({"supervisor"})
    reply: ClassVar[type[Record]] = Empty

    faults: dict[str, LinkFault]  # by the ID of their hold


class LinkFaults(Record, frozen=True, array_like=True, gc=False):
    connections: dict[str, int]  # how many each fault affects, by the ID of its hold
    faults: dict[str, LinkFault] = {}  # as the actor has understood them


class LinkFaultsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the partitions and delays that the actor applies."""

    method: ClassVar[str] = "control.link_faults"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "chaos"})
    reply: ClassVar[type[Record]] = LinkFaults


class UndoneFaults(Record, frozen=True, array_like=True, gc=False):
    had_faults: bool


class KeepFaultsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request that `control.undo_faults` skip the current faults. It still ends those that have a time limit."""

    method: ClassVar[str] = "control.keep_faults"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "chaos"})
    reply: ClassVar[type[Record]] = Empty


class UndoFaultsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to end all faults that the actor itself applies, such as clock shifts, failpoints and Pod faults."""

    method: ClassVar[str] = "control.undo_faults"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "chaos"})
    reply: ClassVar[type[Record]] = UndoneFaults


class QueueProgress(Record, frozen=True, array_like=True, gc=False):
    """The state of one work queue. Keys that wait for a delay or a backoff are not counted."""

    name: str
    waiting: int = 0
    working: int = 0
    oldest_s: float = 0.0  # the longest time for which a key has been waiting, or in progress
    stuck: list[str] = []  # describes the oldest keys whose work does not end


class Progress(Record, frozen=True, array_like=True, gc=False):
    queues: list[QueueProgress]


class ProgressRequest(Request, frozen=True, array_like=True, gc=False):
    """Return each work queue's length, the age of its oldest item, and its stuck keys."""

    method: ClassVar[str] = "control.progress"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Progress


class TasksText(Record, frozen=True, array_like=True, gc=False):
    text: str


class TasksRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for a list of the actor's asyncio tasks and what each is waiting for."""

    method: ClassVar[str] = "control.tasks"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = TasksText


class MetricsText(Record, frozen=True, array_like=True, gc=False):
    text: str


class MetricsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the actor's metrics in the Prometheus text format."""

    method: ClassVar[str] = "control.metrics"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = MetricsText


class Traffic(Record, frozen=True, array_like=True, gc=False):
    """Message counts since the actor started, by client and method. Stream items are included."""

    peers: dict[str, dict[str, int]]
    requests: int | None = None  # without streams; None if the actor's release does not report it


class TrafficRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the number of bus messages that an actor has exchanged with each client."""

    method: ClassVar[str] = "control.traffic"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Traffic


class SetTimeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to move the actor's clock to `offset_s` ahead. Timers fire only at the next `control.activity`."""

    method: ClassVar[str] = "control.set_time"
    roles: ClassVar[frozenset[str]] = frozenset({"supervisor"})
    reply: ClassVar[type[Record]] = Empty

    offset_s: float


class NextTimer(Record, frozen=True, array_like=True, gc=False):
    """A pending timer. `due_s` is on the machine's monotonic clock plus the offset of cluster time."""

    due_s: float
    name: str


class Activity(Record, frozen=True, array_like=True, gc=False):
    """An actor's work in progress. `busy` has the reasons why the actor is not idle."""

    busy: list[str]
    operations: int = 0  # requests sent and timers fired since the actor started
    sent_items: dict[str, int] = {}  # by the ID of each stream that the actor serves
    read_items: dict[str, int] = {}  # by the ID of each stream that the actor reads
    revision: int | None = None  # of a datastore member, or of an API server's cache
    changed_revision: int = 0  # of the last change that an API server has seen, except for Events and Leases
    leader: bool | None = None
    next_timer: NextTimer | None = None  # the first timer that needs a step of its own
    next_poll: NextTimer | None = None  # the first timer that needs one if API objects have changed


class ActivityRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the actor's work in progress. Before it replies, the actor waits briefly to become idle.

    With `fire_timers`, the actor first fires the timers that are due in cluster time. `has_changes` indicates that API
    objects have changed since the previous step of the advance.
    """

    method: ClassVar[str] = "control.activity"
    roles: ClassVar[frozenset[str]] = frozenset({"supervisor"})
    reply: ClassVar[type[Record]] = Activity

    fire_timers: bool = False
    has_changes: bool = False
    is_last_step: bool = False
    ends_roll_call: bool = False  # all heartbeats that were due in cluster time have had their chance to arrive
    unreachable: tuple[str, ...] = ()  # the actors whose replies the report does not wait for
    is_cut_off: bool = False  # whether it waits for no work at all


class SpanRecord(Record, frozen=True, array_like=True, gc=False):
    """A step that an actor has recorded. `kubus.tracing.model` describes the kinds."""

    id: str
    kind: Literal["request", "commit", "work", "call"]
    actor: str
    name: str
    object: str
    namespace: str
    start_s: float
    end_s: float = 0.0  # 0 if the step is running, or if this is another actor's copy
    parent: str = ""  # the ID of a span; work has `causes` instead
    causes: tuple[int, ...] = ()  # revisions
    details: dict[str, str] = {}
    error: str = ""
    revision: int = 0  # of a commit
    traceparent: str = ""  # of a request


class Spans(Record, frozen=True, array_like=True, gc=False):
    """The spans in an actor's buffer. Times are by the actor's wall clock."""

    is_on: bool
    since_s: float  # when this process began to record
    count: int  # of the spans that have finished, including dropped ones
    dropped_until_s: float  # the latest end of a span that the full buffer has dropped
    finished: list[SpanRecord]
    running: list[SpanRecord]


class SpansRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for an actor's trace spans. To get only new spans, pass `since_s` and `count` of the last reply."""

    method: ClassVar[str] = "control.spans"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Spans

    since_s: float = 0.0
    count: int = 0


class TracingState(Record, frozen=True, array_like=True, gc=False):
    is_on: bool


class TracingRequest(Request, frozen=True, array_like=True, gc=False):
    """Turn tracing on or off. The setting survives a restart. Without `enabled`, only return the setting."""

    method: ClassVar[str] = "control.tracing"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = TracingState

    enabled: bool | None = None
