"""Tracks the Pods that use each PersistentVolumeClaim (PVC), for kube-scheduler's VolumeRestrictions check.

A ReadWriteOncePod PVC blocks other Pods on all nodes from the time a Pod is assigned until that Pod has finished. All
PVCs of placed Pods are tracked, because a PVC may reach the cache after its Pod.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.scheduler.cluster_events import POD_DELETED, VOLUMES_CHANGED
from kubus.api.objects.volume_matching import claim_keys_of_pod

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

NAME = "VolumeRestrictions"
EVENTS = frozenset({POD_DELETED, VOLUMES_CHANGED})
READ_WRITE_ONCE_POD_CONFLICT_MESSAGE = (
    "node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode"
)


class PvcUsageIndex:
    def __init__(self) -> None:
        self._users: dict[str, set[str]] = {}  # claim -> keys of placed pods
        self._claims: dict[str, list[str]] = {}  # key of a placed pod -> its claims

    def add_pod(self, key: str, pod: Pod) -> None:
        """Record the PersistentVolumeClaims of an assumed or bound Pod."""
        claims = claim_keys_of_pod(pod)
        if not claims and key not in self._claims:
            return
        self.remove_pod(key)
        if claims:
            self._claims[key] = claims
            for claim in claims:
                self._users.setdefault(claim, set()).add(key)

    def remove_pod(self, key: str) -> None:
        """Forget a Pod that has finished, was deleted or failed to bind."""
        for claim in self._claims.pop(key, ()):
            users = self._users[claim]
            users.discard(key)
            if not users:
                del self._users[claim]

    def pod_keys(self) -> Iterable[str]:
        """Return the keys of all Pods that use PVCs."""
        return self._claims.keys()

    def claims_of_pod(self, key: str) -> list[str]:
        return self._claims[key]

    def pods_using_claims(self, claims: Iterable[str]) -> frozenset[str]:
        return frozenset(user for claim in claims for user in self._users.get(claim, ()))
