"""Unobserved state: the operator deletes a member's volume when it sees that the member's Pod is terminating.

If it misses that short state, the volume remains. Modeled on Sieve's cassandra-operator issue 398.
"""

from manifests import CONTAINERS, VOLUME, child, is_terminating, name_of, ordinal_of
from small_client import DATABASES, PODS, VOLUMES, cache, create_if_missing, delete, get, items, run


def scale(database):
    replicas = get(DATABASES, name_of(database))["spec"]["replicas"]
    for ordinal in range(replicas):
        create_if_missing(VOLUMES, child(database, "PersistentVolumeClaim", f"member-{ordinal}", spec=VOLUME))
        create_if_missing(PODS, child(database, "Pod", f"member-{ordinal}", spec={"containers": CONTAINERS}))
    delete_surplus(PODS, database, replicas)
    return replicas


def delete_surplus(collection, database, replicas):
    for member in items(collection, database):
        if ordinal_of(member) >= replicas and not is_terminating(member):
            delete(collection, name_of(member))


def buggy(database):
    scale(database)
    for pod in cache[PODS].values():
        if is_terminating(pod):
            delete(VOLUMES, name_of(pod))


def fixed(database):
    delete_surplus(VOLUMES, database, scale(database))


run(buggy, fixed, also_watch=[PODS])
