"""The Lease in kube-system through which clients discover each API server (KEP-1965).

The Lease is named after the node, so a restart reuses it with a new holder. It is not deleted at shutdown. Instead,
every API server deletes the identity Leases that have expired.
"""

import base64
import hashlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, cast

from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.meta import parse_time, rfc3339_micro
from kubus.runtime import cluster_time, environment
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from kubus.api_types.coordination_v1 import Lease

CHECK_INTERVAL_S = 10.0  # Kubernetes renews this often, but each renewal is a write to every member's disk
RENEW_INTERVAL_S = 300.0  # a twelfth of the duration
LEASE_DURATION_S = 3600  # as in Kubernetes; also the interval between searches for expired Leases
IDENTITY_LABEL, COMPONENT = "apiserver.kubernetes.io/identity", "kube-apiserver"
NAMESPACE = "kube-system"
LEASES_PATH = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases"


def lease_name(hostname: str) -> str:
    """Return the name that kube-apiserver gives its Lease on a host."""
    hashed = b"".join(len(part).to_bytes(2) + part for part in (hostname.encode(), COMPONENT.encode()))
    return "apiserver-" + base64.b32encode(hashlib.sha256(hashed).digest()[:16]).decode().rstrip("=").lower()


def is_expired_identity(lease: Lease, now_s: float) -> bool:
    if lease["metadata"].get("labels", {}).get(IDENTITY_LABEL) != COMPONENT:
        return False
    spec = lease.get("spec", {})
    return not spec.get("renewTime") or parse_time(spec["renewTime"]) + spec.get("leaseDurationSeconds", 0) < now_s


class IdentityLease:
    def __init__(
        self, node: str, cache: WatchCache, clock: Clock, write: Callable[[str, str, Any], Awaitable[int]]
    ) -> None:
        self._node, self._cache, self._clock, self._write = node, cache, clock, write
        self._resource = REGISTRY.builtin("leases", "coordination.k8s.io")
        self._name = lease_name(node)
        self._holder = f"{self._name}_{new_uid()}"
        self._offset_s = 0.0  # of cluster time at the last renewal

    async def run(self) -> None:
        """Renew the Lease until cancelled. The next check retries a write that failed."""
        # After a restart of the whole cluster, the other API servers get time to renew their Leases.
        cleanup_due_s = environment.monotonic() + 2 * CHECK_INTERVAL_S
        while True:
            await self._renew_if_due()
            if environment.monotonic() >= cleanup_due_s:
                cleanup_due_s = environment.monotonic() + LEASE_DURATION_S
                await self._delete_expired()
            await cluster_time.sleep(CHECK_INTERVAL_S, cluster_time.Pace.HEARTBEAT)

    async def _renew_if_due(self) -> None:
        entry = self._cache.for_resource(self._resource).entries.get(self._resource.key(NAMESPACE, self._name))
        lease = cast("Lease", entry.decode() if entry else {"metadata": {"name": self._name}})
        labels = {IDENTITY_LABEL: COMPONENT, "kubernetes.io/hostname": self._node}
        if self._is_current(lease) and labels.items() <= lease["metadata"].get("labels", {}).items():
            return
        self._offset_s = cluster_time.of_process().offset_s
        lease["metadata"].setdefault("labels", {}).update(labels)
        lease["spec"] = {
            "holderIdentity": self._holder,
            "leaseDurationSeconds": LEASE_DURATION_S,
            "renewTime": rfc3339_micro(self._clock.wall()),
        }
        await self._write("PUT", f"{LEASES_PATH}/{self._name}", lease)  # an update creates a missing Lease

    def _is_current(self, lease: Lease) -> bool:
        spec = lease.get("spec", {})
        if (spec.get("holderIdentity"), spec.get("leaseDurationSeconds")) != (self._holder, LEASE_DURATION_S):
            return False
        if not spec.get("renewTime") or self._offset_s != cluster_time.of_process().offset_s:
            return False
        return abs(self._clock.wall() - parse_time(spec["renewTime"])) < RENEW_INTERVAL_S

    async def _delete_expired(self) -> None:
        prefix, entries = self._resource.key(NAMESPACE, ""), self._cache.for_resource(self._resource).entries
        for lease in [cast("Lease", entry.decode()) for key, entry in entries.items() if key.startswith(prefix)]:
            metadata = lease["metadata"]
            if metadata["name"] != self._name and is_expired_identity(lease, self._clock.wall()):
                options = {"preconditions": {"resourceVersion": metadata["resourceVersion"]}}
                await self._write("DELETE", f"{LEASES_PATH}/{metadata['name']}", options)
