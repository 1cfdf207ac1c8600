"""Translates the directives of a Corefile into rules. An unusable directive is reported, and the others still apply.

The limits bound the work for one query, which runs on the DNS server's event loop. Reading a Corefile can take a
second, so callers use a thread.
"""

import contextlib
import ipaddress
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from kubus.api.addresses import NAME_SERVER_PORT, Address, name_server
from kubus.api.cluster_dns import COREFILE_KEY
from kubus.api.corefile import syntax
from kubus.api.corefile.rules import (
    GROUP_REFERENCE,
    MAX_NAME_CHARS,
    ROOT,
    AnswerRule,
    Corefile,
    Forward,
    Hosts,
    Problem,
    Rewrite,
    ServerBlock,
    Substitution,
    is_in_zones,
    is_valid_name,
)
from kubus.api.corefile.syntax import CorefileError, Directive
from kubus.api.patterns import PatternTooLargeError, compile_pattern

MAX_CHARS = 256 * 1024  # of the Corefile and the hosts files that it names together; about 6,000 hosts
MAX_RULES = 500  # rewrites, their answer rules and forwards; a query that tries all of them takes up to 3 ms
# RE2 instructions of all patterns. A usual pattern has 30, and the worst patterns then take 5 ms for a query.
MAX_PATTERN_INSTRUCTIONS = 5_000
MAX_SERVERS = 15  # of one `forward`, as in CoreDNS
MAX_TTL_S = 65_535  # of `hosts`, as in CoreDNS
MAX_QUOTED_CHARS = 80  # of a directive in a problem, which becomes an HTTP header

MOUNT_PATH = "/etc/coredns/"  # where the usual manifests mount the ConfigMap
RESOLV_CONF = "/etc/resolv.conf"
REVERSE_ZONES = frozenset({"in-addr.arpa.", "ip6.arpa."})
MATCH_TYPES = ("exact", "prefix", "suffix", "substring", "regex")
TUNING_PLUGINS = frozenset({"cache", "errors", "health", "loadbalance", "loop", "prometheus", "ready"})
FORWARD_TUNING = frozenset({"expire", "health_check", "max_concurrent", "max_fails", "policy", "prefer_udp"})
NOT_SUPPORTED = "the built-in DNS server does not support it"

_INTERFACE = re.compile(r"[\w-]{1,15}", re.ASCII)


def read_corefile(data: Mapping[str, str], domain: str, own_addresses: Collection[str]) -> Corefile:
    """Return the rules in the data of the ConfigMap. Raises CorefileError if none of them can be used.

    `domain` is the cluster domain, and `own_addresses` are those of the DNS server.
    """
    text = data.get(COREFILE_KEY)
    if text is None:
        raise CorefileError(f"the ConfigMap has no key {COREFILE_KEY}")
    if len(text) > MAX_CHARS:
        raise CorefileError(f"it has more than {MAX_CHARS} characters")
    reader = _Reader(data, _normalize(domain), own_addresses, MAX_CHARS - len(text))
    for directive in syntax.parse(text):
        reader.read_server_block(directive)
    reader.report_kept_defaults()
    return reader.result


class _Reader:
    """The methods raise ValueError for a directive that has no effect, and `_reporting` records the reason."""

    def __init__(self, data: Mapping[str, str], domain: str, own: Collection[str], chars_left: int) -> None:
        self._data, self._domain, self._own = data, domain, own
        self._chars_left, self._rules_left, self._instructions_left = chars_left, MAX_RULES, MAX_PATTERN_INSTRUCTIONS
        self.result = Corefile()

    @contextlib.contextmanager
    def _reporting(self, line: int, subject: object) -> Iterator[None]:
        try:
            yield
        except ValueError as error:
            text = f'"{shorten(str(subject))}" has no effect: {shorten(str(error), 3 * MAX_QUOTED_CHARS)}'
            self.result.problems.append(Problem(line, text))

    def read_server_block(self, directive: Directive) -> None:
        block, zones = ServerBlock(), set[str]()
        with self._reporting(directive.line, directive):
            if directive.words[0] == "import" or directive.words[0].startswith("("):
                raise ValueError("imports and snippets are not supported")
            for key in directive.words:
                with self._reporting(directive.line, key):
                    zone = _zone_of_key(key.removesuffix(","))
                    if self.result.blocks.setdefault(zone, block) is not block:
                        raise ValueError("the zone already has a server block")
                    zones.add(zone)
        own_zones = frozenset(zones)
        for each in directive.body if zones else ():
            with self._reporting(each.line, each):
                self._read_plugin(each, block, own_zones)

    def report_kept_defaults(self) -> None:
        """Report where the server keeps answering although CoreDNS would not, which is unlikely to be intended."""
        root, cluster = self.result.blocks.get(ROOT), self.result.block_for(self._domain)
        if root is None:
            text = 'no server block has the zone "."; other names still resolve, but CoreDNS would refuse them'
            self.result.problems.append(Problem(0, text))
        elif root is cluster and not root.serves_cluster:
            text = '"kubernetes" is missing; cluster names still resolve, but in CoreDNS they would not'
            self.result.problems.append(Problem(0, text))
        if root is not None:
            root.serves_cluster = True

    def _read_plugin(self, directive: Directive, block: ServerBlock, zones: frozenset[str]) -> None:
        name = directive.words[0]
        if name == "rewrite":
            block.rewrites.append(self._read_rewrite(directive))
        elif name == "hosts":
            if block.hosts is not None:
                raise ValueError("a server block can have only one; CoreDNS would not start")
            block.hosts = self._read_hosts(directive, zones)
        elif name == "kubernetes":
            block.serves_cluster = True
            self._read_kubernetes(directive)
        elif name == "forward":
            block.forwards.append(self._read_forward(directive))
        elif name in TUNING_PLUGINS:
            self.result.tuning += [str(directive), *(f"{name} {{ {option} }}" for option in directive.body)]
        elif name != "reload":  # every change applies immediately
            raise ValueError(NOT_SUPPORTED)

    def _count_rule(self) -> None:
        self._rules_left -= 1
        if self._rules_left < 0:
            raise ValueError(f"the Corefile has more than {MAX_RULES} rules")

    def _read_kubernetes(self, directive: Directive) -> None:
        for zone in directive.words[1:]:
            with self._reporting(directive.line, f"kubernetes {shorten(zone)}"):
                if _normalize(zone) not in (self._domain, *REVERSE_ZONES):
                    raise ValueError(f"cluster names are only in {self._domain[:-1]}; set network.domain")
        for option in directive.body:
            with self._reporting(option.line, option):
                name, *values = option.words
                is_reverse_fallthrough = name == "fallthrough" and set(map(_normalize, values)) == REVERSE_ZONES
                if name == "ttl":
                    self.result.tuning.append(f"kubernetes {{ {option} }}")
                elif option.words != ["pods", "insecure"] and not is_reverse_fallthrough:
                    raise ValueError(NOT_SUPPORTED)

    def _read_forward(self, directive: Directive) -> Forward:
        self._count_rule()
        if not 2 < len(directive.words) <= 2 + MAX_SERVERS:
            raise ValueError(f"it needs a zone and 1 to {MAX_SERVERS} servers")
        zone, exceptions, servers = _valid_name(directive.words[1]), set[str](), list[Address | None]()
        for word in directive.words[2:]:  # if none is usable, the zone's names fail instead of going to other servers
            with self._reporting(directive.line, f"forward {shorten(directive.words[1])} {shorten(word)}"):
                servers.append(None if word == RESOLV_CONF else self._parse_server(word))
        for option in directive.body:
            with self._reporting(option.line, option):
                if option.words[0] == "except":
                    exceptions.update(_valid_names(option.words[1:]))
                elif option.words[0] not in FORWARD_TUNING:
                    raise ValueError(NOT_SUPPORTED)
                elif option.words != ["policy", "sequential"]:
                    self.result.tuning.append(f"forward {{ {option} }}")
        return Forward(zone, frozenset(exceptions), tuple(servers))

    def _parse_server(self, word: str) -> Address:
        try:
            host, port = name_server(word.removeprefix("dns://"))
            address = ipaddress.ip_address(host)
        except ValueError:
            raise ValueError(f"a server must be IP, IP:PORT or {RESOLV_CONF}; TLS is not supported") from None
        if not 0 < port < 65_536:
            raise ValueError("the port is out of range")
        if "%" in host and not _INTERFACE.fullmatch(host.partition("%")[2]):
            raise ValueError("the interface name is invalid")
        if str(address) in self._own:
            raise ValueError("the DNS server would forward to itself")
        return Address(str(address), port)

    def _read_hosts(self, directive: Directive, zones: frozenset[str]) -> Hosts:
        hosts = Hosts(_valid_names(directive.words[2:]) or zones)
        if len(directive.words) > 1:
            with self._reporting(directive.line, f"the file {shorten(directive.words[1])}"):
                for line in self._read_file(directive.words[1]).splitlines():
                    if words := line.partition("#")[0].split():
                        self._add_host(hosts, directive.line, words)
        elif not directive.body:
            self.result.problems.append(Problem(directive.line, '"hosts" does not read /etc/hosts; list the entries'))
        has_reverse = True
        for option in directive.body:
            with self._reporting(option.line, option):
                name, *values = option.words
                if name == "fallthrough":
                    hosts.fallthrough = _valid_names(values or [ROOT])
                elif name == "no_reverse":
                    has_reverse = False
                elif name == "ttl":
                    hosts.ttl_s = _parse_ttl(values)
                elif name == "reload":
                    continue
                elif hosts.fallthrough:
                    raise ValueError('it must come before "fallthrough"; CoreDNS would not start')
                else:
                    self._add_host(hosts, option.line, option.words)
        if not has_reverse:
            hosts.names.clear()
        return hosts

    def _read_file(self, path: str) -> str:
        text = self._data.get(path.removeprefix(MOUNT_PATH)) if path.startswith(MOUNT_PATH) else None
        if text is None:
            raise ValueError(f"only a key of this ConfigMap can be read, as {MOUNT_PATH}KEY")
        self._chars_left -= len(text)
        if self._chars_left < 0:
            raise ValueError(f"the Corefile and its files have more than {MAX_CHARS} characters")
        return text

    def _add_host(self, hosts: Hosts, line: int, words: Sequence[str]) -> None:
        with self._reporting(line, " ".join(words)):
            if len(words) < 2:
                raise ValueError("an entry needs an IP address and a name")
            parsed = ipaddress.ip_address(words[0].partition("%")[0])
            address = str(getattr(parsed, "ipv4_mapped", None) or parsed)
            for word in words[1:]:
                with self._reporting(line, f"{address} {shorten(word)}"):
                    if "*" in (name := _valid_name(word)):
                        raise ValueError('wildcards are not supported; use "rewrite name regex"')
                    if not is_in_zones(name, hosts.zones):
                        raise ValueError('the name is outside the zones of "hosts"')
                    hosts.addresses.setdefault(name, []).append(address)
                    hosts.names.setdefault(address, []).append(name)

    def _read_rewrite(self, directive: Directive) -> Rewrite:
        self._count_rule()
        words = [*directive.words[1:], *(word for line in directive.body for word in line.words)]
        mode = words.pop(0).lower() if words and words[0].lower() in ("stop", "continue") else "stop"
        if not words or words.pop(0).lower() != "name":
            raise ValueError('only "rewrite name" is supported')
        if len(words) == 2:
            words.insert(0, "exact")
        if len(words) < 3 or (match := words[0].lower()) not in MATCH_TYPES:
            raise ValueError(f"expected a match type ({', '.join(MATCH_TYPES)}) and two names")
        question = self._read_substitution(match, words[1], words[2])
        is_auto, rules = self._read_answer_rules(words[3:])
        return Rewrite(question, mode == "stop", is_auto or match == "exact", rules)

    def _read_answer_rules(self, words: Sequence[str]) -> tuple[bool, tuple[AnswerRule, ...]]:
        """Return whether `answer auto` is among the words, and the other rules. Only the first needs `answer`."""
        if words and (words[0] != "answer" or words[-1] == "answer"):
            raise ValueError('expected "answer auto", "answer name" or "answer value" after the names')
        is_auto, rules, rest = False, [], iter(words)
        for word in rest:
            if word == "auto":
                is_auto = True
            elif word != "answer":
                old, new = next(rest, ""), next(rest, "")
                if word not in ("name", "value") or not new:
                    raise ValueError('expected "auto", or "name" or "value" with a pattern and a name')
                self._count_rule()
                rules.append(AnswerRule(word == "name", self._read_substitution("regex", old, new)))
        if is_auto and any(rule.changes_owner for rule in rules):
            raise ValueError('"answer auto" cannot be combined with "answer name"')
        return is_auto, tuple(rules)

    def _read_substitution(self, match: str, old: str, new: str) -> Substitution:
        if max(len(old), len(new)) > MAX_NAME_CHARS:
            raise ValueError(f"a name or pattern has more than {MAX_NAME_CHARS} characters")
        if match == "exact":
            return Substitution(match, _valid_name(old), _valid_name(new))
        if match != "regex":
            return Substitution(match, _normalize(old), _normalize(new))
        pattern = self._compile(old)
        if any(int(number) > pattern.groups for number in GROUP_REFERENCE.findall(new)):
            raise ValueError("the replacement uses a group that the pattern lacks")
        return Substitution(match, old, _normalize(new), pattern)

    def _compile(self, text: str) -> Any:
        """Compile a pattern. One that is too large uses up the limit, because finding that out is expensive."""
        if self._instructions_left > 0:
            with suppress(PatternTooLargeError):
                pattern = compile_pattern(text)
                self._instructions_left -= pattern.programsize
                if self._instructions_left >= 0:
                    return pattern
        self._instructions_left = 0
        raise ValueError("the regular expressions up to this one are too large")


def shorten(text: str, limit: int = MAX_QUOTED_CHARS) -> str:
    return text if len(text) <= limit else f"{text[:limit]}..."


def _normalize(name: str) -> str:
    return f"{name.lower().removesuffix('.')}."


def _valid_name(word: str) -> str:
    if not is_valid_name(name := _normalize(word)):
        raise ValueError(f'"{shorten(word)}" is not a domain name')
    return name


def _valid_names(words: Iterable[str]) -> frozenset[str]:
    return frozenset(map(_valid_name, words))


def _zone_of_key(key: str) -> str:
    zone, _, port = key.removeprefix("dns://").partition(":")
    if port not in ("", str(NAME_SERVER_PORT)):
        raise ValueError(f"only plain DNS on port {NAME_SERVER_PORT} is served")
    return _valid_name(zone)


def _parse_ttl(values: Sequence[str]) -> int:
    if len(values) != 1 or not values[0].isdecimal() or not 0 < int(values[0]) <= MAX_TTL_S:
        raise ValueError(f"expected 1 to {MAX_TTL_S} seconds")
    return int(values[0])
