"""What an ordinary user needs to run real nodes, and the commands with which root provides it.

`gather` reads the machine, and `requirements` performs no I/O.
"""

import os
import pwd
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from kubus.api.addresses import is_loopback, is_unspecified
from kubus.api.config import ClusterConfig
from kubus.cluster.machine import install
from kubus.cluster.machine.simulate import runs_containers
from kubus.path_checks import path_exists
from kubus.runtime.system.command import find_program

SUBORDINATE_IDS = 65536  # images use user and group IDs up to 65535
FIRST_SUBORDINATE_ID = 100_000  # the default of useradd
SUBUID_FILE, SUBGID_FILE = Path("/etc/subuid"), Path("/etc/subgid")
TUN_DEVICE = Path("/dev/net/tun")
SYSCTL_ROOT = Path("/proc/sys")
# User namespaces are disabled if one of these sysctls is 0. The values enable them.
USER_NAMESPACE_SYSCTLS = {"kernel.unprivileged_userns_clone": 1, "user.max_user_namespaces": 15000}
APPARMOR_SYSCTL = "kernel.apparmor_restrict_unprivileged_userns"  # Ubuntu sets it since 24.04
APPARMOR_PROFILES_DIR = Path("/etc/apparmor.d")
APPARMOR_PROFILE = 'abi <abi/4.0>, profile kubus-rootlesskit "{program}" flags=(unconfined) {{ userns, }}'

IdRange = tuple[str, int, int]  # the owner's name or user ID, the first ID, and the number of IDs


@dataclass(frozen=True, slots=True)
class RootlessFacts:
    """The properties of a machine and a user that decide whether the user can run real nodes."""

    user: str = ""
    uid: int = 0
    subuid_ranges: Sequence[IdRange] = ()  # of all users
    subgid_ranges: Sequence[IdRange] = ()
    disabling_sysctls: Sequence[str] = ()  # the sysctls that disable user namespaces
    restricted_program: str = ""  # RootlessKit's path, if AppArmor does not let it create user namespaces
    can_open_tun: bool = True
    has_bridge_netfilter: bool = True


@dataclass(frozen=True, slots=True)
class Requirement:
    name: str
    is_met: bool
    description: str  # of the current state
    fix: str = ""  # a shell command for root

    @property
    def advice(self) -> str:
        return f"as root, run `{self.fix}`"


def gather() -> RootlessFacts:
    try:
        user = pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        user = str(os.getuid())
    return RootlessFacts(
        user,
        os.getuid(),
        parse_id_ranges(_read_text_or_empty(SUBUID_FILE)),
        parse_id_ranges(_read_text_or_empty(SUBGID_FILE)),
        [name for name in USER_NAMESPACE_SYSCTLS if _read_sysctl(name) == "0"],
        _program_restricted_by_apparmor(),
        os.access(TUN_DEVICE, os.R_OK | os.W_OK),
        path_exists(SYSCTL_ROOT / "net/bridge"),
    )


def parse_id_ranges(text: str) -> list[IdRange]:
    """Parse /etc/subuid or /etc/subgid. Comments and malformed lines are skipped."""
    rows = (line.strip().split(":") for line in text.splitlines() if not line.startswith("#"))
    return [(row[0], int(row[1]), int(row[2])) for row in rows if len(row) == 3 and all(map(str.isdecimal, row[1:]))]


def _program_restricted_by_apparmor() -> str:
    program = find_program("rootlesskit")
    if program is None or _read_sysctl(APPARMOR_SYSCTL) != "1":
        return ""
    program = os.path.realpath(program)
    profiles = map(_read_text_or_empty, APPARMOR_PROFILES_DIR.glob("*rootlesskit*"))
    return "" if any(program in text and "userns" in text for text in profiles) else program


def _read_sysctl(name: str) -> str:
    return _read_text_or_empty(SYSCTL_ROOT / name.replace(".", "/")).strip()


def _read_text_or_empty(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""


def requirements(facts: RootlessFacts) -> list[Requirement]:
    """Return the requirements of a rootless cluster, other than installed programs, and whether each is met."""
    settings = [f"{name}={USER_NAMESPACE_SYSCTLS[name]}" for name in facts.disabling_sysctls]
    profile, profile_file = (
        shlex.quote(APPARMOR_PROFILE.format(program=facts.restricted_program)),
        APPARMOR_PROFILES_DIR / "kubus-rootlesskit",
    )
    return [
        _id_range_requirement(facts, "user", facts.subuid_ranges, SUBUID_FILE),
        _id_range_requirement(facts, "group", facts.subgid_ranges, SUBGID_FILE),
        _make_requirement(
            "user namespaces",
            not settings,
            "ordinary users can create user namespaces",
            "user namespaces are disabled for ordinary users",
            f"sysctl -w {' '.join(settings)}",
        ),
        _make_requirement(
            "AppArmor",
            not facts.restricted_program,
            "does not restrict RootlessKit",
            f"AppArmor does not let {facts.restricted_program} create user namespaces",
            f"echo {profile} > {profile_file} && apparmor_parser --replace {profile_file}",
        ),
        _make_requirement(
            "TUN device",
            facts.can_open_tun,
            f"{TUN_DEVICE} is accessible",
            f"this user cannot open {TUN_DEVICE}, which connects the cluster to the network",
            f"{{ test -e {TUN_DEVICE} || modprobe tun; }} && chmod 666 {TUN_DEVICE}",
        ),
        _make_requirement(
            "bridge netfilter",
            facts.has_bridge_netfilter,
            "the kernel module br_netfilter is loaded",
            "the kernel module br_netfilter is not loaded",
            "modprobe br_netfilter && echo br_netfilter > /etc/modules-load.d/kubus.conf",
        ),
    ]


def _make_requirement(name: str, is_met: bool, if_met: str, if_unmet: str, fix: str) -> Requirement:
    return Requirement(name, True, if_met) if is_met else Requirement(name, False, if_unmet, fix)


def _id_range_requirement(facts: RootlessFacts, kind: str, ranges: Sequence[IdRange], file: Path) -> Requirement:
    """Check the user's subordinate IDs. A new range starts after those of all users, so that no ID has two owners."""
    count = sum(size for owner, _, size in ranges if owner in (facts.user, str(facts.uid)))
    first = max([FIRST_SUBORDINATE_ID, facts.uid + 1, *(start + size for _, start, size in ranges)])
    return _make_requirement(
        f"subordinate {kind} IDs",
        count >= SUBORDINATE_IDS,
        f"{count} in {file}",
        f"{file} gives {facts.user} {count} subordinate {kind} IDs, but containers need {SUBORDINATE_IDS}",
        f"usermod --add-{file.name}s {first}-{first + SUBORDINATE_IDS - 1} {shlex.quote(facts.user)}",
    )


# `--install-missing` does not enable what an administrator has disabled for all users.
NOT_FIXED_AUTOMATICALLY = ("user namespaces", "TUN device")


def fix_unmet_requirements(say: Callable[[str], None]) -> None:
    """Run the fixes for the unmet requirements with sudo. Raises InstallError."""
    for requirement in requirements(gather()):
        if not requirement.is_met and requirement.name not in NOT_FIXED_AUTOMATICALLY:
            say(f"sudo sh -c {shlex.quote(requirement.fix)}")
            install.run_with_sudo(requirement.fix)


def describe_unmet_requirement(facts: RootlessFacts) -> str:
    """Return the first unmet requirement and its fix as one line, or an empty string if all are met."""
    unmet = next((requirement for requirement in requirements(facts) if not requirement.is_met), None)
    return f"real nodes cannot run without root, because {unmet.description}: {unmet.advice}" if unmet else ""


def describe_root_only_setting(config: ClusterConfig) -> str:
    """Return a message if a cluster config has a setting that requires root, or else an empty string."""
    for name, node in config.nodes.items():
        if node.address and not node.own_network:
            return f"real nodes need root in a cluster of several machines, and nodes.{name}.address is set"
    for node in filter(runs_containers, (*config.nodes.values(), *(pool.node for pool in config.pools.values()))):
        if node.runtime == "docker":
            return "real nodes need root with `runtime: docker`; without root, use the default runtime, containerd"
        if node.containerd_socket:
            return "real nodes need root to use a container runtime that Kubus does not start"
    etcd = [("state.etcd", config.state.etcd.bind)] if config.state.etcd is not None else []
    for key, host in (("apiserver", config.apiserver.bind), ("balancer", config.balancer.bind), *etcd):
        if not (is_loopback(host) or is_unspecified(host)):
            return f"real nodes need root if {key}.bind is {host}; without root, use 127.0.0.1 or 0.0.0.0"
    return ""
