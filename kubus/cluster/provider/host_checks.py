"""Warns about settings of this machine that can break nodes in Docker, and that `docker info` does not show.

No setting proves that a cluster will fail, so none is fatal. What this user cannot read is not held against the host.
"""

import ipaddress
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from kubus.cluster.provider.docker import Problem
from kubus.runtime.system.command import find_program
from kubus.runtime.system.user_namespace import is_in_user_namespace

APPARMOR_PROFILES = Path("/etc/apparmor.d")
DAEMON_CONFIG = Path("/etc/docker/daemon.json")
SELINUX_MODE = Path("/sys/fs/selinux/enforce")
# Servers in /usr/sbin that often run in Pods. Every desktop has profiles of other programs, which would only be noise.
CONFINED_SERVERS = ("mariadbd", "mysqld", "named", "slapd", "squid", "unbound")
MIN_ROUTE_PREFIX = 8  # wider routes, such as a VPN's 128.0.0.0/1, only replace the default route
_DOCKER_DEVICE = re.compile(r"br-[0-9a-f]{12}|docker\d+|bridge\d+")  # the last leads to a virtual machine on macOS


def of_daemon_machine(info: Mapping[str, Any]) -> Iterator[Problem]:
    """Yield the problems of this machine, if the daemon with that `docker info` runs on it."""
    here = os.uname()
    if (sys.platform, info.get("Name"), info.get("KernelVersion")) == ("linux", here.nodename, here.release):
        yield from (Problem(cause, remedy, is_fatal=False) for cause, remedy in _causes_and_remedies(info))


def _causes_and_remedies(info: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    if is_in_user_namespace():
        yield (
            "Docker seems to run in an unprivileged container, as on ChromeOS, where nodes are untested",
            "if they fail, set LXC's security.nesting for that container and restart it, or use a virtual machine",
        )
    if info.get("OperatingSystem", "").startswith("Fedora 33 ") and _read(SELINUX_MODE).strip() == "1":
        yield "the SELinux policy of Fedora 33 can refuse privileged containers", "upgrade to Fedora 34 or newer"
    # Otherwise, Docker 20.10 and newer put their bridges into a zone that accepts the traffic.
    if re.search(r'"iptables"\s*:\s*false', _read(DAEMON_CONFIG)) and _is_firewalld_running():
        yield (
            "firewalld can drop the traffic between the nodes, because Docker may not change the firewall",
            f'remove "iptables": false from {DAEMON_CONFIG}, or add the cluster\'s bridge to the zone trusted',
        )
    if any("name=apparmor" in option for option in info.get("SecurityOptions") or ()):
        for server in CONFINED_SERVERS:
            if _is_enforced(profile := APPARMOR_PROFILES / f"usr.sbin.{server}"):
                yield (
                    f"this machine's AppArmor profile for {server} can also confine that program in Pods",
                    f"if a Pod gets `Permission denied`, run `sudo aa-complain {profile}`",
                )


def _is_enforced(profile: Path) -> bool:
    """MariaDB installs a file that has only comments."""
    header = re.search(r"^[^#\n]*\{\s*$", _read(profile), re.MULTILINE)
    is_relaxed = any(os.path.lexists(profile.parent / each / profile.name) for each in ("disable", "force-complain"))
    return header is not None and "complain" not in header[0] and not is_relaxed


def _is_firewalld_running() -> bool:
    import psutil

    return any(process.info["name"] == "firewalld" for process in psutil.process_iter(["name"]))


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except FileNotFoundError, PermissionError:
        return ""


def of_subnet(subnet: str) -> Iterator[Problem]:
    """Yield the networks of this machine that a cluster's subnet overlaps. A VPN can connect at any time."""
    own = ipaddress.IPv4Network(subnet)
    overlaps = [
        (network, device)
        for device, network in _reachable_networks()
        if network.prefixlen >= MIN_ROUTE_PREFIX and network.overlaps(own) and not _DOCKER_DEVICE.fullmatch(device)
    ]
    if overlaps:
        network, device = min(overlaps)
        yield Problem(
            f"Docker's subnet {subnet} overlaps {network} on {device}, so hosts in either can be unreachable",
            "set default-address-pools in Docker's daemon.json, and create the cluster again",
            is_fatal=False,
        )


def _reachable_networks() -> Iterator[tuple[str, ipaddress.IPv4Network]]:
    """VPNs often have their own routing table. Without iproute2, as on macOS, only the interfaces' networks count."""
    if sys.platform == "linux" and (program := find_program("ip")):
        listed = subprocess.run([program, "-json", "-4", "route", "show", "table", "all"], capture_output=True)
        if listed.returncode == 0 and listed.stdout.startswith(b"["):  # BusyBox and old releases print no JSON
            routes = (each for each in json.loads(listed.stdout) if "dev" in each and each["dst"] != "default")
            yield from ((each["dev"], ipaddress.IPv4Network(each["dst"], strict=False)) for each in routes)
            return
    import psutil

    for device, addresses in psutil.net_if_addrs().items():
        for each in addresses:
            if each.family == socket.AF_INET:
                yield device, ipaddress.IPv4Network((each.address, each.netmask or 32), strict=False)
