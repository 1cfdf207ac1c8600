"""The Docker containers of one node: their names and labels, and conversion of Docker's responses.

Docker has no Pods. A sandbox is a pause container, and the Pod's other containers join its namespaces. The data that
the CRI would store with a sandbox or container is kept in a label, so a restarted kubelet recovers it from Docker.

A container belongs to the node only if it has both the node's label and the node's name prefix. The label is not
enough, because `docker commit` copies labels to an image, from which a user's own containers inherit them.
"""

import builtins
import contextlib
from collections.abc import Mapping
from datetime import datetime
from typing import Any

import msgspec

from kubus.actors.kubelet.docker.engine import LONG_OPERATION_TIMEOUT_S, READ_TIMEOUT_S, ConflictError, Engine
from kubus.actors.kubelet.runtime.runtime import (
    OOM_KILLED,
    Container,
    ContainerState,
    ContainerStatus,
    EventKind,
    NamespaceMode,
    NotInRuntimeError,
    PodSandbox,
    PortMapping,
    RuntimeEvent,
)

NODE_LABEL = "dev.kubus.node"  # INSTANCE/NODE
METADATA_LABEL = "dev.kubus.metadata"
START_ERROR_EXIT_CODE = 128  # as containerd reports it
NS_PER_S = 1_000_000_000

EVENT_KINDS = {"start": EventKind.STARTED, "die": EventKind.EXITED, "oom": EventKind.OOM, "destroy": EventKind.REMOVED}
_CONTAINER_STATES = {
    "created": ContainerState.CREATED,
    "running": ContainerState.RUNNING,
    "paused": ContainerState.RUNNING,
    "exited": ContainerState.EXITED,
    "removing": ContainerState.EXITED,
    "dead": ContainerState.EXITED,
}


class SandboxMetadata(msgspec.Struct, frozen=True, tag="sandbox"):
    """The settings of a sandbox that are needed to list it and to create its containers."""

    pod_uid: str
    pod_name: str
    pod_namespace: str
    attempt: int
    annotations: dict[str, str]
    log_directory: str
    cgroup_parent: str
    network: NamespaceMode
    pid: NamespaceMode
    ipc: NamespaceMode
    port_mappings: tuple[PortMapping, ...] = ()
    runtime_handler: str = ""


class ContainerMetadata(msgspec.Struct, frozen=True, tag="container"):
    """The identity of a Pod's container."""

    sandbox_id: str
    pod_uid: str
    pod_name: str
    pod_namespace: str
    name: str
    attempt: int
    image: str  # the reference in the Pod spec
    annotations: dict[str, str]
    log_path: str  # absolute
    image_ref: str = ""  # the digest reference, if the image came from a registry


class ImageVolumeMetadata(msgspec.Struct, frozen=True, tag="image-volume"):
    """The metadata of a placeholder container, which never starts and keeps Docker from removing a volume's image."""


Metadata = SandboxMetadata | ContainerMetadata | ImageVolumeMetadata
_METADATA_DECODER: msgspec.json.Decoder[Metadata] = msgspec.json.Decoder(Metadata)


class NodeContainers:
    """The containers that one node created in a Docker daemon. No method reads or changes any other container."""

    def __init__(self, engine: Engine, instance: str, node: str):
        self._engine = engine
        self._owner, self._name_prefix = f"{instance}/{node}", f"kubus-{instance}_{node}_"

    @property
    def label_filter(self) -> str:
        return f"{NODE_LABEL}={self._owner}"

    def full_name(self, name: str) -> str:
        return self._name_prefix + name

    async def list(self, *, with_sizes: bool = False) -> builtins.list[tuple[dict[str, Any], Metadata]]:
        """Return Docker's summary and the metadata of each container, including the exited ones."""
        query = {"all": 1, "size": int(with_sizes), "filters": {"label": [self.label_filter]}}
        timeout_s = LONG_OPERATION_TIMEOUT_S if with_sizes else READ_TIMEOUT_S
        return [
            (summary, metadata)
            for summary in await self._engine.request("GET", "/containers/json", query, timeout_s=timeout_s)
            if (metadata := self._parse_metadata(summary["Names"] or (), summary["Labels"])) is not None
        ]

    async def inspect(self, identity: str) -> tuple[dict[str, Any], Metadata]:
        """Return the details and metadata of a container. Raises NotInRuntimeError unless it belongs to the node."""
        # Docker locks a container while it starts, so this request can take as long as a start.
        details = await self._engine.request("GET", f"/containers/{identity}/json", timeout_s=LONG_OPERATION_TIMEOUT_S)
        metadata = self._parse_metadata([details["Name"]], details["Config"]["Labels"])
        if metadata is None:
            raise NotInRuntimeError(f"Docker container {identity} does not belong to this node")
        return details, metadata

    def _parse_metadata(self, names: Any, labels: Mapping[str, str] | None) -> Metadata | None:
        if not labels or labels.get(NODE_LABEL) != self._owner:
            return None
        if not any(name.startswith(f"/{self._name_prefix}") for name in names):
            return None
        try:
            return _METADATA_DECODER.decode(labels.get(METADATA_LABEL, ""))
        except msgspec.DecodeError:
            return None

    async def create(self, name: str, config: dict[str, Any], metadata: Metadata) -> str:
        """Create a Docker container and return its ID. An unstarted container with the same name is replaced."""
        own_labels = {NODE_LABEL: self._owner, METADATA_LABEL: msgspec.json.encode(metadata).decode()}
        config = config | {"Labels": config.get("Labels", {}) | own_labels}
        try:
            return await self._create(name, config)
        except ConflictError:  # an earlier request completed after it timed out, or after its kubelet died
            details, _ = await self.inspect(self.full_name(name))
            if details["State"]["Status"] != "created":
                raise
        await self.remove(details["Id"])
        return await self._create(name, config)

    async def _create(self, name: str, config: dict[str, Any]) -> str:
        query = {"name": self.full_name(name)}
        created = await self._engine.request(
            "POST", "/containers/create", query, config, timeout_s=LONG_OPERATION_TIMEOUT_S
        )
        return str(created["Id"])

    async def remove(self, identity: str) -> None:
        """Kill and remove a container, with its log and its anonymous volumes. Idempotent."""
        with contextlib.suppress(NotInRuntimeError):
            details, _ = await self.inspect(identity)
            path, timeout_s = f"/containers/{details['Id']}", LONG_OPERATION_TIMEOUT_S
            try:
                await self._engine.request("DELETE", path, {"force": 1, "v": 1}, timeout_s=timeout_s)
            except ConflictError:  # another request is removing it
                await self._engine.request("POST", f"{path}/wait", {"condition": "removed"}, timeout_s=timeout_s)


def to_pod_sandbox(identity: str, metadata: SandboxMetadata, created_ns: int, *, is_ready: bool) -> PodSandbox:
    return PodSandbox(
        id=identity,
        pod_uid=metadata.pod_uid,
        pod_name=metadata.pod_name,
        pod_namespace=metadata.pod_namespace,
        attempt=metadata.attempt,
        ready=is_ready,
        created_ns=created_ns,
        annotations=metadata.annotations,
    )


def to_container(identity: str, metadata: ContainerMetadata, state: str, image_id: str, created_ns: int) -> Container:
    return Container(
        id=identity,
        sandbox_id=metadata.sandbox_id,
        pod_uid=metadata.pod_uid,
        pod_name=metadata.pod_name,
        pod_namespace=metadata.pod_namespace,
        name=metadata.name,
        attempt=metadata.attempt,
        state=_CONTAINER_STATES.get(state, ContainerState.UNKNOWN),
        image=metadata.image,
        image_id=image_id,
        created_ns=created_ns,
        annotations=metadata.annotations,
    )


def parse_container_status(details: Mapping[str, Any], metadata: ContainerMetadata) -> ContainerStatus:
    """Convert Docker's inspect response to a container status. A container that failed to start counts as exited."""
    state, created_ns = details["State"], parse_time_ns(details["Created"])
    has_start_error = state["Status"] == "created" and bool(state.get("Error"))
    container = to_container(
        details["Id"], metadata, "exited" if has_start_error else state["Status"], details["Image"], created_ns
    )
    exit_code, reason, finished_ns = 0, "", 0
    if has_start_error:
        exit_code, reason, finished_ns = START_ERROR_EXIT_CODE, "StartError", created_ns
    elif container.state is ContainerState.EXITED:
        exit_code, finished_ns = state["ExitCode"], parse_time_ns(state["FinishedAt"])
        reason = OOM_KILLED if state.get("OOMKilled") else "Error" if exit_code else "Completed"
    started_ns = parse_time_ns(state["StartedAt"])
    return ContainerStatus(
        container=container,
        exit_code=exit_code,
        reason=reason,
        message=state.get("Error") or "",
        # Docker 20.10 records the start after the process has begun, which can be later than a quick exit.
        started_ns=min(started_ns, finished_ns or started_ns),
        finished_ns=finished_ns,
        log_path=metadata.log_path,
        image_ref=metadata.image_ref or details["Image"],
    )


def parse_event(event: Mapping[str, Any]) -> RuntimeEvent | None:
    kind = EVENT_KINDS.get(event.get("Action", ""))
    if kind is None:
        return None
    return RuntimeEvent(kind, event["Actor"]["ID"], int(event["Actor"]["Attributes"].get("exitCode", 0)))


def parse_time_ns(text: str) -> int:
    """Convert one of Docker's UTC timestamps to nanoseconds since the epoch. Docker writes year 1 for an unset time."""
    whole, _, fraction = text.removesuffix("Z").partition(".")
    seconds = int(datetime.fromisoformat(f"{whole}Z").timestamp())
    return max(0, seconds * NS_PER_S + int(fraction.ljust(9, "0")))
