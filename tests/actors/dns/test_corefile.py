"""The DNS server applies the ConfigMap kube-system/coredns, and no Corefile can make it fail or hang."""

import asyncio
from collections import Counter

import dns.message
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.dns.corefile_routes import CorefileRouter
from kubus.actors.dns.forwarder import Forwarder, UpstreamServers
from kubus.actors.dns.query_handler import QueryHandler
from kubus.actors.dns.upstream_response import Reply, parse_reply
from kubus.api.addresses import Address
from kubus.api.corefile import directives
from kubus.api.corefile.directives import read_corefile
from kubus.api.corefile.syntax import CorefileError
from kubus.api.corefile.warnings import corefile_warnings
from tests.actors.dns.corefile_cases import CASES, HOSTS, INVALID, WEB, describe, root, upstream_response
from tests.actors.dns.objects import DOMAIN, OWN, some_answers

# The node's resolv.conf names the third upstream server, and the cluster's config the fourth.
DEFAULTS = UpstreamServers((Address("10.0.0.3", 53),), {("configured", "test"): (Address("10.0.0.4", 53),)})


def data_of(corefile: str, **files: str) -> dict[str, str]:
    return {"Corefile": corefile.replace("FIRST", "10.0.0.1").replace("SECOND", "dns://10.0.0.2:5353"), **files}


def warnings_of(corefile: str, before: str | None = None) -> list[str]:
    return corefile_warnings(data_of(corefile), {} if before is None else data_of(before), DOMAIN, OWN)


class Server:
    def __init__(self, corefile: str | None, **files: str) -> None:
        self.answers = some_answers()
        self.handler = QueryHandler(self.answers, Forwarder(lambda: DEFAULTS, self._query_upstream))
        self.handler.has_cluster_synced = True
        self.load(corefile, **files)

    def load(self, corefile: str | None, **files: str) -> None:
        rules = None if corefile is None else read_corefile(data_of(corefile, **files), DOMAIN, OWN)
        self.handler.set_router(rules and CorefileRouter(rules))

    async def _query_upstream(self, server: Address, question: bytes, *_: object) -> Reply:
        query = dns.message.from_wire(b"\0\0\1\0\0\1" + bytes(6) + question)
        return parse_reply(upstream_response(int(server.host[-1]), query).to_wire(), question)

    def resolve(self, question: str) -> str:
        """Answer a query as the UDP server does."""
        query = dns.message.make_query(*question.split())
        message = query.to_wire()
        response = (
            self.answers.get_cached_response(message[2:])
            or self.handler.try_answer_synchronously(message)
            or asyncio.run(self.handler.answer(message))
        )
        return describe(query, dns.message.from_wire(message[:2] + response))


@pytest.mark.parametrize("case", CASES)
def test_responses_are_those_of_coredns(case: str):
    corefile, expected = CASES[case]
    server = Server(corefile)
    for _ in ("uncached", "cached"):
        assert {question: server.resolve(question) for question in expected} == expected
    assert len(warnings_of(corefile)) == (2 if case == "hosts with zones" else 0)


@pytest.mark.parametrize("corefile", INVALID)
def test_a_corefile_that_coredns_rejects_gets_a_warning(corefile: str):
    assert warnings_of(corefile)


def test_a_change_replaces_cached_responses():
    server = Server(None)
    for corefile, address in (
        (None, "10.96.0.20"),
        (root(f"hosts {{\n192.0.2.1 {WEB}\n}}"), "192.0.2.1"),
        (None, "10.96.0.20"),
    ):
        server.load(corefile)
        assert server.resolve(f"{WEB} A").endswith(address)


def test_resolv_conf_and_stub_domains_are_those_of_the_config():
    server = Server(root(forward="forward corp.test SECOND\nforward . /etc/resolv.conf"))
    assert [server.resolve(f"{name} A")[-1] for name in ("a.corp.test", "a.test")] == ["2", "3"]
    server.load(root())
    assert server.resolve("a.configured.test A").endswith(".4")


def test_hosts_reads_a_key_of_the_config_map():
    server = Server(root("hosts /etc/coredns/names {\nfallthrough\n}"), names="# ours\n192.0.2.1 a.test # note\n")
    assert server.resolve("a.test A") == "a.test. A 192.0.2.1"


def test_the_target_of_an_external_name_follows_the_rules_and_cannot_loop():
    outside = "outside.shop.svc.cluster.local"
    server = Server(root("hosts {\n192.0.2.1 www.example.org\nfallthrough\n}"))
    assert server.resolve(f"{outside} A") == f"{outside}. CNAME www.example.org., www.example.org. A 192.0.2.1"
    server.load(root(f"rewrite name www.example.org {outside}"))
    assert server.resolve(f"{outside} A") == "SERVFAIL"


@pytest.mark.parametrize("upstream", ["tls://10.0.0.1", OWN[0], "10.0.0.1:0", "fe80::1%a..b", "dns.example"])
def test_names_of_an_unusable_forward_do_not_go_to_other_servers(upstream: str):
    corefile = root(forward=f"forward corp.test {upstream}\nforward . FIRST")
    assert Server(corefile).resolve("a.corp.test A") == "SERVFAIL"
    (warning,) = warnings_of(corefile)
    assert warning.startswith(f'Corefile:3: "forward corp.test {upstream}" has no effect: ')


@pytest.mark.parametrize("corefile", ["corp.test {\nforward . SECOND\n}", ". {\nforward . /etc/resolv.conf\n}"])
def test_an_incomplete_corefile_keeps_the_defaults_with_a_warning(corefile: str):
    server = Server(corefile)
    assert (server.resolve(f"{WEB} A"), server.resolve("a.test A")) == (f"{WEB} A 10.96.0.20", "a.test. A 198.51.100.3")
    (warning,) = warnings_of(corefile)
    assert "still resolve" in warning


@pytest.mark.parametrize(
    ("line", "subject"),
    [
        ("log", "log"),
        ('template IN A test {\nanswer "{{ .Name }} 60 IN A 192.0.2.1"\n}', "template IN A test"),
        ("import custom/*.override", "import custom/*.override"),
        ("rewrite type AAAA A", "rewrite type AAAA A"),
        ("kubernetes other.local", "kubernetes other.local"),
        ("kubernetes { pods verified }", "pods verified"),
        ("forward a.test FIRST { force_tcp }", "force_tcp"),
        ("hosts /etc/names { fallthrough }", "the file /etc/names"),
        ("hosts { 192.0.2.256 a.test }", "192.0.2.256 a.test"),
        ("hosts { 192.0.2.1 *.a.test }", "192.0.2.1 *.a.test"),
    ],
)
def test_a_directive_without_effect_is_named(line: str, subject: str):
    (warning,) = warnings_of(root(line))
    assert warning.startswith(f'Corefile:2: "{subject}" has no effect: ')


def test_a_surplus_brace_leaves_the_other_rules_in_effect():
    corefile = root(HOSTS) + "}"
    assert Server(corefile).resolve("alias.test A") == "alias.test. A 192.0.2.1"
    assert warnings_of(corefile) == ['Corefile:12: "}" has no effect: "}" is not a domain name']


def test_tuning_is_reported_when_it_changes():
    usual = root("errors", "cache 30", "loop", "reload")
    assert warnings_of(usual) == [
        'Corefile: adding "errors", "cache 30", "loop" has no effect on the built-in DNS server'
    ]
    assert warnings_of(usual.replace("errors", f"errors\n{HOSTS}"), usual) == []
    added, removed = warnings_of(usual.replace("cache 30", "cache 5"), usual)
    assert ('adding "cache 5"' in added, 'removing "cache 30"' in removed) == (True, True)


def test_limits_bound_the_rules_of_a_query():
    def rules_of(*lines: str) -> int:
        return len(read_corefile(data_of(root(*lines)), DOMAIN, OWN).blocks["."].rewrites)

    assert rules_of(*["rewrite name a b"] * 600) == directives.MAX_RULES
    assert rules_of(*[r"rewrite name regex [a-z]{900} b"] * 9) == directives.MAX_PATTERN_INSTRUCTIONS // 900
    assert rules_of(r"rewrite name regex \pL{50} b", "rewrite name regex a b") == 0
    assert len(warnings_of(root(*["log " + "x" * 1000] * 100))) == 16
    assert "more than 262144 characters" in warnings_of("#" * 300_000)[0]
    assert "has no closing" in warnings_of("a {\n" * 20_000)[0]
    reads_twice = data_of(root("hosts /etc/coredns/a") + "b {\nhosts /etc/coredns/a\n}", a="#" * 200_000)
    assert "more than 262144" in read_corefile(reads_twice, DOMAIN, OWN).problems[0].text


def test_a_pattern_that_would_backtrack_is_matched():
    server = Server(root(r"rewrite name regex ^(a+)+b\.$ b.test"))
    assert server.resolve(f"{'a' * 60}.test A").endswith("198.51.100.1")


def test_a_pattern_can_match_any_byte_of_a_name():
    assert Server(root(r"rewrite name regex ^(\C) {1}.test")).resolve("\\200.test A") == "SERVFAIL"


QUESTIONS = ("a.test A", "a\\.\\200.test A", f"{WEB} SRV", ". NS")
WORDS = [
    "rewrite name", "rewrite continue name", "regex", "suffix", "prefix", "substring", "answer", "auto", "name",
    "value", "hosts {\n", "forward", "fallthrough", "ttl", "except", "{", "}", "\n", ".", '""', '"', "a.test", "a",
    "(.*)", "(x)?", "{1}", "{0}{0}", "*", "\\", "\\C", "é", "²", "192.0.2.1", "::ffff:1.2.3.4", "[::1]:x", WEB,
]  # fmt: skip


# Random words alone are almost never valid, so other lines have the shape of a directive.
WORD = st.sampled_from(WORDS)
NAME = st.sampled_from(["a.test", "a", "test", ".", "(.*)", "(x)?", "{1}", "{0}{0}", "*", "é", WEB])
LINE = st.one_of(
    st.lists(WORD, max_size=8).map(" ".join),
    st.builds("rewrite name {} {} {}".format, st.sampled_from(["exact", "regex", "suffix", "prefix"]), NAME, NAME),
    st.builds("hosts {{\n192.0.2.1 {}\nfallthrough\n}}".format, NAME),
)


def test_any_corefile_is_rejected_or_answers_queries():
    outcomes = Counter[str]()

    @given(st.lists(LINE, min_size=1, max_size=3))
    def check(lines: list[str]):
        try:
            server = Server(root(*lines))
        except CorefileError:
            outcomes["rejected"] += 1
            return
        answers = [server.resolve(question) for question in QUESTIONS]
        assert all(answers)
        outcomes["same answers" if answers == usual else "other answers"] += 1

    usual = list(map(Server(root()).resolve, QUESTIONS))
    check()
    assert min(outcomes["rejected"], outcomes["other answers"]) >= 5, outcomes
