"""Tracks the public keys and addresses of the nodes that join or leave a running cluster from other machines.

Each joined node has a record, which is stored as a Secret. The API server copies the keys from these records to
DATA/pki/bus, the directory of keys that the message bus trusts, and does so before it accepts clients. A removed
machine is therefore rejected from its next request on. A record cannot change the keys of a control-plane node.
"""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache.entry import DELETED, CacheEvent, Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.addresses import MASTER_ROLES, bus_endpoints
from kubus.api.config import ClusterConfig
from kubus.api.machine.joined_nodes import NAMESPACE, PREFIX, JoinedNode, node_from_secret
from kubus.bus import keys
from kubus.bus.address import with_server_name

RETRY_INTERVAL_S = 5.0  # delay after a key could not be written to disk
_NODE_RECORDS_PREFIX = f"/registry/secrets/{NAMESPACE}/{PREFIX}".encode()


class JoinedNodes:
    def __init__(
        self,
        config: ClusterConfig,
        keys_dir: Path | None,
        cache: WatchCache,
        log: Any,
        hang_up: Callable[[str], None] = lambda name: None,
    ) -> None:
        """Track the joined nodes. The callback `hang_up` closes the streams of a component whose key is revoked."""
        self._config = config
        self._keys_dir = keys_dir
        self._log = log
        self._hang_up = hang_up
        self._known: dict[str, JoinedNode] = {}
        self._due: dict[str, JoinedNode] = {}  # nodes whose keys on disk are out of date
        self._has_changed = asyncio.Event()
        secrets = REGISTRY.lookup("", "v1", "secrets")
        assert secrets is not None
        cache.observe(secrets, self._on_cache_reloaded, self._on_joined_node_secret_event)

    def kubelet_endpoint(self, node: str) -> str:
        """Return the message bus address of the kubelet on a node that joined the cluster, or "" for any other node."""
        known = self._known.get(node)
        if known is None or known.config is None or self._is_master(node):
            return ""
        name = f"kubelet@{node}"
        places = bus_endpoints(ClusterConfig(nodes={node: known.config}))
        return with_server_name(places[name]["work"], name) if name in places else ""

    def is_revoked(self, node: str, issued_s: float) -> bool:
        """Return whether a node's client certificate is revoked, because it was issued before the node was removed."""
        known = self._known.get(node)
        return known is not None and issued_s <= known.void_before

    async def run(self) -> None:
        """Keep the trusted public keys on disk in sync with the set of joined nodes, until cancelled."""
        while True:
            await self._has_changed.wait()
            if not await self.sync_keys_to_disk():
                await asyncio.sleep(RETRY_INTERVAL_S)

    async def sync_keys_to_disk(self) -> bool:
        """Apply pending key changes to disk and return whether that succeeded.

        Revoked keys are deleted first, so that revocation works on a full disk.
        """
        self._has_changed.clear()
        due = dict(self._due)
        if self._keys_dir is not None and due:
            try:
                for name in await asyncio.to_thread(_delete_revoked_bus_keys, self._keys_dir, due):
                    self._hang_up(name)
                await asyncio.to_thread(_add_trusted_bus_keys, self._keys_dir, due)
            except (OSError, keys.BadKeys) as error:
                self._log.warning("could not update node keys on disk", error=str(error))
                self._has_changed.set()
                return False
        self._due = {node: known for node, known in self._due.items() if due.get(node) is not known}
        return True

    def _is_master(self, node: str) -> bool:
        return node in self._config.nodes and not MASTER_ROLES.isdisjoint(self._config.nodes[node].roles)

    def _on_cache_reloaded(self, entries: list[Entry]) -> None:
        self._known = {}
        for entry in entries:
            self._apply_joined_node_secret(entry)

    def _on_joined_node_secret_event(self, event: CacheEvent) -> None:
        self._apply_joined_node_secret(event.entry, is_gone=event.kind == DELETED)
        node = event.entry.key.removeprefix(_NODE_RECORDS_PREFIX).decode()
        if self._keys_dir is not None and (known := self._due.get(node)) is not None and known.void_keys:
            # This cannot wait for a thread: the deletion of the Node follows at once, and a kubelet that saw it would
            # register again. It unlinks the few keys of one node, and does not sync the disk.
            with contextlib.suppress(OSError, keys.BadKeys):  # `run` repeats this, and logs the error
                for name in _delete_revoked_bus_keys(self._keys_dir, {node: known}):
                    self._hang_up(name)

    def _apply_joined_node_secret(self, entry: Entry, *, is_gone: bool = False) -> None:
        if not entry.key.startswith(_NODE_RECORDS_PREFIX):
            return
        node = entry.key.removeprefix(_NODE_RECORDS_PREFIX).decode()
        known = node_from_secret(entry.content())
        if known is None or self._is_master(node):
            return
        if is_gone:  # the record was deleted manually, so revoke its keys
            known = JoinedNode(void_keys=[*known.void_keys, *known.keys.values()], void_before=known.void_before)
        self._known[node] = self._due[node] = known
        self._has_changed.set()


def _delete_revoked_bus_keys(directory: Path, due: Mapping[str, JoinedNode]) -> list[str]:
    """Delete the revoked public keys from disk and return the names of the components that own them. Raises OSError."""
    gone = []
    for node, known in due.items():
        void = {key.encode() for key in known.void_keys}
        gone += [name for name, public in keys.node_public_keys(directory, node).items() if public in void]
    for name in gone:
        keys.revoke_keys(directory, name)
    return gone


def _add_trusted_bus_keys(directory: Path, due: Mapping[str, JoinedNode]) -> None:
    """Add the public keys of joined nodes to the keys that the message bus trusts. Raises OSError or BadKeys."""
    for known in due.values():
        keys.update_trusted_keys(directory, known.keys, ())
