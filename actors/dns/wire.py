"""The fast path for parsing and encoding common DNS messages (RFC 1035, RFC 6891).

It handles queries with or without EDNS, responses with addresses or names, and negative responses. Everything else uses
dnspython, which is 50 times slower. Responses exclude the two-byte message ID, so that a repeated query can be answered
with the same bytes.
"""

import socket
import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

A, NS, CNAME, SOA, PTR, TXT, AAAA, SRV, OPT, ANY = 1, 2, 5, 6, 12, 16, 28, 33, 41, 255
CLASS_IN = 1
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = range(6)

RESPONSE, AUTHORITATIVE, TRUNCATED = 0x8000, 0x0400, 0x0200
RECURSION_DESIRED, RECURSION_AVAILABLE, CHECKING_DISABLED = 0x0100, 0x0080, 0x0010
OPCODE, RCODE = 0x7800, 0x000F
DNSSEC_OK = 0x8000  # in the flags of an OPT record

MAX_UDP_BYTES_WITHOUT_EDNS = 512  # UDP size limit for clients without EDNS
MAX_UDP_BYTES = 1232  # UDP size limit that avoids fragmentation (DNS flag day 2020)
MAX_TCP_BYTES = 65_535
MAX_NAME_BYTES, MAX_LABEL_BYTES = 255, 63
ADDRESS_FAMILY_BY_TYPE = {A: socket.AF_INET, AAAA: socket.AF_INET6}
NAME_RECORD_TYPES = frozenset((CNAME, PTR, NS, SRV))  # record types whose data ends in a name
MESSAGE_ID_BYTES, QUESTION_OFFSET = 2, 12  # size of the message ID, and offset of the question
QUERY_NAME_POINTER = b"\xc0\x0c"  # compression pointer to the queried name
POINTER_OFFSET_LIMIT = 0x4000  # compression pointers can only reach offsets below this

FLAGS_AND_COUNTS_STRUCT = struct.Struct("!HHHHH")  # flags and the record counts of the four sections
_TYPE_AND_CLASS_STRUCT = struct.Struct("!HH")
RECORD_HEADER_STRUCT = struct.Struct("!HHIH")  # type, class, time to live, length
_SOA_TIMERS_STRUCT = struct.Struct("!IIIII")  # SOA serial, refresh, retry, expire and negative TTL
_Record = tuple[int, str, str]  # (type, data, owner name or "" for the queried name)
_REFRESH_S, _RETRY_S, _EXPIRE_S = 7200, 1800, 86_400  # only relevant to secondary servers, which do not exist


class Query(NamedTuple):
    """A parsed DNS query. `labels` are in lower case, and `room` is the maximum response size in bytes."""

    flags: int
    question: bytes
    labels: tuple[str, ...]
    kind: int
    klass: int
    room: int = MAX_UDP_BYTES_WITHOUT_EDNS
    has_edns: bool = False
    wants_dnssec: bool = False
    is_cacheable: bool = True  # has no EDNS options, so it is likely to repeat and is worth caching


def parse_query(message: bytes) -> Query | None:
    """Parse a standard query with one question, with or without EDNS. Return None for anything else."""
    try:
        flags, questions, responses, authorities, additional = FLAGS_AND_COUNTS_STRUCT.unpack_from(
            message, MESSAGE_ID_BYTES
        )
        if flags & (RESPONSE | OPCODE) or questions != 1 or responses or authorities or additional > 1:
            return None
        labels, end = _read_labels(message)
        kind, klass = _TYPE_AND_CLASS_STRUCT.unpack_from(message, end)
        end += _TYPE_AND_CLASS_STRUCT.size
        plain = Query(flags, message[QUESTION_OFFSET:end], labels, kind, klass)
        return _with_edns(plain, message, end) if additional else plain if end == len(message) else None
    except IndexError, struct.error:
        return None


def _read_labels(message: bytes) -> tuple[tuple[str, ...], int]:
    labels, position = [], QUESTION_OFFSET
    while length := message[position]:
        position += 1 + length
        if length > MAX_LABEL_BYTES or position - QUESTION_OFFSET >= MAX_NAME_BYTES:
            raise IndexError("invalid query name")
        labels.append(message[position - length : position].lower().decode("latin-1"))
    return tuple(labels), position + 1


def _with_edns(plain: Query, message: bytes, start: int) -> Query | None:
    """Add the EDNS parameters to a query. Return None unless the additional record is an OPT record of version 0."""
    kind, size, rest, length = RECORD_HEADER_STRUCT.unpack_from(message, start + 1)
    if message[start] or kind != OPT or rest >> 16 or start + 1 + RECORD_HEADER_STRUCT.size + length != len(message):
        return None
    room = min(max(size, MAX_UDP_BYTES_WITHOUT_EDNS), MAX_UDP_BYTES)
    return plain._replace(room=room, has_edns=True, wants_dnssec=bool(rest & DNSSEC_OK), is_cacheable=not length)


def internal_query(query: Query, labels: tuple[str, ...]) -> Query:
    """Return the query for another name, whose response is not truncated because it is encoded again."""
    question = encode_question(labels, query.kind)
    return query._replace(question=question, labels=labels, room=MAX_TCP_BYTES, has_edns=False)


def encode_opt_record(query: Query) -> bytes:
    """Return the OPT record for the response, or nothing if the query had none (RFC 6891, RFC 3225)."""
    if not query.has_edns:
        return b""
    return b"\0" + RECORD_HEADER_STRUCT.pack(OPT, MAX_UDP_BYTES, DNSSEC_OK if query.wants_dnssec else 0, 0)


def encode_header_and_question(
    query: Query, rcode: int, answers: int = 0, authorities: int = 0, additional: int = 0, flags: int = 0
) -> bytes:
    """Encode the header and question section of a response."""
    own = RESPONSE | RECURSION_AVAILABLE | (query.flags & (RECURSION_DESIRED | CHECKING_DISABLED)) | flags | rcode
    return FLAGS_AND_COUNTS_STRUCT.pack(own, 1, answers, authorities, additional + query.has_edns) + query.question


class AddressResponse(NamedTuple):
    """An encoded response with several addresses, which are rotated for round-robin load balancing."""

    before: bytes
    records: bytes
    size: int  # bytes per record
    room: int  # bytes available for records; the rest are omitted
    after: bytes

    def encode_rotated(self, turn: int) -> bytes:
        start = turn * self.size % len(self.records)
        return self.before + (self.records[start:] + self.records[:start])[: self.room] + self.after


def encode_address_response(query: Query, found: Sequence[str], ttl_s: int) -> AddressResponse:
    """Encode a response with one or more addresses of the queried type. TC is set if they do not all fit."""
    packed = [socket.inet_pton(socket.AF_INET6 if query.kind == AAAA else socket.AF_INET, each) for each in found]
    start = QUERY_NAME_POINTER + RECORD_HEADER_STRUCT.pack(query.kind, CLASS_IN, ttl_s, len(packed[0]))
    size, after = len(start) + len(packed[0]), encode_opt_record(query)
    most = (query.room - QUESTION_OFFSET - len(query.question) - len(after)) // size
    flags = AUTHORITATIVE | (TRUNCATED if len(packed) > most else 0)
    before = encode_header_and_question(query, NOERROR, min(most, len(packed)), flags=flags)
    return AddressResponse(before, b"".join(start + each for each in packed), size, most * size, after)


def encode_record_response(
    query: Query, rcode: int, found: Iterable[_Record], additional: Iterable[_Record], ttl_s: int
) -> bytes:
    """Encode a response with records of the types that hold a name or an address.

    Records that do not fit are omitted, and TC is set unless only additional records are affected.
    """
    written, at = bytearray(), dict[str, int]()
    start, after = QUESTION_OFFSET + len(query.question), encode_opt_record(query)
    counts, is_cut = [0, 0], False
    for section, listed in enumerate((found, additional)):
        for record in listed:
            one, target = _encode_record(record, at, ttl_s)
            position = start + len(written)
            if position + len(one) + len(after) > query.room:
                is_cut = is_cut or section == 0
                break
            if target and position + len(one) < POINTER_OFFSET_LIMIT:
                at.setdefault(target, position + len(one) - len(encode_name(target)))
            written += one
            counts[section] += 1
    flags = AUTHORITATIVE | (TRUNCATED if is_cut else 0)
    return (
        encode_header_and_question(query, rcode, counts[0], additional=counts[1], flags=flags) + bytes(written) + after
    )


def _encode_record(record: _Record, at: Mapping[str, int], ttl_s: int) -> tuple[bytes, str]:
    """Encode a DNS record. Return its bytes and the name that it points to. `at` has offsets for name compression."""
    kind, data, owner = record
    target = "" if kind in ADDRESS_FAMILY_BY_TYPE else data.rpartition(" ")[2]
    if kind in ADDRESS_FAMILY_BY_TYPE:
        packed = socket.inet_pton(ADDRESS_FAMILY_BY_TYPE[kind], data)
    else:
        packed = b"".join(int(number).to_bytes(2, "big") for number in data.split(" ")[:-1]) + encode_name(target)
    named = (
        QUERY_NAME_POINTER
        if not owner
        else struct.pack("!H", 0xC000 | at[owner])
        if owner in at
        else encode_name(owner)
    )
    return named + RECORD_HEADER_STRUCT.pack(kind, CLASS_IN, ttl_s, len(packed)) + packed, target


def encode_negative_response(
    query: Query, rcode: int, zone_labels: int, server: bytes, serial: int, ttl_s: int
) -> bytes:
    """Encode a negative response (NODATA or NXDOMAIN) with the zone's SOA record (RFC 2308).

    The zone is the last `zone_labels` labels of the queried name, and `server` is its primary name server.
    """
    above = query.labels[: len(query.labels) - zone_labels]
    zone = struct.pack("!H", 0xC000 | (QUESTION_OFFSET + sum(1 + len(label) for label in above)))
    times = _SOA_TIMERS_STRUCT.pack(serial, _REFRESH_S, _RETRY_S, _EXPIRE_S, ttl_s)
    data = server + b"\x0ahostmaster" + zone + times
    record = zone + RECORD_HEADER_STRUCT.pack(SOA, CLASS_IN, ttl_s, len(data)) + data
    return (
        encode_header_and_question(query, rcode, authorities=1, flags=AUTHORITATIVE) + record + encode_opt_record(query)
    )


def encode_empty_response(query: Query, rcode: int) -> bytes:
    """Encode a response with only a response code."""
    return encode_header_and_question(query, rcode) + encode_opt_record(query)


def encode_question(labels: Sequence[str], kind: int) -> bytes:
    """Encode a question section. The labels must be valid."""
    written = b"".join(bytes((len(label),)) + label.encode("latin-1") for label in labels)
    return written + b"\0" + _TYPE_AND_CLASS_STRUCT.pack(kind, CLASS_IN)


def is_valid_name(text: str) -> bool:
    """Return whether a name is within the length limits of DNS."""
    whole = text.rstrip(".")
    return len(whole) < MAX_NAME_BYTES - 1 and all(0 < len(label) <= MAX_LABEL_BYTES for label in whole.split("."))


def encode_name(text: str) -> bytes:
    """Encode a valid domain name."""
    return b"".join(bytes((len(label),)) + label.encode() for label in text.rstrip(".").split(".")) + b"\0"
