"""The message bus requests that a kubelet sends to its machine's proxy."""

from typing import Any, ClassVar

from kubus.api.pod_reports import Traffic
from kubus.bus.record import Empty, Record, Request


class IsolateRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to apply NetworkPolicies to a Pod before its containers start.

    `pod` is the API object with its assigned IP in the status. The reply is immediate if no policy selects the Pod.
    """

    method: ClassVar[str] = "proxy.isolate"
    roles: ClassVar[frozenset[str]] = frozenset({"kubelet"})
    reply: ClassVar[type[Record]] = Empty

    pod: dict[str, Any]
    policy_revision: int = 0  # of a policy that the proxy must have received


class BlockedFlowsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the traffic from or to `ips` that the proxy's rules have recently dropped or rejected."""

    method: ClassVar[str] = "proxy.blocked_flows"
    roles: ClassVar[frozenset[str]] = frozenset({"kubelet"})
    reply: ClassVar[type[Record]] = Traffic

    ips: list[str]
