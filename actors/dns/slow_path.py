"""The slow path, which uses dnspython for rare cases: TXT and SOA, external CNAMEs, rewrites and unusual messages.

dnspython is large and slow to import, so this module is imported only on first use. As in `wire`, responses exclude the
message ID.
"""

import functools
from collections.abc import Callable, Sequence

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rdatatype
import dns.rrset

from kubus.actors.dns import wire
from kubus.actors.dns.records import LookupResult, Record
from kubus.actors.dns.wire import MESSAGE_ID_BYTES, Query

_ZERO_MESSAGE_ID = b"\0\0"
_HEADER_BYTES_WITHOUT_ID = wire.QUESTION_OFFSET - MESSAGE_ID_BYTES  # header size without the ID
# The field that a Corefile's `answer value` changes, by record type.
_NAME_FIELDS = {
    "CNAME": "target", "DNAME": "target", "MX": "exchange", "NAPTR": "replacement", "NS": "target", "PTR": "target",
    "SOA": "mname", "SRV": "target",
}  # fmt: skip


def answer(query: Query, found: LookupResult, ttl_s: int) -> bytes:
    """Encode a response with the cluster's own records."""
    response = _empty_response(query)
    response.flags |= dns.flags.AA
    response.set_rcode(dns.rcode.NOERROR if found.exists else dns.rcode.NXDOMAIN)
    _add_records(response, response.answer, found.records, ttl_s)
    _add_records(response, response.additional, found.additional, ttl_s)
    return _encode_response(response, query)


def encode_external_name_response(
    query: Query, aliases: Sequence[Record], ttl_s: int, upstream_response: bytes
) -> bytes:
    """Encode the response for an ExternalName Service from its CNAMEs and the upstream response `upstream_response`.

    Raises ValueError if the upstream response is malformed.
    """
    other, response = _decode_response(upstream_response), _empty_response(query)
    _add_records(response, response.answer, aliases, ttl_s)
    response.set_rcode(other.rcode())
    response.answer += other.answer
    response.authority += other.authority
    return _encode_response(response, query)


def encode_rewritten_response(query: Query, whole: bytes, rename: Callable[[str, bool], str]) -> bytes:
    """Encode the response to a query from `whole`, the response for its rewritten name.

    `rename(name, is_owner)` returns a name as the client gets it. Raises ValueError if `whole` is malformed.
    """

    @functools.cache
    def renamed(name: dns.name.Name, is_owner: bool) -> dns.name.Name:
        return dns.name.from_text(rename(name.to_text().lower(), is_owner))

    other, response = _decode_response(whole), _empty_response(query)
    response.flags |= other.flags & (dns.flags.AA | dns.flags.TC)
    response.set_rcode(other.rcode())
    for source, section in zip(other.sections[1:], response.sections[1:], strict=True):
        for records in source:
            field = _NAME_FIELDS.get(dns.rdatatype.to_text(records.rdtype))
            data = [
                each.replace(**{field: renamed(getattr(each, field), False)}) if field else each for each in records
            ]
            section.append(dns.rrset.from_rdata_list(renamed(records.name, True), records.ttl, data))
    return _encode_response(response, query)


def _decode_response(response: bytes) -> dns.message.Message:
    try:
        return dns.message.from_wire(_ZERO_MESSAGE_ID + response)
    except dns.exception.DNSException as error:
        raise ValueError(f"malformed upstream response: {error}") from error


def parse_slow_path_query(message: bytes) -> Query | bytes:
    """Parse a query that the fast path cannot handle, or return an error response for it.

    `message` must have a complete header and must not be a response.
    """
    flags = int.from_bytes(message[MESSAGE_ID_BYTES : MESSAGE_ID_BYTES + 2], "big")
    if flags & wire.OPCODE:
        return _error_response(flags, wire.NOTIMP)
    try:
        query = dns.message.from_wire(message)
    except dns.exception.DNSException:
        return _error_response(flags, wire.FORMERR)
    if len(query.question) != 1 or query.answer or query.authority:
        return _error_response(flags, wire.FORMERR)
    if query.edns > 0:
        response = dns.message.make_response(query, our_payload=wire.MAX_UDP_BYTES)
        response.set_rcode(dns.rcode.BADVERS)
        return response.to_wire()[MESSAGE_ID_BYTES:]
    question = query.question[0]
    plain = dns.message.make_query(
        question.name, question.rdtype, question.rdclass, use_edns=max(query.edns, -1), payload=query.payload,
        want_dnssec=bool(query.ednsflags & dns.flags.DO), flags=query.flags,
    )  # fmt: skip
    return wire.parse_query(plain.to_wire()) or _error_response(flags, wire.FORMERR)


def _error_response(flags: int, rcode: int) -> bytes:
    kept = flags & (wire.OPCODE | wire.RECURSION_DESIRED)
    return (wire.RESPONSE | kept | rcode).to_bytes(2, "big") + bytes(_HEADER_BYTES_WITHOUT_ID - 2)


def _empty_response(query: Query) -> dns.message.Message:
    response = dns.message.QueryMessage(id=0)
    response.flags = dns.flags.QR | dns.flags.RA | (query.flags & (dns.flags.RD | dns.flags.CD))
    qname, _ = dns.name.from_wire(query.question, 0)
    kind, klass = dns.rdatatype.RdataType.make(query.kind), dns.rdataclass.RdataClass.make(query.klass)
    response.find_rrset(response.question, qname, klass, kind, create=True, force_unique=True)
    if query.has_edns:
        response.use_edns(0, dns.flags.DO if query.wants_dnssec else 0, payload=wire.MAX_UDP_BYTES)
    return response


def _add_records(
    response: dns.message.Message, section: list[dns.rrset.RRset], records: Sequence[Record], ttl_s: int
) -> None:
    for record in records:
        owner = dns.name.from_text(record.name) if record.name else response.question[0].name
        data = dns.rdata.from_text(dns.rdataclass.IN, dns.rdatatype.RdataType.make(record.kind), record.data)
        response.find_rrset(section, owner, dns.rdataclass.IN, data.rdtype, create=True).add(data, ttl_s)


def _encode_response(response: dns.message.Message, query: Query) -> bytes:
    """Encode a response, truncating it and setting TC if it exceeds the client's size limit."""
    return response.to_wire(max_size=query.room, prefer_truncation=True)[MESSAGE_ID_BYTES:]
