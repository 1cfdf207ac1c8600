"""Bus messages for the kubelet: logs, exec, attach, port forwarding, node endpoints, volumes and stats.

The API server sends them for kubectl's requests. The CLI also sends them, and the controller manager sends the volume
requests. Errors are `bus.RemoteError` with a kind from `ERRORS` and a `message` for the user.
"""

from typing import Any, ClassVar

from kubus.bus.record import Empty, Record, Request

ALLOWED_CALLERS = frozenset({"apiserver", "cli"})

SIMULATED_RUNTIME_NAME = "simulated"  # the runtime name in the status of simulated Nodes

NOT_FOUND = "not_found"  # the Pod, container or previous container instance is not on this node
BAD_REQUEST = "bad_request"  # conflicting options or an ambiguous container
NOT_RUNNING = "not_running"  # the container has not started yet
TIMEOUT = "timeout"  # the command did not finish in time and was killed
VOLUME_IN_USE = "volume_in_use"  # the operation has to wait until no Pod mounts the volume
UNSUPPORTED = "unsupported"  # the node is simulated, so its containers run no processes
FAILED = "failed"  # the runtime failed, for example because the executable does not exist
UNREACHABLE = "unreachable"  # the port is closed or the address is unreachable

ERRORS = frozenset({NOT_FOUND, BAD_REQUEST, NOT_RUNNING, TIMEOUT, UNSUPPORTED, FAILED, UNREACHABLE})

# Output to discard after the client disconnects, so that a command or connection can finish its work. One that produces
# more is terminated, as with a broken shell pipe.
MAX_DISCARDED_OUTPUT_BYTES = 16 * 1024 * 1024

MAX_EXEC_OUTPUT_BYTES = 16 * 1024 * 1024  # for each of stdout and stderr; the CRI limit for ExecSync


class LogChunk(Record, frozen=True, array_like=True, gc=False):
    """A chunk of log data. Chunks are not aligned to lines."""

    data: bytes


class LogsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to stream a container's log. With `follow`, the stream stays open until the container exits."""

    method: ClassVar[str] = "kubelet.logs"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[type[Record]] = LogChunk
    stream: ClassVar[bool] = True

    namespace: str
    pod: str
    container: str = ""  # empty selects the Pod's only or default container
    uid: str = ""  # empty matches any Pod with this name
    follow: bool = False
    previous: bool = False
    tail_lines: int | None = None
    since_seconds: int | None = None
    since_time: str = ""  # RFC 3339; mutually exclusive with since_seconds
    timestamps: bool = False
    limit_bytes: int | None = None
    stream_name: str = "All"  # All | Stdout | Stderr


class ExecReply(Record, frozen=True, array_like=True, gc=False):
    exit_code: int
    stdout: bytes
    stderr: bytes


class ExecRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to run a command in a container, without stdin, and wait for it to exit."""

    method: ClassVar[str] = "kubelet.exec"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[type[Record]] = ExecReply
    once: ClassVar[bool] = True

    namespace: str
    pod: str
    container: str
    command: list[str]
    timeout_s: float = 0.0  # 0 means no limit other than the request's deadline
    uid: str = ""


# Streaming exec and attach. The kubelet sends Accepted first, so that the API server can still return an error before
# it upgrades the connection, and Exited last. Closing the input closes stdin. Cancelling the stream kills an exec
# command, but does not affect an attached container. When its client disconnects, the caller sends HangUp and waits for
# the kubelet to close the stream, which confirms that all earlier input was consumed.


class Accepted(Record, frozen=True, array_like=True, gc=False, tag="accepted"):
    """Confirmation that the container is running. The process output follows."""


class Output(Record, frozen=True, array_like=True, gc=False, tag="output"):
    """A chunk of the process's stdout or stderr."""

    data: bytes
    is_stderr: bool = False


class Exited(Record, frozen=True, array_like=True, gc=False, tag="exited"):
    """The last stream item, sent after all output. For attach, the exit code is always 0."""

    exit_code: int


class Input(Record, frozen=True, array_like=True, gc=False, tag="input"):
    """Bytes for the process's stdin."""

    data: bytes


class InputEnd(Record, frozen=True, array_like=True, gc=False, tag="end"):
    """The end of stdin. `Resize` messages can still follow."""


class Resize(Record, frozen=True, array_like=True, gc=False, tag="resize"):
    """The size of the terminal, in characters."""

    width: int
    height: int


class HangUp(Record, frozen=True, array_like=True, gc=False, tag="hangup"):
    """Notice that the client disconnected. Stdin is closed, and an exec command runs to completion."""


ProcessInput = Input | InputEnd | Resize | HangUp
ProcessOutput = Accepted | Output | Exited


class ExecStreamRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to run a command in a container and stream its input and output."""

    method: ClassVar[str] = "kubelet.exec_stream"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[Any] = ProcessOutput
    stream: ClassVar[bool] = True
    input: ClassVar[Any] = ProcessInput

    namespace: str
    pod: str
    container: str
    command: list[str]
    stdin: bool = False
    stdout: bool = True
    stderr: bool = True
    tty: bool = False
    uid: str = ""


class CheckStreamRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to check whether an exec of `command` could start. An empty `command` checks an attach instead."""

    method: ClassVar[str] = "kubelet.check_stream"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[Any] = Empty

    namespace: str
    pod: str
    container: str
    command: list[str]
    uid: str = ""


class AttachRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to attach to the input and output of a container's main process."""

    method: ClassVar[str] = "kubelet.attach"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[Any] = ProcessOutput
    stream: ClassVar[bool] = True
    input: ClassVar[Any] = ProcessInput

    namespace: str
    pod: str
    container: str = ""
    stdin: bool = False
    stdout: bool = True
    stderr: bool = True
    uid: str = ""


class TunnelData(Record, frozen=True, array_like=True, gc=False):
    """A chunk of TCP data. The kubelet first sends an empty chunk to signal that it has connected."""

    data: bytes


class TunnelRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for a TCP connection to a Pod. Closing one direction of the stream half-closes the connection."""

    method: ClassVar[str] = "kubelet.tunnel"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[type[Record]] = TunnelData
    stream: ClassVar[bool] = True
    input: ClassVar[Any] = TunnelData

    namespace: str
    pod: str
    port: int
    inside: bool = True  # True connects to the Pod's loopback (port-forward), False to the Pod IP (proxy)
    uid: str = ""
    ticket: bytes = b""  # lets the kubelet pass the socket to the caller's inbox, and end the stream after one chunk


class ExecResponse(Record, frozen=True, array_like=False, gc=False):
    """The result of the commands that match `exec`, in the Pods that match `pod`. `*` matches any text."""

    exec: str  # the command's words, joined with spaces
    pod: str = "*"
    stdout: str = ""
    stderr: str = ""
    exit_code: int = 0


class HttpResponse(Record, frozen=True, array_like=False):
    """The response to the requests that match `http`, in the Pods that match `pod`. `*` matches any text."""

    http: str  # such as GET /healthz
    pod: str = "*"
    port: int = 0  # 0 matches every port
    status: int = 200
    body: Any = ""  # anything but a string is sent as JSON


class ScriptRequest(Request, frozen=True, array_like=True):
    """A request to replace the responses that this kubelet's simulated Pods give to commands and HTTP requests."""

    method: ClassVar[str] = "kubelet.script"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty

    exec: tuple[ExecResponse, ...] = ()
    http: tuple[HttpResponse, ...] = ()


class NodeReply(Record, frozen=True, array_like=True, gc=False):
    status: int
    content_type: str
    body: bytes


class NodeRequest(Request, frozen=True, array_like=True, gc=False):
    """A GET request for a path of the kubelet HTTP API, such as /healthz or /pods, sent over the bus."""

    method: ClassVar[str] = "kubelet.node"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[type[Record]] = NodeReply

    node: str
    path: str
    query: str = ""
    accept: str = ""


class CheckSandboxReply(Record, frozen=True, array_like=True, gc=False):
    problem: str = ""  # empty if the node can run Pods
    is_pending: bool = False  # the problem may be temporary, so the caller should ask again


class CheckSandboxRequest(Request, frozen=True, array_like=True, gc=False):
    """Start and remove a Pod sandbox with a network, unless this machine and runtime have passed that test before."""

    method: ClassVar[str] = "kubelet.check_sandbox"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = CheckSandboxReply

    force: bool = False  # start the sandbox even if they have passed


class StopPodsReply(Record, frozen=True, array_like=True, gc=False):
    containers: int = 0
    killed: tuple[str, ...] = ()  # NAMESPACE/POD/CONTAINER of those that outlasted their grace period


class StopPodsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to stop all real containers gracefully, and to start none until the kubelet restarts."""

    method: ClassVar[str] = "kubelet.stop_pods"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = StopPodsReply

    max_grace_s: float


class RemoveVolumeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to remove a deleted hostPath PersistentVolume's directory, if any. Errors: BAD_REQUEST, FAILED."""

    method: ClassVar[str] = "kubelet.remove_volume"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager"})
    reply: ClassVar[type[Record]] = Empty

    path: str


# Requests for the volume store in the kubelet's data directory. `name` is a PersistentVolume name, `claim` is the PVC's
# namespace/name, and `former` is the path at which an earlier release created the volume. NOT_FOUND means that the
# kubelet does not have `store`.


class CreateVolumeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to create a volume's directory unless it exists. Errors: NOT_FOUND, FAILED."""

    method: ClassVar[str] = "kubelet.create_volume"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager"})
    reply: ClassVar[type[Record]] = Empty

    name: str
    store: str
    claim: str


class CreateDiskRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to create a virtual disk unless it exists. Errors: NOT_FOUND, FAILED."""

    method: ClassVar[str] = "kubelet.create_disk"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager"})
    reply: ClassVar[type[Record]] = Empty

    name: str
    store: str
    claim: str
    capacity_bytes: int


class GrowDiskRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to enlarge a virtual disk. Errors: NOT_FOUND, VOLUME_IN_USE, FAILED."""

    method: ClassVar[str] = "kubelet.grow_disk"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager"})
    reply: ClassVar[type[Record]] = Empty

    name: str
    store: str
    capacity_bytes: int


class VolumeCopy(Record, frozen=True, array_like=True, gc=False):
    path: str
    identity: str  # the same for all nodes that see this directory
    is_empty: bool


class VolumeCopies(Record, frozen=True, array_like=True, gc=False):
    copies: list[VolumeCopy]
    is_complete: bool  # the node was upgraded in place, so no copy means that the volume was never mounted here


class FindVolumeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to list the directories on the kubelet's machine that can hold a volume's data. Errors: FAILED."""

    method: ClassVar[str] = "kubelet.find_volume"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager"})
    reply: ClassVar[type[Record]] = VolumeCopies

    name: str
    former: str = ""


class AdoptVolumeRequest(Request, frozen=True, array_like=True, gc=False):
    """Move a volume directory that an earlier release created into the volume store. Errors: NOT_FOUND, FAILED."""

    method: ClassVar[str] = "kubelet.adopt_volume"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager"})
    reply: ClassVar[type[Record]] = Empty

    name: str
    store: str
    claim: str
    former: str
    chosen: str  # the path of a VolumeCopy


class DeleteVolumeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to delete a volume's files from the volume store. Errors: NOT_FOUND, FAILED."""

    method: ClassVar[str] = "kubelet.delete_volume"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager"})
    reply: ClassVar[type[Record]] = Empty

    name: str
    store: str
    former: str = ""


# Resource usage for `kubectl top`. CPU is in nanocores, averaged over the window.


class ContainerStat(Record, frozen=True, array_like=True, gc=False):
    name: str
    cpu_nanos: int
    memory_bytes: int  # the working set


class PodStat(Record, frozen=True, array_like=True, gc=False):
    """Resource usage of a Pod whose running containers have all been sampled at least twice."""

    namespace: str
    name: str
    containers: list[ContainerStat]


class NodeStat(Record, frozen=True, array_like=True, gc=False):
    node: str
    time_s: float  # since the epoch
    window_s: float
    cpu_nanos: int | None  # None until there are two samples
    memory_bytes: int
    pods: list[PodStat]


class StatsReply(Record, frozen=True, array_like=True, gc=False):
    nodes: list[NodeStat]


class StatsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for Pod and node resource usage, for one node or for all nodes of the kubelet process."""

    method: ClassVar[str] = "kubelet.stats"
    roles: ClassVar[frozenset[str]] = ALLOWED_CALLERS
    reply: ClassVar[type[Record]] = StatsReply

    node: str = ""
