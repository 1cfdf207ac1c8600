"""Corefiles with the responses that they cause. `tests/judges/apps/long_coredns.py` checks the table against CoreDNS.

FIRST and SECOND are upstream servers, which resolve every name to 198.51.100.1 and 198.51.100.2.
"""

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

KUBERNETES = "kubernetes cluster.local in-addr.arpa ip6.arpa"
WEB = "web.shop.svc.cluster.local."


def root(*lines: str, forward: str = "forward . FIRST") -> str:
    return "\n".join([".:53 {", *lines, KUBERNETES, forward, "}", ""])


HOSTS = """hosts {
    192.0.2.1 one.test Alias.Test.  # a comment
    192.0.2.2 one.test
    2001:db8::1 one.test six.test
    192.0.2.9 db.shop.svc.cluster.local
    fallthrough
}"""

# By name: the Corefile, and for each query the response code or the answers.
CASES: dict[str, tuple[str, dict[str, str]]] = {
    "hosts": (root(HOSTS), {
        "one.test A": "one.test. A 192.0.2.1, one.test. A 192.0.2.2",
        "ALIAS.test A": "alias.test. A 192.0.2.1",
        "one.test AAAA": "one.test. AAAA 2001:db8::1",
        "six.test A": "NOERROR",
        "one.test TXT": "NOERROR",
        "sub.one.test A": "sub.one.test. A 198.51.100.1",
        "2.2.0.192.in-addr.arpa PTR": "2.2.0.192.in-addr.arpa. PTR one.test.",
        "db.shop.svc.cluster.local A": "db.shop.svc.cluster.local. A 192.0.2.9",
        f"{WEB} A": f"{WEB} A 10.96.0.20",
    }),
    "hosts without fallthrough": (root("hosts {\n192.0.2.1 one.test\n}"), {
        "one.test A": "one.test. A 192.0.2.1",
        "two.test A": "SERVFAIL",
        f"{WEB} A": "SERVFAIL",
    }),
    "hosts with zones": (root("hosts none a.test b.test {", "192.0.2.1 x.a.test x.c.test", "no_reverse",
                              "fallthrough b.test", "}"), {
        "x.a.test A": "x.a.test. A 192.0.2.1",
        "y.a.test A": "SERVFAIL",
        "y.b.test A": "y.b.test. A 198.51.100.1",
        "x.c.test A": "x.c.test. A 198.51.100.1",
        "1.2.0.192.in-addr.arpa PTR": "NXDOMAIN",
    }),
    "exact rewrites": (root(HOSTS, f"rewrite name shop.test {WEB}", "rewrite name exact b.test one.test",
                            "rewrite name c.test b.test", "rewrite name gone.test gone.shop.svc.cluster.local"), {
        "shop.test A": "shop.test. A 10.96.0.20",
        "shop.test AAAA": "NOERROR",
        "x.shop.test A": "x.shop.test. A 198.51.100.1",
        "b.test AAAA": "b.test. AAAA 2001:db8::1",
        "c.test A": "c.test. A 198.51.100.1",
        "gone.test A": "NXDOMAIN",
    }),
    "regular expressions": (root(
        r"rewrite name regex (.*)\.auto\.test {1}.shop.svc.cluster.local answer auto",
        r"rewrite name regex ^(ui|api)\.plain\.test\.$ " + WEB,
        r"rewrite stop {", r'name regex "(.*)\.block\.test" {1}.shop.svc.cluster.local',
        r"answer name (.*)\.shop\.svc\.cluster\.local {1}.block.test",
        r"answer value (.*)\.shop\.svc\.cluster\.local {1}.block.test", "}",
    ), {
        "web.auto.test A": "web.auto.test. A 10.96.0.20",
        "web.auto.test.example A": "web.auto.test.example. A 10.96.0.20",
        "ui.plain.test A": f"{WEB} A 10.96.0.20",
        "web.block.test A": "web.block.test. A 10.96.0.20",
        "_http._tcp.web.block.test SRV": "_http._tcp.web.block.test. SRV 0 100 80 web.block.test.",
        "_http._tcp.web.auto.test SRV": f"_http._tcp.web.auto.test. SRV 0 100 80 {WEB}",
    }),
    "partial rewrites": (root(
        "rewrite name suffix .auto.test .shop.svc.cluster.local answer auto",
        "rewrite name suffix .plain.test .shop.svc.cluster.local",
        "rewrite name substring middle.test shop.svc.cluster.local answer auto",
        "rewrite name prefix old web.shop answer auto",
    ), {
        "web.auto.test A": "web.auto.test. A 10.96.0.20",
        "_http._tcp.web.auto.test SRV": "_http._tcp.web.auto.test. SRV 0 100 80 web.auto.test.",
        "web.plain.test A": f"{WEB} A 10.96.0.20",
        "web.middle.test A": "web.middle.test. A 10.96.0.20",
        "old.svc.cluster.local A": "old.svc.cluster.local. A 10.96.0.20",
        "older.test A": "older.test. A 198.51.100.1",
    }),
    "chained rewrites": (root(
        "rewrite continue name a.test b.test", f"rewrite continue name b.test {WEB}",
        "rewrite continue name x.test y.test", "rewrite continue name y.test x.test",
        r"rewrite name regex (.*)\.long\.test {1}{1}.test",
    ), {
        "a.test A": "a.test. A 10.96.0.20",
        "x.test A": "x.test. A 198.51.100.1",
        f"{'a' * 40}.long.test A": "SERVFAIL",
    }),
    "stub domains": (root("rewrite name moved.test a.corp.test") + """
        corp.test:53,
        dns://other.test:53 {
            forward . SECOND
        }
        inner.corp.test:53 {
            rewrite name regex .*\\.inner\\.corp\\.test inner.corp.test answer auto
            hosts {
                192.0.2.5 inner.corp.test
            }
        }
        shop.svc.cluster.local:53 {
            forward . SECOND
        }""", {
        "a.corp.test A": "a.corp.test. A 198.51.100.2",
        "moved.test A": "moved.test. A 198.51.100.1",
        "other.test A": "other.test. A 198.51.100.2",
        "xcorp.test A": "xcorp.test. A 198.51.100.1",
        "any.inner.corp.test A": "any.inner.corp.test. A 192.0.2.5",
        f"{WEB} A": f"{WEB} A 198.51.100.2",
    }),
    "partial forward": (root(forward="forward corp.test SECOND {\nexcept www.corp.test\n}"), {
        "a.corp.test A": "a.corp.test. A 198.51.100.2",
        "www.corp.test A": "SERVFAIL",
        "a.example A": "SERVFAIL",
    }),
}  # fmt: skip

# CoreDNS does not start with any of these.
INVALID = [
    ".:53 {\nforward . 127.0.0.1",
    ".:53 { forward . 127.0.0.1 }",
    root("forwrd . 127.0.0.1"),
    root(forward="forward ."),
    root(forward="forward . 127.0.0.1 {\nunknown\n}"),
    root("hosts {\nfallthrough\n192.0.2.1 one.test\n}"),
    root("hosts {\nttl 0\n}"),
    root(HOSTS, HOSTS),
    root("rewrite name a.test"),
    root("rewrite name regex (a b.test"),
    root("rewrite name regex (?=a) b.test"),
    root("rewrite name regex (a) {1}.{2}.test"),
    root("rewrite name rewrite a.test b.test"),
    root("rewrite name regex (a) b.test answer auto answer name b a"),
    root("rewrite name regex (a) b.test answer"),
    root() + root(),
]


def upstream_response(number: int, query: dns.message.Message) -> dns.message.Message:
    response, question = dns.message.make_response(query), query.question[0]
    if question.rdtype == dns.rdatatype.A:
        response.answer.append(dns.rrset.from_text(question.name, 60, "IN", "A", f"198.51.100.{number}"))
    else:
        response.set_rcode(dns.rcode.NXDOMAIN)
    return response


def describe(query: dns.message.Message, response: dns.message.Message) -> str:
    assert query.is_response(response)
    records = [f"{each.name} {dns.rdatatype.to_text(each.rdtype)} {data}" for each in response.answer for data in each]
    lines = sorted(f"{line.partition(' ')[0].lower()} {line.partition(' ')[2]}" for line in records)
    return ", ".join(lines) if lines and not response.rcode() else dns.rcode.to_text(response.rcode())
