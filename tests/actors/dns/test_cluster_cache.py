"""Cached DNS responses are invalidated when their objects change, and respect the client's size limit."""

import dns.flags
import dns.message
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.dns import transforms
from kubus.actors.dns.cluster_cache import ClusterCache, load_slow_path
from kubus.actors.dns.wire import MAX_TCP_BYTES, Query, parse_query
from tests.actors.dns.objects import endpoint, endpoint_slice, service, some_answers, some_records

library = load_slow_path()


def message(name: str, kind: str = "A", **edns) -> bytes:
    return dns.message.make_query(name, kind, id=7, **edns).to_wire()


def put(answers: ClusterCache, records, query: bytes) -> dns.message.Message:
    """Return the response to a query, from the cache if possible."""
    answer = answers.get_cached_response(query[2:]) or answers.answer(parse_query(query), query[2:])
    return dns.message.from_wire(query[:2] + answer)


def found(answer: dns.message.Message) -> list[str]:
    return sorted(str(each) for rrset in answer.answer for each in rrset)


CHANGES = [
    ("web.shop.svc.cluster.local", "A", lambda r: r.put_service("shop/web", None), []),
    ("new.shop.svc.cluster.local", "A",
     lambda r: r.put_service("shop/new", transforms.trim_service(service(["10.96.0.99"]))), ["10.96.0.99"]),
    ("db.shop.svc.cluster.local", "A", lambda r: r.put_slice("shop/db", "shop/db", None), []),
    ("db-0.db.shop.svc.cluster.local", "A", lambda r: r.put_slice("shop/db", "shop/db", transforms.trim_endpoint_slice(
        endpoint_slice("shop/db", endpoint("10.244.7.7", "db-0")))), ["10.244.7.7"]),
    ("alias.shop.svc.cluster.local", "A",
     lambda r: r.put_service("shop/web", transforms.trim_service(service(["10.96.0.98"]))),
     ["10.96.0.98", "web.shop.svc.cluster.local."]),
    ("1-2-3-4.new.pod.cluster.local", "A", lambda r: r.put_namespace("new", True), ["1.2.3.4"]),
    ("20.0.96.10.in-addr.arpa", "PTR",
     lambda r: r.put_service("shop/own", transforms.trim_service(service(["10.96.0.20"])))
     + r.put_service("shop/web", None),
     ["own.shop.svc.cluster.local."]),
]  # fmt: skip


@pytest.mark.parametrize(("name", "kind", "change", "after"), CHANGES)
def test_cached_response_is_invalidated_when_its_source_changes(name, kind, change, after):
    records = some_records()
    answers, query = ClusterCache(records), message(name, kind)
    other = message("both.shop.svc.cluster.local")
    before = [found(put(answers, records, each)) for each in (query, other)]
    assert answers.get_cached_response(query[2:]) and answers.get_cached_response(other[2:])
    answers.invalidate(change(records))
    assert answers.get_cached_response(query[2:]) is None and answers.get_cached_response(other[2:])
    assert found(put(answers, records, query)) == after != before[0]


def test_endpoint_addresses_are_rotated_round_robin():
    answers, query = some_answers(), message("db.shop.svc.cluster.local")
    answered = [put(answers, None, query) for _ in range(6)]
    assert {str(each.answer[0][0]) for each in answered} == {"10.244.0.5", "10.244.1.5", "10.244.2.5"}
    assert all(len(each.answer[0]) == 3 for each in answered)


def many(count: int) -> ClusterCache:
    records = some_records()
    crowd = [endpoint(f"10.244.9.{number}") for number in range(count)]
    records.put_slice("shop/db", "shop/db", transforms.trim_endpoint_slice(endpoint_slice("shop/db", *crowd)))
    return ClusterCache(records)


@pytest.mark.parametrize(("edns", "kept"), [({}, 29), ({"use_edns": 0, "payload": 4096}, 73)])
def test_response_is_truncated_to_the_client_size_limit(edns, kept):
    answers, query = many(90), message("db.shop.svc.cluster.local", **edns)
    answer = put(answers, None, query)
    assert answer.flags & dns.flags.TC and len(answer.answer[0]) == kept
    seen = {str(each) for _ in range(90) for each in put(answers, None, query).answer[0]}
    assert len(seen) == 90, "all have their turn"
    by_tcp = parse_query(query)._replace(room=MAX_TCP_BYTES)
    whole = dns.message.from_wire(query[:2] + answers.answer(by_tcp))
    assert not whole.flags & dns.flags.TC and len(whole.answer[0]) == 90


def test_edns_query_gets_edns_response():
    plain = put(some_answers(), None, message("web.shop.svc.cluster.local"))
    assert plain.edns == -1
    for name in ("web", "none", "alias"):
        answer = put(some_answers(), None, message(f"{name}.shop.svc.cluster.local", want_dnssec=True))
        assert answer.edns == 0 and answer.payload == 1232 and answer.ednsflags & dns.flags.DO


def test_query_with_a_cookie_is_not_cached():
    answers = some_answers()
    option = dns.edns.GenericOption(10, b"12345678")
    query = message("web.shop.svc.cluster.local", use_edns=0, options=[option])
    assert found(put(answers, None, query)) == ["10.96.0.20"] and len(answers) == 0


ODD = {
    "another opcode": (
        dns.message.from_text("id 7\nopcode NOTIFY\nflags RD\n;QUESTION\nx. IN SOA").to_wire(),
        "NOTIMP",
    ),
    "two questions": (b"\0\7\1\0\0\2\0\0\0\0\0\0\1x\0\0\1\0\1\1y\0\0\1\0\1", "FORMERR"),
    "no question": (b"\0\7\1\0" + bytes(8), "FORMERR"),
    "a cut name": (b"\0\7\1\0\0\1" + bytes(6) + b"\5ab", "FORMERR"),
    "a name that points": (b"\0\7\1\0\0\1" + bytes(6) + b"\xc0\x0c\0\1\0\1", "FORMERR"),
    "something behind": (message("x.") + b"more", "FORMERR"),
    "EDNS 1": (message("x.", use_edns=1), "BADVERS"),
}


@pytest.mark.parametrize("odd", ODD)
def test_invalid_query_gets_an_error_response(odd):
    sent, expected = ODD[odd]
    assert parse_query(sent) is None
    answer = dns.message.from_wire(sent[:2] + library.parse_slow_path_query(sent))
    assert answer.id == 7 and dns.rcode.to_text(answer.rcode()) == expected


def test_unusual_but_valid_query_is_parsed_by_the_slow_path():
    signed = dns.message.make_query("web.shop.svc.cluster.local", "A", use_edns=0)
    signed.additional.append(dns.rrset.from_text("x.", 0, "IN", "A", "192.0.2.1"))
    assert parse_query(signed.to_wire()) is None
    query = library.parse_slow_path_query(signed.to_wire())
    assert isinstance(query, Query) and query.labels[0] == "web" and query.has_edns


@given(st.binary(max_size=80), st.integers(0, 60))
def test_fast_path_parses_arbitrary_input_correctly_or_declines(noise, start):
    good = message("web.shop.svc.cluster.local", use_edns=0)
    sent = good[:start] + noise + good[start + len(noise) :]
    query = parse_query(sent)
    if query is not None:
        read = dns.message.from_wire(sent)
        assert tuple(label.lower().decode("latin-1") for label in read.question[0].name.labels[:-1]) == query.labels
        assert (read.question[0].rdtype, read.question[0].rdclass) == (query.kind, query.klass)
    elif len(sent) >= 12:
        assert library.parse_slow_path_query(sent)
