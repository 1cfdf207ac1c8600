"""The rules of a Corefile, and their effect on a name. All names are in lower case and end with a dot.

As in CoreDNS, the server block with the longest matching zone handles a query, and its plugins run in a fixed order:
rewrite, hosts, kubernetes, forward. Each rule runs at most once for a query, so rewrites cannot loop.
"""

import re
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from kubus.api.addresses import Address

ROOT = "."
MAX_NAME_CHARS = 254  # with the final dot, which makes 255 bytes in a message
DEFAULT_HOSTS_TTL_S = 30  # what the `cache 30` of kubeadm's Corefile leaves of CoreDNS' default

GROUP_REFERENCE = re.compile(r"\{(\d{1,3})\}")
_NAME = re.compile(r"(?:[a-z0-9_*-]{1,63}\.)+")


def is_valid_name(name: str) -> bool:
    return name == ROOT or (len(name) <= MAX_NAME_CHARS and _NAME.fullmatch(name) is not None)


def enclosing_zones(name: str) -> Iterator[str]:
    """Yield the name and its parents, from the longest to the root."""
    while name not in ("", ROOT):
        yield name
        name = name.partition(".")[2]
    yield ROOT


def is_in_zones(name: str, zones: Container[str]) -> bool:
    return any(zone in zones for zone in enclosing_zones(name))


class Substitution(NamedTuple):
    """A change of a name. `match` is one of the match types of `rewrite name`, or `zone` for a name and those below."""

    match: str
    old: str
    new: str
    pattern: Any = None  # `old` as compiled by RE2, if `match` is `regex`

    def apply(self, name: str) -> str | None:
        """Return the changed name, which may be invalid, or None if the name does not match."""
        old, new = self.old, self.new
        match self.match:
            case "exact" if name == old:
                return new
            case "prefix" if name.startswith(old):
                return new + name.removeprefix(old)
            case "suffix" if name.endswith(old):
                return name.removesuffix(old) + new
            case "zone" if name == old or name.endswith(f".{old}"):
                return name.removesuffix(old) + new
            case "substring" if old in name:
                return name.replace(old, new)
            case "regex" if found := self.pattern.search(name):
                return GROUP_REFERENCE.sub(lambda reference: found.group(int(reference[1])) or "", new)
        return None


class AnswerRule(NamedTuple):
    """A change of the records in a response: of their owner names, or of the names in their data."""

    changes_owner: bool
    substitution: Substitution


class Rewrite(NamedTuple):
    question: Substitution
    stops: bool  # no later rule applies after a match
    is_reverted: bool  # `answer auto`: the response gets the name that the client asked for
    answer_rules: tuple[AnswerRule, ...]


class RewrittenName(NamedTuple):
    name: str
    answer_rules: Sequence[AnswerRule]

    def rename(self, name: str, is_owner: bool) -> str:
        """Return a name of the response as the client gets it. A rule that would make it invalid is skipped."""
        for rule in reversed(self.answer_rules):
            changed = rule.substitution.apply(name) if rule.changes_owner == is_owner else None
            if changed is not None and is_valid_name(changed):
                name = changed
        return name


@dataclass(slots=True)
class Hosts:
    zones: frozenset[str]
    fallthrough: frozenset[str] = frozenset()  # the zones whose unknown names go to the next plugin
    ttl_s: int = DEFAULT_HOSTS_TTL_S
    addresses: dict[str, list[str]] = field(default_factory=dict)  # by name
    names: dict[str, list[str]] = field(default_factory=dict)  # by address


class Forward(NamedTuple):
    zone: str
    exceptions: frozenset[str]
    servers: tuple[Address | None, ...]  # None stands for the servers that apply without a Corefile


@dataclass(slots=True)
class ServerBlock:
    rewrites: list[Rewrite] = field(default_factory=list)
    hosts: Hosts | None = None
    serves_cluster: bool = False
    forwards: list[Forward] = field(default_factory=list)

    def rewrite(self, name: str) -> RewrittenName | None:
        """Return the name to resolve instead, which may be invalid, or None if no rule matches."""
        answer_rules: list[AnswerRule] = []
        has_matched = False
        for rule in self.rewrites:
            if (changed := rule.question.apply(name)) is None:
                continue
            if rule.is_reverted:
                is_suffix = rule.question.match == "suffix"
                revert = ("suffix", rule.question.new, rule.question.old) if is_suffix else ("zone", changed, name)
                answer_rules += [AnswerRule(is_owner, Substitution(*revert)) for is_owner in (True, False)]
            answer_rules += rule.answer_rules
            name, has_matched = changed, True
            if rule.stops or not is_valid_name(name):
                break
        return RewrittenName(name, answer_rules) if has_matched else None

    def upstream_servers(self, name: str) -> tuple[Address | None, ...]:
        """Return the servers of the first `forward` that matches. Without any, the query fails."""
        zones = set(enclosing_zones(name))
        matching = (each for each in self.forwards if each.zone in zones and each.exceptions.isdisjoint(zones))
        return next((each.servers for each in matching), ())


class Problem(NamedTuple):
    line: int
    text: str


@dataclass(slots=True)
class Corefile:
    blocks: dict[str, ServerBlock] = field(default_factory=dict)  # by zone
    problems: list[Problem] = field(default_factory=list)  # directives that are invalid or not supported
    # Directives without effect that only tune or observe CoreDNS, and change no answer.
    tuning: list[str] = field(default_factory=list)

    def block_for(self, name: str) -> ServerBlock | None:
        """Return the server block of a name, or None if the name is resolved as without a Corefile."""
        return next((self.blocks[zone] for zone in enclosing_zones(name) if zone in self.blocks), None)
