"""Periodic repair of a node's Pod network after other programs change it.

`nft flush ruleset` removes masquerading and host ports, `sysctl --system` can disable forwarding, and Docker sets the
FORWARD policy to DROP. The check is cheap, and the network is reconfigured only if it fails.
"""

import socket
from collections.abc import Sequence
from pathlib import Path

from kubus.actors.kubelet.containerd.network import network
from kubus.actors.kubelet.containerd.network.host_ports import HostPorts
from kubus.actors.kubelet.containerd.network.podnetwork import HostPort, PodNetwork, table_name
from kubus.api.machine import nftables


class NetworkRepair:
    def __init__(self, instance: str, tables: str, conf_dir: Path, host_ports: HostPorts):
        """`tables` is the ID in the names of the node's nftables tables."""
        self._instance, self._tables, self._conf_dir = instance, tables, conf_dir
        self._host_ports = host_ports
        self._is_dropped = False  # whether the FORWARD policy was DROP at the last check

    async def make(self, wanted: PodNetwork, host_ports: Sequence[HostPort]) -> None:
        """Configure the network unconditionally. Raises NetworkSetupError."""
        await network.ensure(self._instance, wanted, host_ports, self._conf_dir, tables=self._tables)
        self._is_dropped = nftables.has_drop_policy(*network.FORWARD)

    async def mend(self, wanted: PodNetwork) -> bool:
        """Reconfigure the network if part of it is missing, and return whether it was. Raises NetworkSetupError."""
        if self._is_intact(wanted):
            return False
        async with self._host_ports.held() as open_ports:
            await self.make(wanted, open_ports)
        return True

    def _is_intact(self, wanted: PodNetwork) -> bool:
        was_dropped, self._is_dropped = self._is_dropped, nftables.has_drop_policy(*network.FORWARD)
        families = (socket.AF_INET, socket.AF_INET6) if wanted.has_ipv6 else (socket.AF_INET,)
        return (
            all(nftables.has_rules(table_name(self._tables), "postrouting", family) for family in families)
            and (was_dropped or not self._is_dropped)
            and network.forwards(wanted)
            and wanted.bridge in (name for _, name in socket.if_nameindex())
        )
