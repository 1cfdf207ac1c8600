"""The bus methods with which `kubus explore` controls the recording and the fault injection in an API server."""

from typing import ClassVar, Literal

from kubus.bus.record import Empty, Record, Request

WRITE_VERBS = frozenset({"create", "update", "patch", "delete", "deletecollection"})
# Clients write these periodically or without retries, so they are neither a target of faults nor a sign of work.
BACKGROUND_RESOURCES = frozenset({"events", "events.events.k8s.io", "leases.coordination.k8s.io"})
ALL_RESOURCES = "*"

WriteFaultType = Literal["kill", "lost-response", "409", "429", "500"]


class RecordedRequest(Record, frozen=True, gc=False):
    """A request of the operator under test. A recording lists them in the order of their responses."""

    time: float  # seconds since the recording began
    verb: str  # as in RBAC rules; the lowercase HTTP method for a non-resource request
    group: str = ""
    resource: str = ""  # empty for a non-resource request
    subresource: str = ""
    namespace: str = ""
    name: str = ""  # for a create, the name of the new object, if it has one
    code: int = 200  # the HTTP status of the response
    changed: bool = False  # whether a write changed a stored object
    path: str = ""  # only for a non-resource request
    generate_name: str = ""  # the prefix, if a create let the API server generate the name
    server_side_apply: bool = False  # such a patch also needs the verb `create` if the object does not exist
    uid: str = ""  # of the object that a successful write returned
    revision: int = 0  # the cluster's resourceVersion when the request arrived
    fault: str = ""  # the type of the fault that was injected into this request
    conditional: bool = False  # whether a write had a resourceVersion as its precondition
    allows_stale: bool = False  # whether a list or watch accepted any resourceVersion
    streaming_list: bool = False  # whether a watch replaced a list (sendInitialEvents)
    command: str = ""  # of an exec, with spaces between its words
    unmatched_selector: str = ""  # the label selector of a list that has returned no object

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}".strip("/")

    @property
    def is_write(self) -> bool:
        return bool(self.resource) and self.verb in WRITE_VERBS

    @property
    def group_resource(self) -> str:
        return f"{self.resource}.{self.group}" if self.group else self.resource


class WriteFault(Record, frozen=True, gc=False):
    """A fault in the write that makes the n-th change (`occurrence`) among the matching writes.

    With the verb `get` or `list` and the type 500, the next matching read fails instead.
    """

    type: WriteFaultType
    verb: str
    resource: str  # such as deployments.apps
    subresource: str
    namespace: str
    name: str  # `*` matches any characters
    occurrence: int


class WatchFault(Record, frozen=True, gc=False):
    """A delay of the watch events of a resource. It lasts until the next `InjectRequest`."""

    resource: str  # or ALL_RESOURCES
    after_write: bool = False  # begin with the user's next write instead of immediately
    expire: bool = False  # end the delayed watches with status 410, so that the events are never delivered
    stale_revision: int = 0  # if set, its lists and watches that accept any resourceVersion see this one


class RecordRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to begin a new recording of the API requests of `user`. An empty user ends the recording.

    The user is blocked until the first `apiserver.inject`.
    """

    method: ClassVar[str] = "apiserver.record"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty

    user: str = ""
    service_ports: dict[str, int] | None = None  # the loopback port of each webhook, by NAMESPACE/SERVICE:PORT


class InjectRequest(Request, frozen=True, array_like=True, gc=False):
    """Replace the faults for the user of `apiserver.record`. With `blocked`, that user's requests have no effect."""

    method: ClassVar[str] = "apiserver.inject"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty

    write: WriteFault | None = None
    watch: WatchFault | None = None
    blocked: bool = False
    begins_run: bool = False  # resets `fired`, for a run that continues the recording of the previous one


class ObjectChange(Record, frozen=True, gc=False):
    resource: str  # such as deployments.apps
    key: str  # NAMESPACE/NAME or NAME
    revision: int
    body: bytes  # empty for a deletion


class RecordingReply(Record, frozen=True, gc=False):
    revision: int
    requests: list[RecordedRequest]  # since the previous reply
    changes: list[ObjectChange]  # by all users, except those of BACKGROUND_RESOURCES
    watched: list[str]  # the resources of the user's open watches
    in_flight: int  # the user's requests that have no response yet
    blocked: bool  # a `kill` fault blocks the user
    fired: bool  # whether a fault has affected the user during this recording


class RecordingRequest(Request, frozen=True, array_like=True, gc=False):
    """Return the newly recorded requests and the changes after `revision`. For revision 0, return all objects."""

    method: ClassVar[str] = "apiserver.recording"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = RecordingReply

    revision: int = 0
