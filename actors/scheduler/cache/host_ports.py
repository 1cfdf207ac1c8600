"""Tracks the host ports in use on each node, indexed by port because few nodes use any."""

from collections import Counter

from kubus.api.objects.pods import HostPort, is_address_taken


class HostPorts:
    """The host ports in use on each node, with a count for each, because an old and a new Pod may share a port."""

    def __init__(self) -> None:
        self._rows: dict[tuple[str, int], dict[int, Counter[str]]] = {}

    def add(self, row: int, ports: tuple[HostPort, ...]) -> None:
        for ip, protocol, port in ports:
            self._rows.setdefault((protocol, port), {}).setdefault(row, Counter())[ip] += 1

    def remove(self, row: int, ports: tuple[HostPort, ...]) -> None:
        for ip, protocol, port in ports:
            rows = self._rows[(protocol, port)]
            addresses = rows[row]
            addresses[ip] -= 1
            if addresses[ip] == 0:
                del addresses[ip]
            if not addresses:
                del rows[row]
            if not rows:
                del self._rows[(protocol, port)]

    def conflicting_rows(self, ports: tuple[HostPort, ...]) -> set[int]:
        """Return the array indexes of the nodes on which any of these host ports is in use."""
        taken: set[int] = set()
        for ip, protocol, port in ports:
            for row, addresses in self._rows.get((protocol, port), {}).items():
                if is_address_taken(ip, addresses):
                    taken.add(row)
        return taken
