"""A reply from an upstream DNS server, and the responses that are built from it."""

from contextlib import suppress

import dns.message
import dns.rrset

from kubus.actors.dns import slow_path, wire
from kubus.actors.dns.upstream_response import MalformedReplyError, parse_reply

NAME = "www.example.org."
REQUEST = dns.message.make_query(NAME, "A", use_edns=0, id=7)
QUERY = wire.parse_query(REQUEST.to_wire())


def seeds() -> list[bytes]:
    found, denied = dns.message.make_response(REQUEST), dns.message.make_response(REQUEST)
    found.answer.append(dns.rrset.from_text(NAME, 60, "IN", "CNAME", "web.example.org."))
    found.answer.append(dns.rrset.from_text("web.example.org.", 60, "IN", "A", "192.0.2.1"))
    found.additional.append(dns.rrset.from_text("ns.example.org.", 60, "IN", "AAAA", "2001:db8::1"))
    denied.set_rcode(wire.NXDOMAIN)
    soa = "ns.example.org. admin.example.org. 1 2 3 4 5"
    denied.authority.append(dns.rrset.from_text("example.org.", 60, "IN", "SOA", soa))
    return [found.to_wire(), denied.to_wire()]


def run(data: bytes) -> bool:
    try:
        reply = parse_reply(data, QUERY.question)
    except MalformedReplyError:
        return False
    for room in (wire.MAX_UDP_BYTES_WITHOUT_EDNS, wire.MAX_TCP_BYTES):
        response = reply.encode_for_query(QUERY._replace(room=room), age_s=3)
        assert wire.MESSAGE_ID_BYTES + len(response) <= room
    with suppress(ValueError):  # becomes SERVFAIL
        slow_path.encode_external_name_response(QUERY, (), 30, response)
    return True
