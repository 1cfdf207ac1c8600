"""Rendering of a ruleset difference as one atomic nft transaction.

Referenced objects are declared first and deleted last. A changed element is deleted and re-added, and a changed chain
is flushed and refilled. Packets never see the intermediate state.
"""

import itertools
from collections import defaultdict
from collections.abc import Iterable

from kubus.actors.proxy.nftables.base import ServedHosts, map_and_set_declarations, static_chains
from kubus.actors.proxy.nftables.family import IPV4, IpFamily, family_of
from kubus.actors.proxy.nftables.model import (
    AddressSet,
    AffinitySet,
    Chain,
    Element,
    EndpointMap,
    ItemValue,
    RulesetDiff,
    RulesetItem,
)

SET_ITEM_TYPES = (AffinitySet, AddressSet, EndpointMap)
MAX_ELEMENTS_PER_COMMAND = 500  # keeps the lines that nft quotes in errors readable


def render_full_sync(
    table: str,
    pod_cidr: str,
    service_cidr: str,
    wanted: dict[RulesetItem, ItemValue],
    node_cidr: str = "",
    served: ServedHosts = ServedHosts.ALL,
) -> str:
    """Return the transaction that recreates the whole table. The IP family follows from the CIDRs."""
    family = family_of(pod_cidr)
    full_name = f"{family.name} {table}"
    lines = [f"add table {full_name}", f"delete table {full_name}", f"add table {full_name}"]
    for name, declaration in map_and_set_declarations(family).items():
        kind, _, body = declaration.partition(" ")
        lines.append(f"add {kind} {full_name} {name} {body}")
    for name, (hook, rules) in static_chains(pod_cidr, service_cidr, node_cidr, served).items():
        lines.append(f"add chain {full_name} {name}" + (f" {{ {hook} ; }}" if hook else ""))
        lines += _add_rule_commands(full_name, name, rules)
    return "\n".join(lines) + "\n" + render_incremental_sync(table, RulesetDiff(added=wanted), family)


def render_incremental_sync(table: str, difference: RulesetDiff, family: IpFamily = IPV4) -> str:
    """Return the nft script that applies rule changes to an existing table."""
    table = f"{family.name} {table}"
    put = difference.added | difference.changed
    removed = difference.removed
    new_sets = {item: value for item, value in difference.added.items() if isinstance(item, SET_ITEM_TYPES)}
    lines = [
        f"add {_set_keyword(item)} {table} {item.name} {{ {_set_declaration(item, value, family)} }}"
        for item, value in sorted(new_sets.items())
    ]
    chains = {item.name: value for item, value in put.items() if isinstance(item, Chain)}
    lines += [f"add chain {table} {name}" for name in sorted(chains)]
    for name, rules in sorted(chains.items()):
        lines.append(f"flush chain {table} {name}")
        lines += _add_rule_commands(table, name, rules if isinstance(rules, tuple) else ())
    gone = [item for item in [*difference.changed, *removed] if isinstance(item, Element)]
    lines += _element_commands("delete", table, ((item, "") for item in gone))
    lines += _element_commands("add", table, ((i, v) for i, v in put.items() if isinstance(i, Element)))
    old_chains = sorted(item.name for item in removed if isinstance(item, Chain))
    lines += [f"flush chain {table} {name}" for name in old_chains]
    lines += [f"delete chain {table} {name}" for name in old_chains]
    old_sets = sorted(item for item in removed if isinstance(item, SET_ITEM_TYPES))
    lines += [f"delete {_set_keyword(item)} {table} {item.name}" for item in old_sets]
    return "\n".join(lines) + "\n"


def _set_keyword(item: RulesetItem) -> str:
    return "map" if isinstance(item, EndpointMap) else "set"


def _set_declaration(item: RulesetItem, value: ItemValue, family: IpFamily) -> str:
    if not isinstance(item, AffinitySet):
        return f"type {value} ;"
    return f"type {family.address} ; flags dynamic,timeout ; timeout {value}s ;"


def _add_rule_commands(table: str, chain: str, rules: Iterable[str]) -> list[str]:
    return [f"add rule {table} {chain} {rule}" for rule in rules]


def _element_commands(verb: str, table: str, elements: Iterable[tuple[Element, ItemValue]]) -> list[str]:
    by_container: dict[str, list[str]] = defaultdict(list)
    for (container, key), value in elements:
        by_container[container].append(f"{key} : {value}" if value else key)
    lines = []
    for container, texts in sorted(by_container.items()):
        texts.sort()
        for some in itertools.batched(texts, MAX_ELEMENTS_PER_COMMAND, strict=False):
            part = ", ".join(some)
            lines.append(f"{verb} element {table} {container} {{ {part} }}")
    return lines
