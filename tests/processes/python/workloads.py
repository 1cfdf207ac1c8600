"""Workloads for the tests of `wait`."""

from kubus.diagnosis.rules import WORKLOAD_RESOURCES

KINDS = {kind: (version, resource) for (version, kind), resource in WORKLOAD_RESOURCES.items()}
CRASHES = {"simulated.kubus.dev/exit-code": "3", "simulated.kubus.dev/run-seconds": "0.5"}


def workload(kind, name="web", annotations=None, script="sleep 1000", **spec):
    labels = {"app": name}
    container = {"name": "c", "image": "kubus.local/toolbox:latest", "command": ["sh", "-c", script]}
    template = {"metadata": {"labels": labels, "annotations": annotations or {}}, "spec": {"containers": [container]}}
    selector = labels if kind == "ReplicationController" else {"matchLabels": labels}
    return {
        "apiVersion": KINDS[kind][0],
        "kind": kind,
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"selector": selector, "template": template} | spec,
    }


def apply(cluster, obj):
    cluster.run(cluster.api.apply(KINDS[obj["kind"]][1], obj))
