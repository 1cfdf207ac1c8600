"""Query nftables rules over netlink, which takes microseconds and avoids starting an `nft` process.

`nft flush ruleset` deletes the rules of all programs, and Debian's /etc/nftables.conf starts with it. Components that
maintain rules therefore check them every few seconds. They count the rules in a chain, because a flushed table can
still exist. The constants come from linux/netfilter/nf_tables.h and nfnetlink.h.
"""

import errno
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

from kubus.path_checks import path_exists
from kubus.runtime.linux.sockets import open_netlink

NETLINK_NETFILTER = 12
GET_CHAIN = 10 << 8 | 4  # the nf_tables subsystem, message NFT_MSG_GETCHAIN
GET_GENERATION, GENERATION_ID = 10 << 8 | 16, 1  # the message NFT_MSG_GETGEN and the attribute of its reply
REQUEST = 1  # NLM_F_REQUEST
ERROR = 2  # NLMSG_ERROR
TABLE, NAME, POLICY, USE = 1, 3, 5, 6  # attributes of a chain
DROP = 0  # NF_DROP, a chain policy
INET = 1  # NFPROTO_INET, the family of a table for both IPv4 and IPv6
REPLY_TIMEOUT_S = 2.0  # socket timeout; the kernel normally replies synchronously
HEAD, FAMILY_HEAD, ATTRIBUTE = struct.Struct("=IHHII"), struct.Struct("=BBH"), struct.Struct("=HH")


def has_rules(table: str, chain: str, family: int = socket.AF_INET) -> bool:
    """Return whether a chain contains rules or is referenced by a rule. Raises OSError if the query fails."""
    return _chain_attribute(table, chain, USE, 0, family) > 0


def has_drop_policy(table: str, chain: str) -> bool:
    """Return whether the policy of a chain in an IPv4 table is `drop`. Raises OSError if the query fails."""
    return _chain_attribute(table, chain, POLICY, DROP + 1, socket.AF_INET) == DROP


def generation() -> int:
    """Return a number that changes with each change to the ruleset. Raises OSError if the query fails."""
    return int.from_bytes(parse_attributes(_netlink_request(GET_GENERATION, b"", 0)).get(GENERATION_ID, b""), "big")


def can_rewrite_packets() -> bool:
    """Return whether rules may rewrite packet headers without NAT. Some kernels forbid that in a user namespace."""
    uid_map = Path("/proc/self/uid_map")
    return not path_exists(uid_map) or uid_map.read_text().split() == ["0", "0", "4294967295"]


def _chain_attribute(table: str, chain: str, attribute: int, default: int, family: int) -> int:
    """Return an integer attribute of a chain, or `default` if the attribute or the chain does not exist."""
    found = parse_attributes(
        _netlink_request(GET_CHAIN, _string_attribute(TABLE, table) + _string_attribute(NAME, chain), family)
    )
    return int.from_bytes(found[attribute], "big") if attribute in found else default


def _netlink_request(message: int, attributes: bytes, family: int) -> bytes:
    """Send a netlink request and return the reply's attributes, or b"" if the object does not exist."""
    body = FAMILY_HEAD.pack(family, 0, 0) + attributes
    with open_netlink(NETLINK_NETFILTER) as netlink:
        netlink.settimeout(REPLY_TIMEOUT_S)
        netlink.send(HEAD.pack(HEAD.size + len(body), message, REQUEST, 0, 0) + body)
        response = netlink.recv(65536)
    if HEAD.unpack_from(response)[1] != ERROR:
        return response[HEAD.size + FAMILY_HEAD.size :]
    code = -struct.unpack_from("=i", response, HEAD.size)[0]
    if code == errno.ENOENT:
        return b""
    raise OSError(code, f"netfilter: {os.strerror(code)}")


def _string_attribute(kind: int, text: str) -> bytes:
    return encode_attribute(kind, text.encode() + b"\0")


def encode_attribute(kind: int, value: bytes) -> bytes:
    return ATTRIBUTE.pack(ATTRIBUTE.size + len(value), kind) + value + bytes(-len(value) % 4)


def parse_attributes(data: bytes) -> dict[int, bytes]:
    return dict(iterate_attributes(data))


def iterate_attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    while len(data) >= ATTRIBUTE.size:
        size, kind = ATTRIBUTE.unpack_from(data)
        yield kind & 0x3FFF, data[ATTRIBUTE.size : size]
        data = data[size + -size % 4 :]
