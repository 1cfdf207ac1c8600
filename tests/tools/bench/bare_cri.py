"""Starts copies of a running Pod through CRI calls alone, which gives the time that no kubelet can avoid.

The copies have the original's sandbox config, container config and runtime handler. They also share its cgroup and its
volumes, so preparing those counts as the kubelet's work. The node's kubelet must be stopped, or it would remove them.
"""

import asyncio
import copy
import json
from dataclasses import dataclass
from typing import Any, Self

from google.protobuf import json_format
from google.protobuf.message import Message

from kubus.actors.kubelet.containerd.driver import LONG_OPERATION_TIMEOUT_S, RUNTIME_HANDLER_ANNOTATION
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.rpc import Connection


@dataclass(frozen=True)
class PodCopier:
    connection: Connection
    sandbox: cri.PodSandboxConfig
    container: cri.ContainerConfig

    @classmethod
    async def of_only_pod(cls, connection: Connection) -> Self:
        """Read the configs of the one container that runs in a containerd, and of its sandbox."""

        async def read_config(method: str, request: Message, config: Message) -> None:
            reply = await connection.call(method, request, LONG_OPERATION_TIMEOUT_S)
            json_format.ParseDict(json.loads(reply.info["info"])["config"], config, ignore_unknown_fields=True)

        copier = cls(connection, cri.PodSandboxConfig(), cri.ContainerConfig())
        (found,) = await copier._running_containers()
        sandbox = cri.PodSandboxStatusRequest(pod_sandbox_id=found.pod_sandbox_id, verbose=True)
        await read_config("PodSandboxStatus", sandbox, copier.sandbox)
        container = cri.ContainerStatusRequest(container_id=found.id, verbose=True)
        await read_config("ContainerStatus", container, copier.container)
        return copier

    async def start(self, name: str) -> str:
        """Start a copy, and return the ID of its sandbox."""
        sandbox, container = copy.deepcopy((self.sandbox, self.container))
        sandbox.metadata.name = sandbox.metadata.uid = sandbox.hostname = name
        container.log_path = f"{name}.log"
        run = cri.RunPodSandboxRequest(config=sandbox, runtime_handler=sandbox.annotations[RUNTIME_HANDLER_ANNOTATION])
        sandbox_id: str = (await self._call("RunPodSandbox", run)).pod_sandbox_id
        create = cri.CreateContainerRequest(pod_sandbox_id=sandbox_id, config=container, sandbox_config=sandbox)
        container_id = (await self._call("CreateContainer", create)).container_id
        await self._call("StartContainer", cri.StartContainerRequest(container_id=container_id))
        return sandbox_id

    async def remove(self, sandbox_ids: list[str]) -> None:
        """Check that the copies still run, and remove them."""

        async def remove_one(sandbox_id: str) -> None:
            await self._call("StopPodSandbox", cri.StopPodSandboxRequest(pod_sandbox_id=sandbox_id))
            await self._call("RemovePodSandbox", cri.RemovePodSandboxRequest(pod_sandbox_id=sandbox_id))

        exited = set(sandbox_ids) - {each.pod_sandbox_id for each in await self._running_containers()}
        assert not exited, f"the containers of these sandboxes have exited: {exited}"
        await asyncio.gather(*map(remove_one, sandbox_ids))

    async def _running_containers(self) -> list[cri.Container]:
        listed = await self._call("ListContainers", cri.ListContainersRequest())
        return [each for each in listed.containers if each.state == cri.CONTAINER_RUNNING]

    async def _call(self, method: str, request: Message) -> Any:
        return await self.connection.call(method, request, LONG_OPERATION_TIMEOUT_S)
