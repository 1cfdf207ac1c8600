"""The nodes that a chaos run can cut off or power off. It reaches them without the network that it disrupts."""

import contextlib
import json
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import psutil

from kubus.chaos.faults import PartitionFault, ThrottleFault, links
from kubus.cluster.node_network.desired_state import NodeNetworks
from kubus.containerd.installed_runtimes import is_shim
from kubus.containerd.paths import containerd_paths
from kubus.runtime.system.command import CommandError, run


class IsolatedNode(Protocol):
    """The methods raise CommandError."""

    async def link_changes(self, fault: PartitionFault | ThrottleFault) -> list[links.LinkChange]: ...

    async def kill_pods(self) -> int:
        """Kill the processes of all Pods, and return their number."""


@dataclass(frozen=True, slots=True)
class NamespaceNode:
    """A node of this machine with its own network namespace."""

    name: str
    networks: NodeNetworks
    nsenter_prefix: Sequence[str]

    async def link_changes(self, fault: PartitionFault | ThrottleFault) -> list[links.LinkChange]:
        return links.link_changes_for_fault(fault, self.networks, self.nsenter_prefix)

    async def kill_pods(self) -> int:
        return kill_pod_processes(self.networks.data_dir, self.name)


@dataclass(frozen=True, slots=True)
class ContainerNode:
    """A node that is a container. `peer` is another one, with which it exchanges test packets."""

    name: str
    data_dir: str  # in the container
    container: links.Container
    peer: links.Container

    async def link_changes(self, fault: PartitionFault | ThrottleFault) -> list[links.LinkChange]:
        shown = await run(*self.container.exec_prefix, "ip", "-json", "address", "show", "to", self.container.address)
        for link in json.loads(shown):
            if "ifname" in link:  # the others are empty
                return links.link_changes_in_container(fault, self.container, link["ifname"], self.peer)
        raise CommandError(f"the container of {self.name} is not connected to the cluster's network")

    async def kill_pods(self) -> int:
        return int(await run(*self.container.exec_prefix, "python", "-P", "-m", __name__, self.data_dir, self.name))


def kill_pod_processes(data_dir: Path, node: str) -> int:
    """Kill the shims of a node's containerd and their descendants. Return the number of processes killed."""
    address = str(containerd_paths(data_dir, node).socket)
    count = 0
    for found in psutil.process_iter(["cmdline"]):
        program, *words = found.info["cmdline"] or [""]
        if not is_shim(program) or address not in words:
            continue
        with contextlib.suppress(psutil.NoSuchProcess):
            for each in [found, *found.children(recursive=True)]:
                with contextlib.suppress(psutil.NoSuchProcess):
                    each.kill()
                    count += 1
    return count


if __name__ == "__main__":
    sys.stdout.write(str(kill_pod_processes(Path(sys.argv[1]), sys.argv[2])))
