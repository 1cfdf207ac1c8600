"""The message bus request with which a kubelet asks its machine's DNS server what a Pod has looked up."""

from typing import ClassVar

from kubus.api.pod_reports import Traffic
from kubus.bus.record import Record, Request


class LookupsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the names that the clients at `ips` have recently looked up."""

    method: ClassVar[str] = "dns.lookups"
    roles: ClassVar[frozenset[str]] = frozenset({"kubelet"})
    reply: ClassVar[type[Record]] = Traffic

    ips: list[str]
