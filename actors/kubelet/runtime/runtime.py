"""The container runtime interface, implemented by `ContainerdDriver`, `DockerDriver` and `SimulatedDriver`.

The kubelet uses only these records and those in `runtime_specs`, so its logic does not depend on gRPC. IDs are opaque
runtime IDs without a scheme. Times are nanoseconds since the epoch, with 0 meaning unset. A cancelled or timed-out call
may still have taken effect, which the next `list` shows.

Any call can raise a `ContainerRuntimeError`. `RuntimeUnreachableError` makes the node NotReady and the operation is
retried. `RuntimeRejectedError` and `ImagePullError` are reported in the Pod's status. `NotInRuntimeError` means that
the object was removed. Any other exception crashes the kubelet.
"""

import enum
import re
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence, Set
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from kubus.actors.kubelet.runtime.runtime_specs import (
    ContainerSecurity,
    ContainerSpec,
    Device,
    Dns,
    Mount,
    NamespaceMode,
    PortMapping,
    Propagation,
    Resources,
    SandboxSpec,
    Seccomp,
)
from kubus.actors.kubelet.stats.histograms import RuntimeOperationMetrics
from kubus.actors.kubelet.streaming.process import Streams
from kubus.node.errors import (
    ContainerRuntimeError,
    ExecTimeoutError,
    ImagePullError,
    NotInRuntimeError,
    RuntimeRejectedError,
    RuntimeUnreachableError,
)
from kubus.node.records import (
    CONTAINER_NAME_LABEL,
    POD_NAME_LABEL,
    POD_NAMESPACE_LABEL,
    POD_UID_LABEL,
    Container,
    ContainerState,
    HandlerFeatures,
    Image,
    ImageAuth,
)
from kubus.runtime.histograms import DurationHistograms

# The specs, shared records and errors are part of this interface, so they are re-exported.
__all__ = [
    "CONTAINER_NAME_LABEL",
    "POD_NAMESPACE_LABEL",
    "POD_NAME_LABEL",
    "POD_UID_LABEL",
    "Container",
    "ContainerState",
    "ContainerRuntimeError",
    "ContainerSecurity",
    "ContainerSpec",
    "Device",
    "Dns",
    "ExecTimeoutError",
    "HandlerFeatures",
    "Image",
    "ImageAuth",
    "ImagePullError",
    "Mount",
    "NamespaceMode",
    "NotInRuntimeError",
    "PortMapping",
    "Propagation",
    "Resources",
    "RuntimeRejectedError",
    "RuntimeUnreachableError",
    "SandboxSpec",
    "Seccomp",
]


CONTAINER_HASH = "io.kubernetes.container.hash"
RESTART_COUNT = "io.kubernetes.container.restartCount"
TERMINATION_MESSAGE_PATH = "io.kubernetes.container.terminationMessagePath"
TERMINATION_MESSAGE_POLICY = "io.kubernetes.container.terminationMessagePolicy"
POD_TERMINATION_GRACE_PERIOD = "io.kubernetes.pod.terminationGracePeriod"
# The last restart of all containers that the kubelet knew of when it decided to create this one, in nanoseconds.
KNOWN_RESTART_OF_ALL = "kubus.dev/known-restart-of-all"
OWNER_ANNOTATION = "kubus.dev/owner"  # identifies the creating kubelet, because an external containerd can be shared


@dataclass(frozen=True, slots=True)
class PodSandbox:
    """A sandbox summary, as returned by `list`."""

    id: str
    pod_uid: str
    pod_name: str
    pod_namespace: str
    attempt: int
    ready: bool
    created_ns: int
    annotations: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SandboxStatus:
    """The full status of a sandbox. `ips` is empty with hostNetwork and after network teardown."""

    sandbox: PodSandbox
    ips: Sequence[str] = ()
    host_network: bool = False


OOM_KILLED = "OOMKilled"  # the status reason after the kernel's OOM killer killed a process


@dataclass(frozen=True, slots=True)
class ContainerStatus:
    """The full status of a container. `reason` comes from the runtime, such as Completed, Error or OOMKilled."""

    container: Container
    exit_code: int = 0
    reason: str = ""
    message: str = ""
    started_ns: int = 0
    finished_ns: int = 0
    log_path: str = ""  # absolute
    image_ref: str = ""  # the digest reference for `imageID`
    user: tuple[int, int, tuple[int, ...]] | None = None  # UID, GID and supplemental groups, if reported


@dataclass(frozen=True, slots=True)
class RuntimeState:
    """A snapshot of all sandboxes and containers on the node, including exited ones."""

    sandboxes: Sequence[PodSandbox]
    containers: Sequence[Container]


class EventKind(enum.Enum):
    STARTED = "started"
    EXITED = "exited"
    OOM = "oom"
    REMOVED = "removed"


@dataclass(frozen=True, slots=True)
class RuntimeEvent:
    """A notification that a container or sandbox changed. The runtime's status may reflect the change only later."""

    kind: EventKind
    id: str
    exit_code: int = 0


@dataclass(frozen=True, slots=True)
class ExecResult:
    exit_code: int
    stdout: bytes
    stderr: bytes


@dataclass(frozen=True, slots=True)
class RuntimeVersion:
    name: str  # "containerd"
    version: str  # "1.6.20"

    def for_node_status(self) -> str:
        """As in Kubernetes, omit a leading "v", and a suffix such as Debian's "~ds1" that is not valid in SemVer."""
        found = re.match(r"v?(\d+(\.\d+)+([-+][-+.0-9A-Za-z]+$)?)", self.version)
        return self.name and f"{self.name}://{found[1] if found else self.version}"


@dataclass(frozen=True, slots=True)
class RuntimeFeatures:
    """The optional features that a runtime supports."""

    strict_groups: bool = False  # supports supplementalGroupsPolicy: Strict
    handlers: Mapping[str, HandlerFeatures] = field(default_factory=dict)  # the default handler also has the key ""


@dataclass(frozen=True, slots=True)
class RuntimeStatus:
    runtime_ready: bool
    network_ready: bool
    message: str = ""  # the reason if not ready
    features: RuntimeFeatures = RuntimeFeatures()


@dataclass(frozen=True, slots=True)
class ContainerStats:
    id: str
    cpu_ns: int  # cumulative CPU time
    memory_bytes: int  # the working set
    rootfs_bytes: int = 0


class RuntimeDriver(Protocol):
    """One node's container runtime. Calls can overlap, and the caller is responsible for limiting concurrency."""

    is_simulated: bool  # no process runs, and nothing may be sent to the addresses of Pods
    operations: RuntimeOperationMetrics  # metrics of runtime calls
    cgroup_durations: DurationHistograms  # durations of Pod cgroup operations

    @property
    def streams(self) -> Streams:
        """The interface for streaming exec and attach, and for finding Pod network namespaces."""

    def cgroup_of(self, pod_uid: str, container_id: str = "") -> str:
        """Return the cgroup path of a Pod or one of its containers, relative to each hierarchy's root."""

    @property
    def images_dir(self) -> Path | None:
        """The directory in which images are stored, or None if there is none."""

    async def open(self) -> None:
        """Connect to the runtime. If it is not up yet, this succeeds and later calls raise RuntimeUnreachableError."""

    async def close(self) -> None:
        """Close the connections. Containers keep running."""

    async def version(self) -> RuntimeVersion: ...

    async def status(self) -> RuntimeStatus: ...

    async def ensure_network(self, pod_cidrs: Sequence[str]) -> None:
        """Set up the node's Pod network, and return when sandboxes can get IP addresses. Idempotent."""

    async def repair_network(self, pod_cidrs: Sequence[str]) -> bool:
        """Restore deleted parts of the Pod network, and return whether there were any. Cheap if nothing is missing."""

    def take_host_port_conflicts(self) -> Sequence[tuple[PodSandbox, str]]:
        """Describe each host port that has been found to belong to another cluster since the last call."""

    def host_port_conflicts(self) -> Mapping[str, Sequence[str]]:
        """Describe the host ports that lead to a program or another cluster now, by the key of their Pod."""

    async def list(self) -> RuntimeState: ...

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        """Create and start a Pod sandbox and its network, and return its ID. A failure can leave a sandbox behind."""

    async def sandbox_status(self, sandbox_id: str) -> SandboxStatus: ...

    async def stop_sandbox(self, sandbox_id: str) -> None:
        """Kill the sandbox's containers and release its IPs. Idempotent, and succeeds if the sandbox is missing."""

    async def remove_sandbox(self, sandbox_id: str) -> None:
        """Remove a sandbox and its containers. Idempotent."""

    def pods_with_cgroups(self) -> Collection[str]:
        """Return the UIDs of Pods that have a cgroup, including cgroups left by a previous kubelet process."""

    async def containers_with_cgroups(self, pod_uid: str) -> Set[str]:
        """Return the IDs of a Pod's sandboxes and containers that have a cgroup, even if the runtime has lost them."""

    async def kill_processes(self, pod_uid: str, runtime_ids: Set[str]) -> Mapping[str, Collection[int]]:
        """Kill the processes of sandboxes and containers through the kernel, without waiting.

        Return those that are not gone yet, with the PIDs that the node can see. Can also raise OSError.
        """

    async def remove_pod(self, pod_uid: str) -> None:
        """Remove the cgroup of a Pod that has stopped. Idempotent, but fails while the cgroup has processes."""

    async def create_container(self, sandbox_id: str, spec: ContainerSpec) -> str: ...

    async def start_container(self, container_id: str) -> None: ...

    async def wait_for_early_exits(self, container_ids: Sequence[str], *, until_idle: bool) -> Sequence[str]:
        """Watch containers that have just started for a moment, and return those that have exited.

        With `until_idle`, the moment ends as soon as their programs wait for something.
        """

    async def container_status(self, container_id: str) -> ContainerStatus: ...

    async def stop_container(self, container_id: str, grace_s: float, signal: str = "") -> None:
        """Stop a container and wait for it to exit. Idempotent.

        Sends `signal`, or else the image's stop signal or SIGTERM, and SIGKILL after the grace period.
        """

    async def remove_container(self, container_id: str) -> None:
        """Remove a container, but not its log files, which the kubelet manages. Idempotent."""

    async def update_resources(self, container_id: str, resources: Resources) -> None:
        """Resize a running container in place."""

    async def request_pod_resize(self, sandbox_id: str, resources: Resources) -> None:
        """Tell the runtime a Pod's new total before anything changes. Raises `RuntimeRejectedError` if it objects."""

    async def resize_pod(self, pod_uid: str, resources: Resources) -> None:
        """Set the resource limits of a running Pod's cgroup."""

    async def reopen_log(self, container_id: str) -> None:
        """Reopen a container's log file after the kubelet has rotated it."""

    async def exec_sync(self, container_id: str, command: Sequence[str], timeout_s: float) -> ExecResult:
        """Run a command and wait for it. After `timeout_s` (0 for no limit), kill it and raise `ExecTimeoutError`."""

    async def image_status(self, reference: str) -> Image | None: ...

    async def unpack_image(self, image_id: str) -> None:
        """Make an image that the node has ready for containers and volumes. This can take as long as a pull."""

    async def pull_image(self, reference: str, auth: ImageAuth | None = None) -> str:
        """Pull an image and return its ID. Raises `ImagePullError` on failure."""

    async def images(self) -> Sequence[Image]: ...

    async def remove_image(self, image_id: str) -> None: ...

    async def image_layers(self, image_id: str, key: str) -> Sequence[str]:
        """Return an image's layer directories, topmost first, and pin them until `key` is released.

        Idempotent. A key that is already in use keeps its layers.
        """

    async def release_image_layers(self, key: str) -> None:
        """Release the layers that `image_layers` pinned under `key`. Idempotent."""

    async def stats(self) -> Sequence[ContainerStats]: ...

    async def events(self) -> AsyncGenerator[RuntimeEvent]:
        """Subscribe to runtime events. The subscription is active on return, so call `list` afterwards.

        The iterator raises `RuntimeUnreachableError` on disconnect. The caller must `aclose` it when done.
        """
        ...
