"""A cache of each sandbox's config and each container's sandbox ID, which normal CRI status responses omit.

Entries are added on creation. Those from a previous kubelet are fetched from containerd on demand.
"""

import json
from collections.abc import Mapping

from kubus.actors.kubelet.runtime.runtime import NotInRuntimeError
from kubus.containerd.call import READ_TIMEOUT_S, Call
from kubus.containerd.proto import cri_pb2 as cri


class SandboxConfigs:
    def __init__(self, call: Call):
        self._call = call
        self._sandboxes: dict[str, cri.PodSandboxConfig] = {}  # by sandbox id
        self._sandbox_of: dict[str, str] = {}  # by container id

    def add_sandbox(self, sandbox_id: str, config: cri.PodSandboxConfig) -> None:
        self._sandboxes[sandbox_id] = config

    def remove_sandbox(self, sandbox_id: str) -> None:
        self._sandboxes.pop(sandbox_id, None)

    def add_container(self, container_id: str, sandbox_id: str) -> None:
        self._sandbox_of[container_id] = sandbox_id

    def remove_container(self, container_id: str) -> None:
        self._sandbox_of.pop(container_id, None)

    def replace_containers(self, sandbox_of: Mapping[str, str]) -> None:
        """Replace the mapping from container IDs to sandbox IDs."""
        self._sandbox_of = dict(sandbox_of)

    async def config_of(self, sandbox_id: str) -> cri.PodSandboxConfig:
        """Return the config that a sandbox was created with. Raises ContainerRuntimeError."""
        config = self._sandboxes.get(sandbox_id)
        if config is None:
            from google.protobuf import json_format  # only needed for the sandboxes of an earlier kubelet process

            request = cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id, verbose=True)
            reply = await self._call("PodSandboxStatus", request, READ_TIMEOUT_S)
            stored = json.loads(reply.info["info"])["config"]
            config = json_format.ParseDict(stored, cri.PodSandboxConfig(), ignore_unknown_fields=True)
            self._sandboxes[sandbox_id] = config
        return config

    async def sandbox_of(self, container_id: str) -> str:
        """Return the Pod sandbox that a container belongs to. Raises ContainerRuntimeError."""
        if container_id not in self._sandbox_of:
            request = cri.ListContainersRequest(filter=cri.ContainerFilter(id=container_id))
            found = (await self._call("ListContainers", request, READ_TIMEOUT_S)).containers
            if not found:
                raise NotInRuntimeError(f"container {container_id} was removed")
            self._sandbox_of[container_id] = found[0].pod_sandbox_id
        return self._sandbox_of[container_id]
