"""Kubernetes DNS-Based Service Discovery 1.1.0, record by record, and which names don't exist; read by a library."""

import dns.flags
import dns.message
import dns.rcode
import pytest

from kubus.actors.dns.cluster_cache import ClusterCache, UpstreamLookup, load_slow_path
from kubus.actors.dns.wire import parse_query
from tests.actors.dns.objects import some_answers

load_slow_path()
NODATA, NXDOMAIN = "NODATA", "NXDOMAIN"


def resolve(answers: ClusterCache, name: str, kind: str) -> dns.message.Message:
    message = dns.message.make_query(name, kind).to_wire()
    query = parse_query(message)
    assert query is not None
    answer = answers.answer(query, message[2:])
    assert isinstance(answer, bytes), f"{answer} was forwarded"
    return dns.message.from_wire(message[:2] + answer)


def records(section: list) -> list[str]:
    """Return records as `owner type data`, the cluster's domain as a star."""
    texts = [f"{rrset.name} {each.rdtype.name} {each}" for rrset in section for each in rrset]
    return sorted(text.replace("svc.cluster.local.", "*") for text in texts)


TABLE = [
    # 2.2: the schema's version
    ("dns-version.cluster.local", "TXT", ['dns-version.cluster.local. TXT "1.1.0"']),
    ("dns-version.cluster.local", "A", NODATA),
    # 2.3.1: addresses of a Service
    ("web.shop.svc.cluster.local", "A", ["web.shop.* A 10.96.0.20"]),
    ("WEB.Shop.svc.CLUSTER.local", "A", ["WEB.Shop.svc.CLUSTER.local. A 10.96.0.20"]),
    ("web.shop.svc.cluster.local", "AAAA", NODATA),
    ("both.shop.svc.cluster.local", "A", ["both.shop.* A 10.96.0.21"]),
    ("both.shop.svc.cluster.local", "AAAA", ["both.shop.* AAAA fd00::21"]),
    ("none.shop.svc.cluster.local", "A", NXDOMAIN),
    ("web.none.svc.cluster.local", "A", NXDOMAIN),
    # 2.3.2: its ports; one without a name has none of its own
    ("_http._tcp.web.shop.svc.cluster.local", "SRV", ["_http._tcp.web.shop.* SRV 0 100 80 web.shop.*"]),
    ("_dns._udp.web.shop.svc.cluster.local", "SRV", ["_dns._udp.web.shop.* SRV 0 100 53 web.shop.*"]),
    ("_dns._tcp.web.shop.svc.cluster.local", "SRV", NXDOMAIN),
    ("_http._tcp.web.shop.svc.cluster.local", "A", NODATA),
    ("_tcp.web.shop.svc.cluster.local", "SRV", NODATA),
    ("_sctp.web.shop.svc.cluster.local", "SRV", NXDOMAIN),
    ("web.shop.svc.cluster.local", "SRV", [
        f"web.shop.* SRV 0 100 {port} web.shop.*" for port in (53, 80, 9000)
    ]),
    # 2.3.3: names of its addresses
    ("20.0.96.10.in-addr.arpa", "PTR", ["20.0.96.10.in-addr.arpa. PTR web.shop.*"]),
    ("20.0.96.10.in-addr.arpa", "A", NODATA),
    (f"1.2{'.0' * 26}.0.0.d.f.ip6.arpa", "PTR", [f"1.2{'.0' * 26}.0.0.d.f.ip6.arpa. PTR both.shop.*"]),
    # 2.4.1: a headless Service, whose endpoints have names, of their own or made of the address
    ("db.shop.svc.cluster.local", "A", ["db.shop.* A 10.244.0.5", "db.shop.* A 10.244.1.5", "db.shop.* A 10.244.2.5"]),
    ("db.shop.svc.cluster.local", "AAAA", ["db.shop.* AAAA fd00::5"]),
    ("db-0.db.shop.svc.cluster.local", "A", ["db-0.db.shop.* A 10.244.0.5"]),
    ("db-0.db.shop.svc.cluster.local", "AAAA", ["db-0.db.shop.* AAAA fd00::5"]),
    ("db-1.db.shop.svc.cluster.local", "AAAA", NODATA),
    ("10-244-2-5.db.shop.svc.cluster.local", "A", ["10-244-2-5.db.shop.* A 10.244.2.5"]),
    ("db-3.db.shop.svc.cluster.local", "A", NXDOMAIN),
    ("idle.shop.svc.cluster.local", "A", NXDOMAIN),
    ("early.shop.svc.cluster.local", "A", ["early.shop.* A 10.244.0.7"]),
    ("early-0.early.shop.svc.cluster.local", "A", ["early-0.early.shop.* A 10.244.0.7"]),
    ("portless.shop.svc.cluster.local", "A", ["portless.shop.* A 10.244.0.8"]),
    ("10-244-0-9.web.shop.svc.cluster.local", "A", ["10-244-0-9.web.shop.* A 10.244.0.9"]),
    # 2.4.2: its ports, one by one
    ("_sql._tcp.db.shop.svc.cluster.local", "SRV", [
        f"_sql._tcp.db.shop.* SRV 0 100 5432 {name}.db.shop.*" for name in ("10-244-2-5", "db-0", "db-1")
    ]),
    # 2.4.3
    ("5.1.244.10.in-addr.arpa", "PTR", ["5.1.244.10.in-addr.arpa. PTR db-1.db.shop.*"]),
    ("5.2.244.10.in-addr.arpa", "PTR", ["5.2.244.10.in-addr.arpa. PTR 10-244-2-5.db.shop.*"]),
    ("5.3.244.10.in-addr.arpa", "PTR", NXDOMAIN),
    ("9.0.244.10.in-addr.arpa", "PTR", NXDOMAIN),
    # 2.5: names elsewhere, and those that come back
    ("outside.shop.svc.cluster.local", "CNAME", ["outside.shop.* CNAME www.example.org."]),
    ("long.shop.svc.cluster.local", "CNAME", NXDOMAIN),
    ("long.shop.svc.cluster.local", "A", NXDOMAIN),
    ("below.outside.shop.svc.cluster.local", "CNAME", NXDOMAIN),
    ("alias.shop.svc.cluster.local", "A", ["alias.shop.* CNAME web.shop.*", "web.shop.* A 10.96.0.20"]),
    # 2.6: pods' names are their addresses
    ("10-244-0-5.shop.pod.cluster.local", "A", ["10-244-0-5.shop.pod.cluster.local. A 10.244.0.5"]),
    ("fd00--5.shop.pod.cluster.local", "AAAA", ["fd00--5.shop.pod.cluster.local. AAAA fd00::5"]),
    ("10-244-0-5.none.pod.cluster.local", "A", NXDOMAIN),
    ("10-244-0.shop.pod.cluster.local", "A", NXDOMAIN),
    # What names stand below exists
    ("cluster.local", "A", NODATA),
    ("svc.cluster.local", "A", NODATA),
    ("shop.svc.cluster.local", "A", NODATA),
    ("shop.pod.cluster.local", "A", NODATA),
    ("none.svc.cluster.local", "A", NXDOMAIN),
    ("nowhere.cluster.local", "A", NXDOMAIN),
    ("a.b.c.web.shop.svc.cluster.local", "A", NXDOMAIN),
    ("www.example.org.shop.svc.cluster.local", "A", NXDOMAIN),
    ("cluster.local", "NS", ["cluster.local. NS kube-dns.kube-system.*"]),
]  # fmt: skip


@pytest.mark.parametrize(("name", "kind", "expected"), TABLE)
def test_a_name_resolves_as_the_dns_specification_requires(name, kind, expected):
    answers = some_answers()
    answer = resolve(answers, name, kind)
    assert answer.flags & dns.flags.AA
    if expected in (NODATA, NXDOMAIN):
        assert dns.rcode.to_text(answer.rcode()) == ("NXDOMAIN" if expected == NXDOMAIN else "NOERROR")
        assert answer.answer == []
        (soa,) = answer.authority
        zone = "cluster.local." if name.endswith("local") else "in-addr.arpa."
        assert (
            soa.name.to_text().lower() == zone and soa[0].mname.to_text() == "kube-dns.kube-system.svc.cluster.local."
        )
    else:
        assert answer.rcode() == dns.rcode.NOERROR and records(answer.answer) == sorted(expected)


def test_srv_response_includes_target_addresses():
    answers = some_answers()
    web = resolve(answers, "_http._tcp.web.shop.svc.cluster.local", "SRV")
    assert records(web.additional) == ["web.shop.* A 10.96.0.20"]
    database = resolve(answers, "_sql._tcp.db.shop.svc.cluster.local", "SRV")
    assert "db-0.db.shop.* AAAA fd00::5" in records(database.additional) and len(records(database.additional)) == 4
    addresses = ["kube-dns.kube-system.* A 10.96.0.10", "kube-dns.kube-system.* AAAA fd00:10:96::a"]
    assert records(resolve(answers, "cluster.local", "NS").additional) == addresses


def test_dangling_and_circular_external_names():
    answers = some_answers()
    answer = resolve(answers, "nowhere.shop.svc.cluster.local", "A")
    assert answer.rcode() == dns.rcode.NXDOMAIN
    assert records(answer.answer) == ["nowhere.shop.* CNAME gone.shop.*"]
    assert resolve(answers, "circle.shop.svc.cluster.local", "A").rcode() == dns.rcode.SERVFAIL


@pytest.mark.parametrize(
    "name", ["www.example.org", "local", "xcluster.local", "1.0.0.10.in-addr.arpa", "10.in-addr.arpa"]
)
def test_external_names_are_forwarded_upstream(name):
    query = parse_query(dns.message.make_query(name, "A").to_wire())
    assert some_answers().answer(query) == UpstreamLookup(tuple(name.split(".")))


def test_external_name_target_is_resolved_upstream():
    query = parse_query(dns.message.make_query("outside.shop.svc.cluster.local", "A").to_wire())
    found = some_answers().answer(query)
    assert found.name == ("www", "example", "org") and [each.data for each in found.aliases] == ["www.example.org."]
