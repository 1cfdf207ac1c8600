"""Stale state: the operator deletes a volume because its cache shows a terminating Database.

If it sees that state again after a restart, it deletes the volume of a new Database with the same name. Modeled on
Sieve's cassandra-operator issue 402.
"""

from manifests import FINALIZER, VOLUME, child, finalizers_patch, is_terminating, name_of
from small_client import DATABASES, VOLUMES, create_if_missing, delete, get, request, run, set_status


def buggy(database):
    path = f"{DATABASES}/{name_of(database)}"
    if is_terminating(database):
        delete(VOLUMES, "data")
        request("PATCH", path, finalizers_patch(database, []))
    elif not database["metadata"].get("finalizers"):
        request("PATCH", path, finalizers_patch(database, [FINALIZER]))
    elif "status" not in database:  # an empty volume must never replace a lost one
        create_if_missing(VOLUMES, child(database, "PersistentVolumeClaim", "data", spec=VOLUME))
        set_status(database, provisioned=True)


def fixed(database):
    if current := get(DATABASES, name_of(database)):
        buggy(current)


run(buggy, fixed)
