"""Lists the processes, mounts, links and rules on this machine that a cluster may have left behind.

`find_machine_resources` includes those of other owners, and `purge.plan_purge` selects the cluster's. A missing program
or an unreadable directory yields an empty result, because the cluster could not have used it either.
"""

import json
import os
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from kubus.cluster.machine.disks import mount_points
from kubus.cluster.node_network.desired_state import NETNS_DIRECTORY
from kubus.containerd.container_processes import container_pids
from kubus.containerd.paths import ContainerdPaths, containerd_paths, shim_socket
from kubus.node.machine import CGROUP_ROOT, uses_cgroups
from kubus.node.paths import SLICE_SUFFIX, slice_path
from kubus.node.system_logs import find_system_logs
from kubus.path_checks import is_directory, is_socket, is_symlink
from kubus.runtime.names import NodeName, parse_node_name
from kubus.runtime.system import deletion
from kubus.runtime.system.command import find_program

CNI_RESULTS_DIR = Path("/var/lib/cni/results")  # libcni's cache, shared by all containerd instances on a machine
PROGRAM_TIMEOUT_S = 20.0  # for one call of ip, nft or iptables


@dataclass(frozen=True, slots=True)
class Process:
    pid: int
    argv: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Link:
    name: str
    master: str = ""
    mac: str = ""


@dataclass(frozen=True, slots=True)
class MachineResources:
    """The processes, mounts, links and rules on this machine, including those that do not belong to the cluster."""

    processes: Sequence[Process] = ()
    pids_in_cgroups: Sequence[int] = ()  # of this instance's cgroups
    mounts: Sequence[str] = ()
    links: Sequence[Link] = ()
    namespaces: Sequence[str] = ()  # network namespace names
    addresses: Sequence[tuple[str, str]] = ()  # ("ADDRESS dev INTERFACE", label or metric)
    routes: Sequence[tuple[str, str]] = ()  # network, protocol
    tables: Sequence[tuple[str, str]] = ()  # family, name
    iptables_rules: Sequence[str] = ()  # "TABLE RULE" in `iptables -S` syntax, prefixed with `ip6tables` for IPv6
    cgroups: Sequence[str] = ()  # of this instance, deepest first
    slices: Sequence[str] = ()  # this instance's systemd slices
    shim_sockets: Sequence[str] = ()
    cni_results: Sequence[str] = ()  # file names
    sandbox_ids: Sequence[str] = ()
    log_links: Sequence[str] = ()  # symbolic links to this instance's container logs
    pod_logs: Sequence[str] = ()  # this instance's Pod log directories outside the data directory
    container_pids: Sequence[int] = ()  # of this instance's containers, if they have no cgroups
    shares: Sequence[str] = ()  # those of the mounts that are network file systems


def find_machine_resources(
    instance: str, nodes: Sequence[ContainerdPaths], node: NodeName | None = None
) -> MachineResources:
    """List this machine's processes, mounts, links and rules, and the cgroups of cluster `instance` or one `node`."""
    cgroups = _existing_cgroups(instance, node)
    log_links, pod_logs = find_system_logs(places.data_dir / "nodes" / places.node / "logs/pods" for places in nodes)
    return MachineResources(
        processes=_list_processes(),
        pids_in_cgroups=_pids_in_cgroups(cgroups),
        container_pids=[] if uses_cgroups() else [pid for paths in nodes for pid in container_pids(paths)],
        mounts=mount_points(),
        shares=list(map(str, deletion.share_mount_points())),
        links=_list_links(),
        namespaces=[path.name for path in _list_directory(NETNS_DIRECTORY)],
        addresses=list_addresses(),
        routes=list_routes(),
        tables=list_nftables_tables(),
        iptables_rules=list_iptables_rules(),
        cgroups=[str(path) for top, inside in cgroups for path in deletion.cgroup_tree(top, inside=inside)],
        slices=sorted({top.name for top, inside in cgroups if inside.name.endswith(SLICE_SUFFIX)}),
        shim_sockets=_shim_sockets(nodes),
        cni_results=[path.name for path in _list_directory(CNI_RESULTS_DIR)],
        sandbox_ids=_sandbox_ids(nodes),
        log_links=[str(path) for path in log_links],
        pod_logs=[str(path) for path in pod_logs],
    )


def has_running_containers(data_dir: Path, node: str) -> bool:
    paths = containerd_paths(data_dir, node)
    if not uses_cgroups():
        return bool(container_pids(paths))
    return bool(pids_in_cgroups_of(paths.instance, parse_node_name(node)))


def pids_in_cgroups_of(instance: str, node: NodeName | None = None) -> list[int]:
    return _pids_in_cgroups(_existing_cgroups(instance, node))


def _list_directory(folder: Path) -> list[Path]:
    """Return a directory's entries, or an empty list if it is missing or unreadable."""
    try:
        return sorted(folder.iterdir())
    except OSError:
        return []


def _list_processes() -> list[Process]:
    found = []
    for entry in _list_directory(Path("/proc")):
        if entry.name.isdigit():
            try:
                argv = (entry / "cmdline").read_bytes().split(b"\0")
            except OSError:
                continue  # the process has exited
            found.append(Process(int(entry.name), tuple(os.fsdecode(part) for part in argv[:-1])))
    return found


def _existing_cgroups(instance: str, node: NodeName | None) -> list[tuple[Path, Path]]:
    """Return the cgroups of a cluster or one node in every hierarchy, each with the cluster's cgroup."""
    parts = [f"kubus-{instance}", *([] if node is None else [node])]
    names = [("/".join(parts), parts[0]), (slice_path(parts).strip("/"), slice_path(parts[:1]).strip("/"))]
    tops = [
        CGROUP_ROOT,
        *(path for path in _list_directory(CGROUP_ROOT) if is_directory(path) and not is_symlink(path)),
    ]
    return [(top / name, top / cluster) for name, cluster in names for top in tops if os.path.isdir(top / name)]


def _pids_in_cgroups(cgroups: Iterable[tuple[Path, Path]]) -> list[int]:
    return sorted({pid for cgroup, inside in cgroups for pid in deletion.cgroup_pids(cgroup, inside=inside)})


def _list_links() -> list[Link]:
    printed = _command_output("ip", "-j", "link", "show")
    return [
        Link(item["ifname"], item.get("master", ""), item.get("address", "")) for item in json.loads(printed or "[]")
    ]


def list_addresses() -> list[tuple[str, str]]:
    printed = _command_output("ip", "-j", "address", "show")
    return [
        (f"{found['local']}/{found['prefixlen']} dev {link['ifname']}", found.get("label") or str(found.get("metric")))
        for link in json.loads(printed or "[]")
        for found in link.get("addr_info", ())
        if "local" in found
    ]


def list_routes() -> list[tuple[str, str]]:
    printed = _command_output("ip", "-j", "route", "show")
    return [(item["dst"], str(item.get("protocol", ""))) for item in json.loads(printed or "[]")]


def list_nftables_tables() -> list[tuple[str, str]]:
    printed = _command_output("nft", "-j", "list", "tables")
    entries = json.loads(printed)["nftables"] if printed else []
    return [(entry["table"]["family"], entry["table"]["name"]) for entry in entries if "table" in entry]


def list_iptables_rules() -> list[str]:
    rules = [
        f"{table} {line}"
        for table in ("filter", "nat")
        for line in _command_output("iptables-save", "-t", table).splitlines()
    ]
    rules += [f"ip6tables filter {line}" for line in _command_output("ip6tables-save", "-t", "filter").splitlines()]
    return [rule for rule in rules if " -A " in rule]


def _shim_sockets(nodes: Iterable[ContainerdPaths]) -> list[str]:
    """Return the sockets of the nodes' shims, which are outside the data directory.

    Each bundle records its shim's socket. A killed shim leaves a socket that is named after its sandbox.
    """
    sockets = set()
    for places in nodes:
        named = (shim_socket(places.socket, sandbox) for sandbox in _sandbox_ids([places]))
        sockets |= {str(path) for path in named if _is_socket(path)}
        for record in places.state_dir.glob("io.containerd.runtime.v2.task/*/*/address"):
            path = Path(record.read_text().strip().removeprefix("unix://"))
            if _is_socket(path):
                sockets.add(str(path))
    return sorted(sockets)


def _is_socket(path: Path) -> bool:
    try:
        return is_socket(path)
    except PermissionError:  # the directory is root's, whereas a rootless cluster had its own
        return False


def _sandbox_ids(nodes: Iterable[ContainerdPaths]) -> list[str]:
    found = []
    for places in nodes:
        for base in (places.root, places.state_dir):
            found += [path.name for path in base.glob("io.containerd.grpc.v1.cri/sandboxes/*")]
    return sorted(set(found))


def _command_output(*command: str) -> str:
    """Return a command's output, or an empty string if the program is missing or fails."""
    program = find_program(command[0])
    if program is None:
        return ""
    response = subprocess.run([program, *command[1:]], capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S)
    return response.stdout if response.returncode == 0 else ""
