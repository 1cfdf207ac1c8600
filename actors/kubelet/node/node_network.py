"""Setup and repair of a node's Pod network, once the Node has a podCIDR and the runtime is reachable.

A setup error is reported in the Node's Ready condition. An unreachable runtime is reported by `runtime_health`. Setup
is retried in both cases, because a single call can time out while the runtime stays connected.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import TYPE_CHECKING

from kubus.api.objects.nodes import pod_cidrs
from kubus.backoff import ExponentialBackoff
from kubus.bus.periodic import next_period
from kubus.node.errors import ContainerRuntimeError, RuntimeUnreachableError

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Node

REPAIR_INTERVAL_S = 2.0  # interval between checks for deleted network rules
RETRY_DELAY_RANGE_S = (0.1, 5.0)  # initial and maximum retry delay
WAITING_FOR_POD_CIDR_MESSAGE = "waiting for the node's podCIDR"


class NodeNetwork:
    def __init__(
        self,
        name: str,
        make: Callable[[Sequence[str]], Awaitable[None]],
        node: Callable[[], Node | None],
        is_reachable: Callable[[], bool],
        changed: Callable[[], None],
        log: FilteringBoundLogger,
        plugin_fault: Callable[[], Awaitable[str]] | None = None,
        cluster_cidrs: Sequence[str] = (),
    ):
        """`is_reachable` checks the container runtime. `changed` is called when the network's error or ranges change.

        If a user's CNI plugin provides the network, `plugin_fault` returns why that is not ready. `cluster_cidrs` are
        the ranges from which nodes get their podCIDRs, or empty if the kubelet does not assign the Pods' addresses.
        """
        self._plugin_fault = plugin_fault
        self._cluster_ranges = [ip_network(cidr) for cidr in cluster_cidrs]
        self._own_ranges: list[IPv4Network | IPv6Network] = []  # kept while the runtime is unreachable
        self.fault = WAITING_FOR_POD_CIDR_MESSAGE  # why the network is not ready; empty when it is
        self.failures = 0  # consecutive attempts that the runtime or the kernel has rejected
        self._name, self._ensure_network, self._node = name, make, node
        self._is_reachable, self._on_change, self._log = is_reachable, changed, log
        self._due = asyncio.Event()
        self._configured_cidrs: tuple[str, ...] = ()  # the podCIDRs that the network is set up for

    def schedule_check(self) -> None:
        """Schedule a network check after the Node or the runtime has changed."""
        self._due.set()

    def is_foreign(self, ip: str) -> bool:
        """Return whether a Pod address is routed to another node, as after a restore has changed the podCIDRs."""
        address = ip_address(ip)
        if not self._own_ranges or any(address in network for network in self._own_ranges):
            return False
        return any(address in network for network in self._cluster_ranges)

    async def run(self) -> None:
        """Set up the network whenever the podCIDRs change or the runtime reconnects, until cancelled."""
        backoff = ExponentialBackoff(*RETRY_DELAY_RANGE_S)
        while True:
            await self._due.wait()
            self._due.clear()
            cidrs = tuple(pod_cidrs(self._node() or {}))
            if not self._is_reachable():
                self._configured_cidrs = ()
                continue
            if not cidrs or cidrs == self._configured_cidrs:
                continue
            try:
                await self._ensure_network(cidrs)
                fault = await self._plugin_fault() if self._plugin_fault else ""
            except ContainerRuntimeError as error:
                if isinstance(error, RuntimeUnreachableError):
                    self._log.debug("pod network setup is waiting for the runtime", node=self._name, error=str(error))
                else:
                    self._set_network_error(str(error))
                await asyncio.sleep(backoff.step())
                self._due.set()
            else:
                self._configured_cidrs = cidrs
                backoff.reset()
                former_ranges, self._own_ranges = self._own_ranges, [ip_network(cidr) for cidr in cidrs]
                self._set_network_error(fault)
                if former_ranges and former_ranges != self._own_ranges:
                    self._on_change()

    async def run_repair_loop(self, repair: Callable[[Sequence[str]], Awaitable[bool]]) -> None:
        """Periodically restore network rules that other programs have deleted, or check the user's CNI plugin."""
        while True:
            await next_period(REPAIR_INTERVAL_S)
            if not self._configured_cidrs or not self._is_reachable():
                continue
            try:
                if self._plugin_fault:
                    self._set_network_error(await self._plugin_fault())
                elif await repair(self._configured_cidrs):
                    self._log.warning("restored deleted pod network rules", node=self._name)
            except ContainerRuntimeError as error:
                self._configured_cidrs = ()
                if not isinstance(error, RuntimeUnreachableError):
                    self._set_network_error(str(error))
                self._due.set()

    def _set_network_error(self, fault: str) -> None:
        self.failures = self.failures + 1 if fault else 0
        if fault != self.fault:
            self.fault = fault
            self._log.info("pod network status changed", node=self._name, fault=fault)
            self._on_change()
