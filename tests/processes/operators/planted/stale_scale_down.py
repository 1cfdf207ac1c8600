"""Stale state, with the official client: the operator deletes volumes according to a cached replica count.

If it sees an earlier scale-down late, it replaces a volume that is in use with an empty one. Modeled on Sieve's
cassandra-operator issue 407.
"""

from manifests import VOLUME, child, name_of
from official_loop import DATABASES, client, core, custom, run


def buggy(database):
    wanted = {f"data-{ordinal}" for ordinal in range(database["spec"]["replicas"])}
    volumes = core.list_namespaced_persistent_volume_claim("default").items
    if any(volume.metadata.deletion_timestamp for volume in volumes):
        raise client.ApiException(409, "a volume is being deleted")
    existing = {volume.metadata.name for volume in volumes}
    for name in sorted(wanted - existing):
        claim = child(database, "PersistentVolumeClaim", name, spec=VOLUME)
        core.create_namespaced_persistent_volume_claim("default", claim)
    for name in sorted(existing - wanted):
        core.delete_namespaced_persistent_volume_claim(name, "default")


def fixed(database):
    buggy(custom.get_namespaced_custom_object(*DATABASES, name_of(database)))


run(buggy, fixed)
