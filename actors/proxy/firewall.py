"""Keeps the machine's firewall from blocking Pods, including a firewall that is loaded after the cluster has started.

A packet must pass every firewall, so an `accept` in the proxy's own table cannot override another table's `drop`. For
iptables (ufw, Docker), the proxy inserts ACCEPT rules, which `kubus down --purge` finds by their comment. Other
nftables tables belong to programs such as firewalld that reject or undo foreign changes, so they are only reported.

The checks start programs only after another program has changed the nftables ruleset, or if legacy iptables is in
use.

An nftables chain is reported if it drops by default and has no rule for the Pods' bridge or CIDR. It drops by default
if its policy is `drop`, or if its unconditional rules lead to a drop, including through jumps to other chains.
"""

import asyncio
import json
import re
from collections.abc import Callable, Iterator, Sequence
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from kubus.api.machine import nftables
from kubus.api.meta import Object
from kubus.bus.periodic import next_period
from kubus.path_checks import path_exists
from kubus.runtime.system.command import CommandError, find_program, run

CHECK_PERIOD_S = 3.0
LEGACY_CHECK_PERIOD_S = 15.0  # longer, because each check of legacy iptables starts programs
LEGACY_TABLE_LISTS = (Path("/proc/self/net/ip_tables_names"), Path("/proc/self/net/ip6_tables_names"))
IPTABLES_CHAINS = {(family, "filter", chain) for family in ("ip", "ip6") for chain in ("INPUT", "FORWARD")}
BLOCKED_TRAFFIC = {"input": "DNS and the API server", "forward": "Services, other Pods and external hosts"}
IPTABLES_COMMENT = re.compile(r'-m comment --comment ("(\\.|[^"\\])*"|\S+)')
IPTABLES_VERDICTS = {"DROP": "drop", "REJECT": "reject", "ACCEPT": "accept", "RETURN": "return"}

Rule = tuple[str, str, str]  # the chain, an option such as -d, and the option's value
Verdict = tuple[str, str]  # an nftables verdict such as drop or jump, and the target chain; empty if conditional


def missing_iptables_rules(listing: str, wanted: Sequence[Rule], comment: str) -> list[list[str]]:
    """Return the arguments of the ACCEPT rules to insert, given the output of `iptables -S`.

    A chain needs them if it can drop packets. A rule counts as missing if an unconditional drop precedes it,
    including a drop behind unconditional jumps.
    """
    lines, missing = [line.replace('"', "").split() for line in listing.splitlines()], []
    verdicts: dict[str, list[Verdict]] = {}
    for words in (IPTABLES_COMMENT.sub("", line).split() for line in listing.splitlines() if line.startswith("-A ")):
        verdicts.setdefault(words[1], []).append(_iptables_verdict(words[2:]))
    for chain, option, value in wanted:
        rules = [words[2:] for words in lines if words[:2] == ["-A", chain]]
        can_drop = ["-P", chain, "DROP"] in lines or any("DROP" in rule or "REJECT" in rule for rule in rules)
        outcome, end = _follow_unconditional_rules(chain, verdicts)
        can_drop = can_drop or outcome == "drop"
        rule = [option, value, "-m", "comment", "--comment", comment, "-j", "ACCEPT"]
        if can_drop and rule not in (rules[:end] if outcome == "drop" else rules):
            missing.append([chain, *rule])
    return missing


def _iptables_verdict(rule: list[str]) -> Verdict:
    match rule:
        case ["-j", target, *_]:
            return IPTABLES_VERDICTS.get(target, "jump"), target
        case ["-g", target]:
            return "goto", target
    return "", ""


def _nftables_verdict(rule: list[Object]) -> Verdict:
    match [item for statement in rule for item in statement.items() if item[0] not in ("counter", "log")]:
        case [("jump" | "goto" as kind, {"target": target})]:
            return kind, target
        case [(kind, _)]:
            return kind, ""
    return "", ""


def _follow_unconditional_rules(chain: str, verdicts: dict[str, list[Verdict]]) -> tuple[str, int]:
    """Return drop, accept or return for a packet that matches no conditional rule, and the deciding rule's index.

    The recursion ends because the kernel rejects loops between chains.
    """
    rules = verdicts.get(chain, [])
    for index, (kind, target) in enumerate(rules):
        outcome = _follow_unconditional_rules(target, verdicts)[0] if kind in ("jump", "goto") else kind
        if outcome in ("drop", "reject"):
            return "drop", index
        if outcome == "accept" or kind in ("return", "goto"):
            return outcome, index
    return "return", len(rules)


def blocking_chains(table: Sequence[Object], pod_cidr: str, bridge: str) -> list[Object]:
    """Return the input and forward chains that drop by default and have no rule for Pods.

    `table` is the output of `nft --json list table`. A rule for Pods matches their bridge or a network that contains
    their CIDR, and does not drop. The check does not evaluate the rule's other conditions.
    """
    rules: dict[str, list[list[Object]]] = {}
    for rule in (entry["rule"] for entry in table if "rule" in entry):
        rules.setdefault(rule["chain"], []).append(rule["expr"])
    sets = {f"@{entry['set']['name']}": entry["set"].get("elem") for entry in table if "set" in entry}
    verdicts = {name: [_nftables_verdict(rule) for rule in each] for name, each in rules.items()}
    blocking = []
    for chain in (entry["chain"] for entry in table if _is_filter_chain(entry)):
        drops = chain.get("policy") == "drop" or _follow_unconditional_rules(chain["name"], verdicts)[0] == "drop"
        allowing = (
            [sets.get(value, value) if isinstance(value, str) else value for value in _walk_json(rule)]
            for rule in _reachable_rules(chain["name"], rules)
            if not any("drop" in each or "reject" in each for each in rule)
        )
        if drops and not any(_matches_pods(value, pod_cidr, bridge) for rule in allowing for value in _walk_json(rule)):
            blocking.append(chain)
    return blocking


def _is_filter_chain(entry: Object) -> bool:
    chain = entry.get("chain") or {}
    return chain.get("type") == "filter" and chain.get("hook") in BLOCKED_TRAFFIC


def _reachable_rules(start: str, rules: dict[str, list[list[Object]]]) -> Iterator[list[Object]]:
    chains = [start]
    for chain in chains:
        for rule in rules.get(chain, ()):
            yield rule
            targets = (value["target"] for value in _walk_json(rule) if isinstance(value, dict) and "target" in value)
            chains += {target for target in targets if target not in chains}


def _walk_json(value: Any) -> Iterator[Any]:
    """Yield a JSON value and everything nested in it."""
    yield value
    for child in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        yield from _walk_json(child)


def _matches_pods(value: Any, pod_cidr: str, bridge: str) -> bool:
    if isinstance(value, str):
        return value == bridge or (value.endswith("*") and bridge.startswith(value[:-1]))
    if not isinstance(value, dict) or value.keys() != {"addr", "len"}:
        return False
    network, pods = ip_network((value["addr"], value["len"]), strict=False), ip_network(pod_cidr)
    return pods.network_address in network and pods.broadcast_address in network


class Firewall:
    def __init__(
        self, instance: str, pod_cidrs: Sequence[str], bridges: Sequence[str], rules: Callable[[], list[Rule]], log: Any
    ) -> None:
        """`rules` returns the iptables ACCEPT rules to maintain, in addition to those for the Pod `bridges`."""
        self._comment, self._pod_cidrs, self._bridges = f"kubus-{instance}", pod_cidrs, bridges
        self._rules, self._log = rules, log
        self._own_transactions = 0
        self.problems: list[str] = []

    def ignore_own_transaction(self) -> None:
        """Record that the proxy itself changed nftables, so that the change does not trigger a firewall check."""
        self._own_transactions += 1

    async def run(self) -> None:
        """Keep the machine's firewall open for Pod traffic until cancelled, and report what cannot be repaired."""
        checked: object = None
        loop, legacy_check_at_s = asyncio.get_running_loop(), 0.0
        while True:
            try:
                state = nftables.generation() - self._own_transactions, self._rules()
                if state != checked or (loop.time() >= legacy_check_at_s and _uses_legacy_iptables()):
                    self._set_problems(await self.repair())
                    checked, legacy_check_at_s = state, loop.time() + LEGACY_CHECK_PERIOD_S
            except (CommandError, OSError, json.JSONDecodeError) as error:
                checked = None
                self._set_problems([f"could not check whether the firewall blocks Pods: {error}"])
            await next_period(CHECK_PERIOD_S)

    async def repair(self) -> list[str]:
        """Repair the iptables rules, and return the problems that remain. Raises CommandError."""
        return [*await self._repair_iptables(), *await self._check_nftables()]

    def _set_problems(self, problems: list[str]) -> None:
        for problem in set(problems) - set(self.problems):
            self._log.warning("degraded", problem=problem)
        self.problems = problems

    async def _repair_iptables(self) -> list[str]:
        """Insert the missing ACCEPT rules. Return instructions for the user if iptables-legacy also blocks Pods."""
        problems = []
        for pod_cidr in self._pod_cidrs:
            program, is_ipv6 = ("ip6tables", True) if ":" in pod_cidr else ("iptables", False)
            wanted = [("FORWARD", side, bridge) for bridge in self._bridges for side in ("-i", "-o")]
            wanted += [rule for rule in self._rules() if rule[1] != "-d" or (":" in rule[2]) == is_ipv6]
            if find_program(program) is None:
                continue
            for rule in missing_iptables_rules(await run(program, "-w", "-S"), wanted, self._comment):
                await run(program, "-w", "-I", *rule)
                self._log.info("added a firewall rule", program=program, rule=" ".join(rule))
            if _uses_legacy_iptables() and find_program(legacy := f"{program}-legacy"):
                missing = missing_iptables_rules(await run(legacy, "-w", "-S"), wanted, self._comment)
                commands = "; ".join(f"{legacy} -I {' '.join(rule)}" for rule in missing)
                problems += [f"the {legacy} firewall blocks Pods; to allow them, run `{commands}`"] if missing else []
        return problems

    async def _check_nftables(self) -> list[str]:
        has_iptables = find_program("iptables") is not None
        chains = (entry["chain"] for entry in await _list_nftables("chains") if _is_filter_chain(entry))
        tables = {
            (chain["family"], chain["table"])
            for chain in chains
            if not chain["table"].startswith("kubus-")
            and not (has_iptables and (chain["family"], chain["table"], chain["name"]) in IPTABLES_CHAINS)
        }
        problems: list[str] = []
        for family, name in sorted(tables):
            table = await _list_nftables("table", family, name)
            for pod_cidr in self._pod_cidrs:
                if family in ("inet", "ip6" if ":" in pod_cidr else "ip"):
                    problems += [
                        _describe_blocking_chain(chain, bridge)
                        for bridge in self._bridges
                        for chain in blocking_chains(table, pod_cidr, bridge)
                    ]
        return list(dict.fromkeys(problems))


def _describe_blocking_chain(chain: Object, bridge: str) -> str:
    place = f"{chain['family']} {chain['table']} {chain['name']}"
    matches = [f"iifname {bridge}", *([f"oifname {bridge}"] if chain["hook"] == "forward" else [])]
    remedy = "; ".join(f"nft insert rule {place} {match} accept" for match in matches)
    if chain["table"] == "firewalld":
        # A runtime change is lost at the next reload or boot, and a permanent change takes effect only then.
        change = f"--zone=trusted --add-interface={bridge}"
        remedy = f"firewall-cmd {change}; firewall-cmd --permanent {change}"
    return (
        f"the firewall (nftables chain {place}) blocks Pods from {BLOCKED_TRAFFIC[chain['hook']]}; "
        f"to allow them, run `{remedy}`"
    )


async def _list_nftables(*words: str) -> list[Object]:
    entries: list[Object] = json.loads(await run("nft", "--json", "list", *words))["nftables"]
    return entries


def _uses_legacy_iptables() -> bool:
    """Return whether the legacy filter table is loaded. The kernel does not announce changes to it."""
    try:
        return any("filter" in path.read_text().split() for path in LEGACY_TABLE_LISTS if path_exists(path))
    except PermissionError:  # in a user namespace, the files can belong to the host's root
        return False
