"""The objects that the operators create."""

from traits import RANDOM

FINALIZER = "example.com/cleanup"
CONTAINERS = [{"name": "main", "image": "database:1"}]
VOLUME = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}


def child(database, kind, name, api_version="v1", **content):
    """Return an object that the Database owns. A name that ends with a hyphen is the prefix of a generated name."""
    owner = {"apiVersion": "example.com/v1", "kind": "Database", "name": name_of(database)}
    metadata = {
        "generateName" if name.endswith("-") else "name": name,
        "namespace": "default",
        "labels": {"database": name_of(database)},
        "ownerReferences": [owner | {"uid": database["metadata"]["uid"]}],
    }
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata | RANDOM, **content}


def finalizers_patch(database, finalizers):
    return {"metadata": {"resourceVersion": database["metadata"]["resourceVersion"], "finalizers": finalizers}}


def name_of(obj):
    return obj["metadata"]["name"]


def ordinal_of(member):
    return int(name_of(member).rpartition("-")[2])


def is_terminating(obj):
    return "deletionTimestamp" in obj["metadata"]
