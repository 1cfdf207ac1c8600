"""The Pod that a fault affects, and the parts of it that a fault may change."""

import os
import socket
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.kubelet.faults.messages import SANDBOX_STOPPED, HoldFaultRequest, PodFacts
from kubus.actors.kubelet.messages import BAD_REQUEST, NOT_RUNNING, UNSUPPORTED
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, is_running
from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
from kubus.actors.kubelet.runtime.runtime import Container
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.api.objects.pods import long_running_containers
from kubus.bus import RemoteError
from kubus.runtime.system.command import find_program, run
from kubus.runtime.system.network_namespace import create_socket_in_namespace

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


class Observation(NamedTuple):
    evidence: str = ""  # that a fault has taken effect; empty if there is none yet
    facts: PodFacts = PodFacts()


# Called with each renewal of a fault. Called again at its end, and raises if the effect has not lasted.
Observer = Callable[[HoldFaultRequest], Awaitable[Observation]]


def sandbox_stopped_error() -> RemoteError:
    return RemoteError("the Pod's sandbox has stopped", SANDBOX_STOPPED, kind=NOT_RUNNING)


@dataclass(frozen=True, slots=True)
class PodNetworkNamespace:
    path: Path
    sandbox_id: str
    ips: Sequence[str]

    def command(self, program: str, *words: str) -> list[str]:
        return [require_program("nsenter"), f"--net={self.path}", require_program(program), *words]

    async def run(self, program: str, *words: str, text: str = "") -> str:
        return await run(*self.command(program, *words), text=text)

    def create_socket(self, ip_version: int, kind: socket.SocketKind = socket.SOCK_DGRAM) -> socket.socket:
        family = socket.AF_INET if ip_version == 4 else socket.AF_INET6
        created = create_socket_in_namespace(self.path, family, kind)
        created.setblocking(False)
        return created


@dataclass(frozen=True, slots=True)
class Target:
    """The methods raise RemoteError if the Pod lacks what they return."""

    pod: Pod
    node: WorkerDependencies
    record: Path  # the file for the commands that revert this injection; its name is unique
    is_terminating: Callable[[], bool]  # as far as the kubelet knows now

    @property
    def runtime(self) -> PodRuntime:
        return self.node.pleg.pod(pods.uid(self.pod))

    def require_real_node(self) -> None:
        if isinstance(self.node.driver, SimulatedDriver):
            raise RemoteError("the node is simulated, so this fault would have no effect", kind=UNSUPPORTED)

    def container_names(self, wanted: Sequence[str]) -> list[str]:
        if unknown := [name for name in wanted if pods.find_container(self.pod, name) is None]:
            raise RemoteError(f"the Pod has no container {unknown[0]!r}", kind=BAD_REQUEST)
        return list(dict.fromkeys(wanted)) or [item["name"] for item in long_running_containers(self.pod["spec"])]

    def running_containers(self, wanted: Sequence[str]) -> list[Container]:
        containers = []
        for name in self.container_names(wanted):
            status = self.runtime.newest_instance(name)
            if status is None or not is_running(status):
                raise RemoteError(f"container {name} is not running", kind=NOT_RUNNING)
            containers.append(status.container)
        return containers

    def require_own_network(self) -> None:
        self.require_real_node()
        if pods.is_host_network(self.pod):
            raise RemoteError("the Pod uses hostNetwork, so this fault would affect its machine", kind=UNSUPPORTED)

    async def network_namespace(self) -> PodNetworkNamespace:
        if (status := self.runtime.ready_sandbox) is None:
            raise RemoteError("the Pod has no network yet", kind=NOT_RUNNING)
        path = await self.node.driver.streams.network_namespace_path(status.sandbox.id)
        if path is None or os.path.samefile(path, "/proc/self/ns/net"):
            raise RemoteError("the Pod shares the network of its machine", kind=UNSUPPORTED)
        return PodNetworkNamespace(path, status.sandbox.id, status.ips)

    def require_same_sandbox(self, namespace: PodNetworkNamespace) -> None:
        status = self.runtime.ready_sandbox
        if status is None or status.sandbox.id != namespace.sandbox_id:
            raise sandbox_stopped_error()


def require_program(name: str) -> str:
    if (path := find_program(name)) is None:
        raise RemoteError(f"this fault needs the program {name} on the node", kind=UNSUPPORTED)
    return path
