"""Gathers the facts about this machine that `doctor` evaluates.

A fact that cannot be determined gets its usual value, or the worse value if that only causes a warning.
"""

import contextlib
import glob
import os
import platform
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import psutil

from kubus.actors.kubelet.containerd.oci import crun
from kubus.api.machine.ipv6 import has_ipv6
from kubus.api.machine.resolver import node_dns, resolver_file
from kubus.cluster.machine import confinement, kubectl
from kubus.cluster.machine.install import find_package_manager, prerequisites_for
from kubus.cluster.rootless import delegation, prerequisites
from kubus.cluster.rootless.prerequisites import RootlessFacts
from kubus.containerd import handlers
from kubus.containerd.paths import containerd_paths
from kubus.node.machine import CGROUP_ROOT, has_capability, parse_version
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.system.command import find_program

PROGRAM_TIMEOUT_S = 5.0  # for one `--version`
KERNEL_FEATURES = ("overlay", "veth", "bridge", "nf_tables", "nft_fib_ipv4", "br_netfilter")


@dataclass(frozen=True, slots=True)
class MachineFacts:
    """The properties of a machine that matter for running a node."""

    system: str = "Linux"
    kernel: tuple[int, int] = (0, 0)
    root: bool = True
    capabilities: frozenset[int] = frozenset()
    kernel_features: Mapping[str, bool] = field(default_factory=dict)
    network_namespaces: bool = True
    cgroup_version: int = 2  # 0: none mounted
    cgroup_controllers: frozenset[str] = frozenset()
    programs: Mapping[str, bool] = field(default_factory=dict)  # by the name in `install.PREREQUISITES`
    versions: Mapping[str, str] = field(default_factory=dict)
    crun: handlers.CrunSelfTestResult = handlers.CrunSelfTestResult(fault="crun is not installed")
    resolver: str = ""  # the resolv.conf for Pods; empty if they use no nameservers
    name_servers: Sequence[str] = ()  # the nameservers in that file
    free_bytes: int = 0
    memory_bytes: int = 0
    ports_taken: Sequence[int] = ()
    expressions: str = ""  # why CEL expressions cannot be evaluated; empty if they can
    forward_policy_drop: bool = False
    ipv6: bool = True
    dual_stack: bool = False  # whether the config is dual-stack
    process_limit: int = -1  # -1 means unlimited
    open_files_limit: int = -1  # the hard one
    inotify_instances: tuple[int, int] = (0, 0)  # that this user has, and may have
    data_dir: str = ""
    package_manager: str = "apt-get"
    kubectl_path: str = ""
    kubectl_minor: int | None = None
    rootless: RootlessFacts = RootlessFacts()  # gathered only for an ordinary user
    delegation_obstacle: str = ""  # why an ordinary user cannot enforce resource limits
    allows_no_cgroups: bool = False
    is_read_only: bool = False  # whether root cannot write sysctls or create cgroups
    can_mount_overlay: bool = True  # in the data directory


def gather_facts(
    data_dir: Path,
    ports: Sequence[tuple[str, int]] = (),
    resolver: str | None = None,
    *,
    dual_stack: bool = False,
) -> MachineFacts:
    """Gather the facts about this machine.

    `ports` lists the (address, port) pairs that the cluster will bind, where 0 means any free port. `resolver` is a
    node's `resolvConf`.
    """
    from kubus.cel import self_check

    base = _nearest_existing_path(data_dir)
    common: dict[str, Any] = {
        "system": "macOS" if sys.platform == "darwin" else platform.system(),
        "root": os.name == "posix" and os.geteuid() == 0,
        "free_bytes": shutil.disk_usage(base).free,
        "ports_taken": [port for address, port in ports if port and not _is_port_free(address, port)],
        "data_dir": str(data_dir),
        "expressions": self_check.run_self_check(),
        "package_manager": find_package_manager(),
        "dual_stack": dual_stack,
        "kubectl_path": kubectl.find_kubectl() or "",
        "kubectl_minor": kubectl.installed_minor_version(),
    }
    if sys.platform != "linux":
        return MachineFacts(**common)
    import resource

    status = Path("/proc/self/status").read_text()
    is_root = common["root"]
    version, controllers = cgroup_state()
    return MachineFacts(
        **common,
        kernel=parse_version(platform.release() + ".0"),
        capabilities=frozenset(number for number in range(41) if has_capability(number, status)),
        kernel_features={name: _has_kernel_feature(name) for name in KERNEL_FEATURES},
        network_namespaces=path_exists(Path("/proc/self/ns/net")),
        cgroup_version=version,
        cgroup_controllers=controllers,
        programs={need.name: need.present() for need in prerequisites_for(root=is_root)},
        rootless=RootlessFacts() if is_root else prerequisites.gather(),
        delegation_obstacle="" if is_root else delegation.why_limits_unavailable(),
        allows_no_cgroups=delegation.allows_no_cgroups(),
        is_read_only=is_root and bool(confinement.read_only_kernel_directory()),
        can_mount_overlay=_file_system_type(base) != "overlay",
        versions={name: _version_of(*command) for name, command in _VERSION_COMMANDS.items()},
        crun=_test_crun(),
        resolver=str(resolver_file(resolver) or ""),
        name_servers=node_dns(resolver).servers,
        memory_bytes=os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
        forward_policy_drop="-P FORWARD DROP" in _command_output("iptables", "-w", "-S", "FORWARD"),
        ipv6=has_ipv6(),
        process_limit=resource.getrlimit(resource.RLIMIT_NPROC)[0],
        open_files_limit=resource.getrlimit(resource.RLIMIT_NOFILE)[1],
        inotify_instances=_count_inotify_instances(),
    )


def _count_inotify_instances() -> tuple[int, int]:
    count, limit = 0, Path("/proc/sys/fs/inotify/max_user_instances")
    for descriptor in glob.iglob("/proc/[0-9]*/fd/*"):
        with contextlib.suppress(OSError):  # it was closed meanwhile
            count += os.readlink(descriptor) == "anon_inode:inotify" and os.lstat(descriptor).st_uid == os.geteuid()
    return count, int(limit.read_text()) if path_exists(limit) else 0


_VERSION_COMMANDS = {
    "containerd": ("containerd", "--version"),
    "runc": ("runc", "--version"),
    "crun": ("crun", "--version"),
    "nft": ("nft", "--version"),
    "ip": ("ip", "-V"),
}


def _test_crun() -> handlers.CrunSelfTestResult:
    """Test crun by running a container with it, as a node does at startup. The test takes 0.03 s."""
    if os.geteuid() != 0:
        return handlers.CrunSelfTestResult(fault="testing crun requires root")
    with tempfile.TemporaryDirectory() as place:
        return crun.probe_crun(containerd_paths(Path(place), "trial"))


def _nearest_existing_path(path: Path) -> Path:
    """Return the path, or its nearest parent that exists."""
    return next(candidate for candidate in (path.absolute(), *path.absolute().parents) if path_exists(candidate))


def _file_system_type(path: Path) -> str:
    partitions = reversed(psutil.disk_partitions(all=True))  # a later mount hides an earlier one
    above = [each for each in partitions if path.resolve().is_relative_to(each.mountpoint)]
    return str(max(above, key=lambda each: len(each.mountpoint)).fstype) if above else ""


def _command_output(*command: str) -> str:
    program = find_program(command[0])
    if program is None:
        return ""
    try:
        response = subprocess.run(
            [program, *command[1:]], capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return ""  # a separate check reports whether the program exists
    return response.stdout


def _version_of(*command: str) -> str:
    lines = _command_output(*command).splitlines()
    return lines[0].strip() if lines else ""


def _has_kernel_feature(module: str) -> bool:
    """Return whether the kernel has a feature: built in, loaded, or as a module that can be loaded."""
    if path_exists(Path("/sys/module") / module):
        return True
    if module == "overlay" and "overlay" in Path("/proc/filesystems").read_text():
        return True
    if module == "br_netfilter" and path_exists(Path("/proc/sys/net/bridge")):
        return True
    modules = Path("/lib/modules") / platform.release()
    for index in ("modules.builtin", "modules.dep"):
        path = modules / index
        if path_exists(path) and f"/{module}.ko" in path.read_text():
            return True
    return _is_enabled_in_kernel_config(module)


def _is_enabled_in_kernel_config(module: str) -> bool:
    """Return whether /proc/config.gz enables a feature. Without that file, assume that it is enabled."""
    config = Path("/proc/config.gz")
    if path_exists(config):
        import gzip

        option = {
            "overlay": "CONFIG_OVERLAY_FS",
            "veth": "CONFIG_VETH",
            "bridge": "CONFIG_BRIDGE",
            "nf_tables": "CONFIG_NF_TABLES",
            "nft_fib_ipv4": "CONFIG_NFT_FIB_IPV4",
            "br_netfilter": "CONFIG_BRIDGE_NETFILTER",
        }[module]
        lines = gzip.decompress(config.read_bytes()).decode().splitlines()
        return f"{option}=y" in lines or f"{option}=m" in lines
    return True


def cgroup_state(root: Path = CGROUP_ROOT) -> tuple[int, frozenset[str]]:
    """Return the cgroup version and controllers. A hybrid setup counts as version 1, as it does for runtimes."""
    if path_exists(root / "cgroup.controllers"):
        return 2, frozenset((root / "cgroup.controllers").read_text().split())
    if not is_directory(root):
        return 0, frozenset()
    names = frozenset(path.name for path in root.iterdir() if is_directory(path))
    return (1, names) if "memory" in names or "cpu" in names else (0, frozenset())


def _is_port_free(address: str, port: int) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError:
            return False
    return True
