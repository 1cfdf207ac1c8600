"""What the components have observed about a Pod, beyond its status. A diagnosis asks for it.

The kubelet serves these records as JSON. They can contain a container's output, so the paths need `nodes/proxy`.
Times are seconds since the epoch.
"""

from enum import StrEnum

from kubus.bus.record import Record

REPORT_PATH = "podreport"  # ?uid=UID; 404 if the kubelet does not know the Pod
SETUP_PATH = "containersetup"  # ?uid=UID&container=NAME[&hidden=true]; 404 unless this kubelet process created it
TRAFFIC_PATH = "podtraffic"  # ?ip=ADDRESS, once for each address of the Pod
DENIALS_PATH = "/debug/pods/denials"  # of the API server: a `Denial` by Pod UID, from the process that responds
FORMER_SECRETS_PATH = "/debug/secrets/former"  # of the API server, only for system:masters; ?namespace=NAME, repeatable


class Observation(Record, frozen=True, array_like=False):
    """Is encoded with the names of its fields, so that people can read the JSON."""


class StepName(StrEnum):
    VOLUMES = "volume setup"
    SANDBOX = "sandbox creation"
    IMAGE = "image pull"
    START = "start"
    POST_START = "postStart hook"
    PRE_STOP = "preStop hook"
    STOP = "wait for the exit"
    VOLUME_REMOVAL = "volume removal"


class Step(Observation, frozen=True):
    """The latest attempt at one step of the kubelet's work."""

    name: str
    container: str
    began_s: float
    ended_s: float | None = None
    error: str = ""


READINESS_LOST = "ReadinessLost"  # the reason of a notice that has no Event


class ProbeDetails(Observation, frozen=True):
    """What Kubernetes' message for a failed probe omits."""

    exit_code: int = 0
    redirect: str = ""  # the last URL to which the probe was sent
    body: str = ""  # only a short one, and never a part


class Notice(Observation, frozen=True):
    """The latest Event of one kind. The API lacks it if a rate limit has dropped it, as for most probe failures."""

    container: str
    reason: str
    message: str
    is_warning: bool
    at_s: float
    count: int = 1
    probe: ProbeDetails = ProbeDetails()


class Socket(Observation, frozen=True, order=True):
    protocol: str  # TCP, UDP or SCTP
    ip: str
    port: int


class Limits(Observation, frozen=True):
    """How a container has met the limits of its cgroup since its start."""

    oom_kills: int = 0
    throttled_share: float = 0.0  # of the scheduling periods in which it ran


class Inspection(Observation, frozen=True):
    """The kernel's view of a Pod at one moment. With `hostNetwork`, the listeners are those of the node."""

    at_s: float
    listeners: tuple[Socket, ...] = ()
    unanswered: tuple[Socket, ...] = ()  # the peers to which TCP has had to repeat its request to connect
    limits: dict[str, Limits] = {}  # by running container


class LastRun(Observation, frozen=True):
    container: str
    exit_code: int | None  # None if it ran until the kubelet stopped it
    reason: str
    output: str


class PodReport(Observation, frozen=True):
    steps: tuple[Step, ...] = ()
    notices: tuple[Notice, ...] = ()  # newest first
    now: Inspection | None = None  # None if the Pod has no sandbox that can be inspected
    before_kill: Inspection | None = None  # when the kubelet last stopped a container for a failed probe
    last_runs: tuple[LastRun, ...] = ()  # the unsuccessful containers of a Job's Pod, once their logs are deleted
    is_late: bool = False  # `now` is missing only because the time was up, which is no evidence about the Pod


class Remark(Observation, frozen=True):
    """Something about a container's variables or arguments that its author may not expect."""

    text: str
    clue: str = ""  # if set, the remark matters only to an error that contains this


class FileEntry(Observation, frozen=True):
    name: str
    mode: int
    uid: int
    gid: int
    modified_s: float
    interpreter: str = ""  # from the #! line of a script in a ConfigMap


class MountReport(Observation, frozen=True):
    path: str
    volume: str
    kind: str  # such as emptyDir
    is_projected: bool = False  # the kubelet writes its files, as for a ConfigMap
    is_readonly: bool = False
    sub_path: str = ""
    created_sub_path: bool = False
    storage: str = ""  # identifies the part of a claim or hostPath, which other Pods can mount too
    other_users: tuple[str, ...] = ()  # those of them that run on this node
    root: FileEntry | None = None  # None if the files could not be read
    entries: tuple[FileEntry, ...] = ()
    has_more: bool = False  # than `entries`
    hidden: tuple[str, ...] = ()  # the names in the image's directory at `path`, if requested
    full_bytes: int = 0  # the size of its file system, if that is full


class Setup(Observation, frozen=True):
    """What the kubelet gave the latest instance of a container, and what is in its mounts now."""

    created_s: float = 0.0
    user: str = ""  # a UID or a name; empty for root
    remarks: tuple[Remark, ...] = ()
    mounts: tuple[MountReport, ...] = ()
    first_exit: LastRun | None = None  # without the output
    is_late: bool = False  # the mounts lack their files, because the time was up


class Obstacle(StrEnum):
    INGRESS_POLICY = "ingress"
    EGRESS_POLICY = "egress"
    NO_ENDPOINT = "service"  # also for a port that the Service lacks


class BlockedFlow(Observation, frozen=True):
    """Packets that the proxy's rules did not let pass. Policies see the destination after a Service's translation."""

    obstacle: str
    source: str
    destination: Socket
    at_s: float  # of the latest packet


class Lookup(Observation, frozen=True):
    """The latest query for a name's addresses. A client tries a name with each of its search domains."""

    name: str
    is_resolved: bool
    at_s: float


class Traffic(Observation, frozen=True):
    blocked: tuple[BlockedFlow, ...] = ()
    lookups: tuple[Lookup, ...] = ()
    cluster_domain: str = ""
    silent: tuple[str, ...] = ()  # the actors whose observations are missing


class Denial(Observation, frozen=True):
    """A request with a Pod's token that got the status 403."""

    message: str
    at_s: float
