"""The latency of the requests that operators and kubectl send, with objects as large as those of Helm charts.

The API server reuses work for equal specs, which replicas have. With `distinct`, no two objects have the same spec.
"""

import statistics
import time
from collections.abc import Iterator
from typing import NamedTuple

from tests.tools.bench.bench_api import Target
from tests.tools.bench.connection import JSON, MERGE_PATCH, Connection, Object
from tests.tools.bench.figures import sized

PODS, OTHERS = sized((2000, 150), smoke=(50, 10))
LISTS, APPS, SELECTED_APPS = 5, 50, 20
PROTOBUF = "application/vnd.kubernetes.protobuf"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
METADATA = ",".join(f"{encoding};as=PartialObjectMetadataList;v=v1;g=meta.k8s.io" for encoding in (PROTOBUF, JSON))
APPLY, STRATEGIC_PATCH = "application/apply-patch+yaml", "application/strategic-merge-patch+json"
NEW_CRD_DELAY_S = 6.0  # Kubernetes delays every create during the first 5 s of a CRD


class Operation(NamedTuple):
    name: str
    method: str
    requests: list[tuple[str, Object | None]]  # paths and bodies
    content_type: str = JSON
    accept: str = JSON
    reconnects: bool = False  # whether each request includes a TCP and a TLS handshake


def pod_spec(image: str) -> Object:
    probe = {"httpGet": {"path": "/healthz", "port": "http"}, "periodSeconds": 5}
    common = {
        "image": image,
        "env": [{"name": f"SETTING_{number}", "value": f"value-{number}"} for number in range(15)],
        "livenessProbe": probe,
        "readinessProbe": probe,
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
        "securityContext": {"runAsNonRoot": True, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "config", "mountPath": "/etc/app"}],
    }
    containers = [{"name": "app", "ports": [{"name": "http", "containerPort": 8080}]}, {"name": "sidecar"}]
    return {
        "schedulerName": "none",
        "containers": [container | common for container in containers],
        "volumes": [{"name": "config", "configMap": {"name": "app"}}],
    }


def pod(number: int, image: str = "app:1") -> Object:
    metadata = {"name": f"p{number}", "labels": {"app": f"a{number % APPS}"}}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod_spec(image)}


def deployment(number: int, image: str) -> Object:
    labels = {"app": f"d{number}"}
    template = {"metadata": {"labels": labels}, "spec": pod_spec(image)}
    spec = {"replicas": 0, "paused": True, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": f"d{number}"}, "spec": spec}


def widget(number: int, variant: int, size: int) -> Object:
    spec = {"parts": [{"name": f"part-{variant}-{part}", "size": size} for part in range(20)]}
    return {"apiVersion": "bench.example/v1", "kind": "Widget", "metadata": {"name": f"w{number}"}, "spec": spec}


def widget_definition() -> Object:
    def record(**properties: Object) -> Object:
        return {"type": "object", "properties": properties}

    part = record(
        name={"type": "string", "maxLength": 63, "pattern": "^[a-z0-9-]+$"},
        size={"type": "integer", "minimum": 0},
        limit={"type": "integer", "default": 100},
    ) | {"required": ["name"], "x-kubernetes-validations": [{"rule": "self.size <= self.limit"}]}
    parts = {"type": "array", "maxItems": 100, "items": part}
    parts |= {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    schema = {"openAPIV3Schema": record(spec=record(parts=parts), status=record(seen={"type": "integer"}))}
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}, "schema": schema}
    names = {"plural": "widgets", "kind": "Widget"}
    spec = {"group": "bench.example", "scope": "Namespaced", "names": names, "versions": [version]}
    return {"metadata": {"name": "widgets.bench.example"}, "spec": spec}


def operations(namespace: str, distinct: bool) -> Iterator[Operation]:
    def variant(number: int) -> int:
        return number if distinct else 0

    pods, some = f"/api/v1/namespaces/{namespace}/pods", range(OTHERS)
    deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    widgets = f"/apis/bench.example/v1/namespaces/{namespace}/widgets"
    yield Operation("Create a Pod", "POST", [(pods, pod(n, f"app-{variant(n)}:1")) for n in range(PODS)])
    patches = [(f"{pods}/p{n}/status", {"status": {"message": "x"}}) for n in some]
    yield Operation("Patch a Pod's status", "PATCH", patches, STRATEGIC_PATCH)
    yield Operation("Get a Pod as Protobuf", "GET", [(f"{pods}/p{n}", None) for n in some], accept=PROTOBUF)
    yield Operation("Get a Pod on a new connection", "GET", [(f"{pods}/p{n}", None) for n in some], reconnects=True)
    for form, accept in (("JSON", JSON), ("Protobuf", PROTOBUF), ("a table", TABLE), ("metadata", METADATA)):
        yield Operation(f"List {PODS:,} Pods as {form}", "GET", [(pods, None)] * LISTS, accept=accept)
    by_label = [(f"{pods}?labelSelector=app%3Da{n}", None) for n in range(SELECTED_APPS)]
    yield Operation(f"List {PODS // APPS} of those Pods by label", "GET", by_label)
    for name, tag in (("a new", 1), ("an unchanged", 1), ("a changed", 2)):
        applies = [(f"{deployments}/d{n}?fieldManager=bench", deployment(n, f"app-{variant(n)}:{tag}")) for n in some]
        yield Operation(f"Apply {name} Deployment", "PATCH", applies, APPLY)
    creates = [(widgets, widget(n, variant(n), 1)) for n in some]
    yield Operation("Create a custom resource with CEL rules", "POST", creates)
    applies = [(f"{widgets}/w{n}?fieldManager=bench&force=true", widget(n, variant(n), 2)) for n in some]
    yield Operation("Apply a change to that resource", "PATCH", applies, APPLY)
    patches = [(f"{widgets}/w{n}/status", {"status": {"seen": 1}}) for n in some]
    yield Operation("Patch the status of that resource", "PATCH", patches, MERGE_PATCH)
    yield Operation("Delete a Pod", "DELETE", [(f"{pods}/p{n}", None) for n in some])


def median_latencies_ms(target: Target, *, distinct: bool) -> dict[str, float]:
    """Return the median latency of each operation on one connection, and the latency of each first large list."""
    connection = Connection(target)
    connection.create_namespace("operations")
    connection.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", widget_definition())
    time.sleep(NEW_CRD_DELAY_S)
    connection.call("GET", "/apis/bench.example/v1/widgets")
    found = {}
    for name, method, requests, content_type, accept, reconnects in operations("operations", distinct):
        seconds = []
        for request in requests:
            if reconnects:
                connection.close()
            seconds.append(connection.timed(method, *request, content_type=content_type, accept=accept)[0])
        if len(requests) == LISTS:
            found[f"{name}, first time"] = seconds[0] * 1000
        found[name] = statistics.median(seconds) * 1000
    connection.close()
    return found
