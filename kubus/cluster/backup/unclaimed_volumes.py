"""Finds and protects the volumes whose claims a snapshot lacks.

A directory without a PersistentVolume is safe, because controllers act only on objects. But a snapshot can have a
PersistentVolume whose deletion was pending, and which the user has saved since then by changing its reclaim policy.
"""

from collections.abc import Iterator

import msgspec

from kubus.actors.state.snapshots.archive import Archive
from kubus.api.meta import Object, is_terminating
from kubus.api.objects.local_volumes import source_path
from kubus.cluster.backup.inventory import PV_PREFIX

CLAIM_PREFIX = b"/registry/persistentvolumeclaims/"


def retain(snapshot: Archive) -> None:
    """Change the objects that were read from a snapshot. Every member of the datastore gets the same result."""
    store = snapshot.restored_state.machine.store
    for key, volume in list(_unclaimed(snapshot)):
        if source_path(volume) and volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete":
            volume["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
            store.put(key, msgspec.json.encode(volume), 0)
    store.commit()


def claimed_names(snapshot: Archive) -> set[str]:
    """Return the volumes that have a claim. Without API objects, these are all that the machine had."""
    if not snapshot.manifest.inventory.has_state:
        return set(snapshot.manifest.inventory.volumes)
    keys = _objects(snapshot, PV_PREFIX).keys() - {key for key, _ in _unclaimed(snapshot)}
    names = {key.removeprefix(PV_PREFIX).decode(errors="replace") for key in keys}
    claims = filter(None, _objects(snapshot, CLAIM_PREFIX).values())
    return names | {f"pvc-{claim['metadata'].get('uid')}" for claim in claims if not is_terminating(claim)}


def _unclaimed(snapshot: Archive) -> Iterator[tuple[bytes, Object]]:
    """Yield the PersistentVolumes whose claim is gone or is being deleted."""
    claims = _objects(snapshot, CLAIM_PREFIX)
    for key, volume in sorted(_objects(snapshot, PV_PREFIX).items()):
        reference = (volume.get("spec") or {}).get("claimRef") or {}
        if reference.get("uid"):
            claim = claims.get(CLAIM_PREFIX + f"{reference.get('namespace')}/{reference.get('name')}".encode())
            if claim is None or (claim and (is_terminating(claim) or claim["metadata"].get("uid") != reference["uid"])):
                yield key, volume


def _objects(snapshot: Archive, prefix: bytes) -> dict[bytes, Object]:
    """Return the objects by key. An encrypted one is empty."""
    entries = snapshot.restored_state.machine.store.current_key_values()
    return {
        kv.key: msgspec.json.decode(kv.value) if kv.value.startswith(b"{") else {}
        for kv in entries
        if kv.key.startswith(prefix)
    }
