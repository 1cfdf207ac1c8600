"""Choose and parse the resolv.conf that supplies the name servers for a node's Pods.

systemd-resolved lists itself in /etc/resolv.conf as 127.0.0.53, which Pods cannot reach. If that file lists only
loopback addresses, the file with systemd-resolved's upstream servers is used instead.
"""

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from kubus.runtime.user_files.files import UserFileError, read_bytes

RESOLV_CONF = Path("/etc/resolv.conf")
SYSTEMD_UPSTREAM_RESOLV_CONF = Path("/run/systemd/resolve/resolv.conf")


@dataclass(frozen=True, slots=True)
class Dns:
    servers: Sequence[str] = ()
    searches: Sequence[str] = ()
    options: Sequence[str] = ()


NO_LOOKUPS = Dns(servers=("127.0.0.1",), searches=(".",))  # with no server, the container runtime would use the node's


def node_dns(wanted: str | None, usual: Path = RESOLV_CONF, behind: Path = SYSTEMD_UPSTREAM_RESOLV_CONF) -> Dns:
    """Return the DNS settings that a node passes to Pods. `wanted` is the kubelet's `resolvConf`; "" disables DNS."""
    place = resolver_file(wanted, usual, behind)
    return _read_resolv_conf(place) if place is not None else NO_LOOKUPS


def forwarding_dns(wanted: str | None, usual: Path = RESOLV_CONF) -> Dns:
    """Return the DNS settings for the cluster DNS server, which unlike a Pod can reach a loopback address.

    The server queries systemd-resolved itself, which knows the servers of each domain, such as those of a VPN.
    """
    return node_dns(wanted, usual, behind=usual)


def resolver_file(
    wanted: str | None, usual: Path = RESOLV_CONF, behind: Path = SYSTEMD_UPSTREAM_RESOLV_CONF
) -> Path | None:
    """Return the resolv.conf to use for Pods, or None if the config disables lookups."""
    if wanted is not None:
        return Path(wanted) if wanted else None
    return behind if is_unreachable(_read_resolv_conf(usual).servers) and _read_resolv_conf(behind).servers else usual


def is_unreachable(servers: Sequence[str]) -> bool:
    """Return whether all configured name servers have loopback addresses, which Pods cannot reach."""
    return bool(servers) and all(map(_is_loopback, servers))


def loopback_name_servers() -> list[str]:
    """Return the name servers in /etc/resolv.conf that only the host's network namespace can reach."""
    return [server for server in _read_resolv_conf(RESOLV_CONF).servers if _is_loopback(server)]


def _is_loopback(server: str) -> bool:
    try:
        return ipaddress.ip_address(server.partition("%")[0]).is_loopback
    except ValueError:
        return False


def resolv_conf(text: str) -> Dns:
    """Parse the text of a resolv.conf file as the upstream kubelet does.

    The last `search` line applies, without the root domain and trailing dots. Options accumulate, and the last value of
    each applies.
    """
    servers, searches, options = [], [], dict[str, str]()
    for line in text.splitlines():
        words = line.split()
        if not words or words[0].startswith(("#", ";")):
            continue
        if words[0] == "nameserver" and len(words) > 1:
            servers.append(words[1])
        elif words[0] == "search":
            searches = [domain.removesuffix(".") for domain in words[1:] if domain != "."]
        elif words[0] == "options":
            options |= {option.partition(":")[0]: option for option in words[1:]}
    return Dns(tuple(servers), tuple(searches), tuple(options.values()))


def _read_resolv_conf(path: Path) -> Dns:
    try:
        return resolv_conf(read_bytes(path).decode(errors="replace"))
    except FileNotFoundError, NotADirectoryError, IsADirectoryError, UserFileError:
        return Dns()
