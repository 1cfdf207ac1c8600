"""Builders and queries for the workloads of the control-plane conformance tests."""

from tests.judges.conformance.access import Object
from tests.judges.conformance.pods import Space, container, pod

DEPLOYMENTS, REPLICA_SETS, CONTROLLERS = "apps/v1/deployments", "apps/v1/replicasets", "replicationcontrollers"


def template(label: str) -> Object:
    spec = pod(container(None))["spec"] | {"restartPolicy": "Always"}
    return {"metadata": {"labels": {"of": label}}, "spec": spec}


def deployment(name: str, replicas: int = 2) -> Object:
    spec = {"replicas": replicas, "selector": {"matchLabels": {"of": name}}, "template": template(name)}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": {"of": name}},
        "spec": spec,
    }


def controller(name: str, replicas: int) -> Object:
    spec = {"replicas": replicas, "selector": {"of": name}, "template": template(name)}
    return {"apiVersion": "v1", "kind": "ReplicationController", "metadata": {"name": name}, "spec": spec}


def delete(space: Space, resource: str, name: str, policy: str) -> None:
    space.api.json("DELETE", space.path(resource, name), {"propagationPolicy": policy})


def living(space: Space, name: str) -> list[Object]:
    return [item for item in space.list("pods", f"of={name}") if "deletionTimestamp" not in item["metadata"]]


def has_pods(space: Space, name: str, count: int) -> list[Object]:
    """Settle the cluster, assert the number of Pods that are not terminating, and return them."""
    space.settle()
    pods = living(space, name)
    assert len(pods) == count, f"{name} has {len(pods)} Pods instead of {count}"
    return pods


def owners(obj: Object) -> list[str]:
    return [owner["name"] for owner in obj["metadata"].get("ownerReferences", [])]


def reference(owner: Object, **fields: bool) -> Object:
    about = {"apiVersion": owner.get("apiVersion", "v1"), "kind": owner["kind"]}
    return {**about, "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"], **fields}
