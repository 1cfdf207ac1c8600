"""Reads a rendered fragment as the kernel would, so that tests can check what happens to a packet and not how it is
written."""

import re

from kubus.actors.proxy.nftables import base
from kubus.actors.proxy.nftables.model import Chain, Element, RulesetFragment

_TARGETS = re.compile(r"(?:\d+ : |dnat ip to )(\d+\.\d+\.\d+\.\d+)(?: \. |:)(\d+)")


class Reader:
    def __init__(self, fragment: RulesetFragment) -> None:
        self._items = fragment

    def _element(self, container: str, key: str) -> str | None:
        value = self._items.get(Element(container, key))
        return None if value is None else str(value)

    def to_address(self, ip: str, port: int, protocol: str = "tcp") -> str:
        key = f"{ip} . {protocol} . {port}"
        return "service" if self.few(key) else self._verdict(base.SERVICE_IPS, base.NO_ENDPOINT_SERVICES, key)

    def few(self, key: str) -> list[str]:
        """Return the endpoints that an address has in the maps for a few."""
        found = {
            count: [self._element(base.endpoint_map_name(number, count), key) for number in range(count)]
            for count in range(1, base.MAX_ENDPOINTS_IN_MAPS + 1)
        }
        found = {count: endpoints for count, endpoints in found.items() if any(endpoints)}
        assert len(found) <= 1 and all(all(endpoints) for endpoints in found.values()), found
        return [str(each).replace(" . ", ":") for endpoints in found.values() for each in endpoints]

    def to_node_port(self, port: int, protocol: str = "tcp") -> str:
        return self._verdict(base.SERVICE_NODEPORTS, base.NO_ENDPOINT_NODEPORTS, f"{protocol} . {port}")

    def _verdict(self, services: str, refusals: str, key: str) -> str:
        """Return the chain's kind, or how it is refused: reject | drop | unknown."""
        verdict = self._element(services, key)
        if verdict is not None:
            return verdict.removeprefix("goto ").split("-")[0]
        refusal = self._element(refusals, key)
        if refusal is None:
            return "unknown"
        return "reject" if refusal == f"goto {base.REJECT_CHAIN}" else refusal

    def chain(self, kind: str) -> tuple[str, ...]:
        """Return the rules of the only chain of a kind."""
        (rules,) = self.chains(kind).values()
        return rules

    def chains(self, kind: str) -> dict[str, tuple[str, ...]]:
        return {
            item.name: value
            for item, value in self._items.items()
            if isinstance(item, Chain) and item.name.startswith(kind + "-") and isinstance(value, tuple)
        }

    def targets(self, kind: str) -> list[str]:
        """Return the endpoints that a kind of chain spreads over; those of a cluster IP may be in maps for a few."""
        if kind == "service" and not self.chains(kind):
            (key,) = {item.key for item in self._items if item[0].startswith("choice-")}
            return self.few(key)
        if maps := re.findall(r"map @(\S+)", " ".join(self.chain(kind))):
            return [value.replace(" . ", ":") for name in sorted(maps) for value in self.values(name)]
        return [f"{ip}:{port}" for rule in self.chain(kind) for ip, port in _TARGETS.findall(rule)]

    def elements(self, container: str) -> set[str]:
        return {i.key for i in self._items if isinstance(i, Element) and i.container == container}

    def values(self, container: str) -> list[str]:
        return [str(value) for i, value in self._items.items() if isinstance(i, Element) and i.container == container]
