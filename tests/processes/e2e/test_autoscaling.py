"""Autoscaling with a metrics adapter, which the API server reaches over TLS."""

import base64
import json

import pytest

from tests.processes.e2e.extension_server import ExtensionServer
from tests.processes.e2e.kubectl import Kubectl
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(180)]


@pytest.fixture(scope="module")
def kubectl(shared_cluster: Cluster) -> Kubectl:
    shared_cluster.kubectl("create", "namespace", "autoscaling")
    return Kubectl(shared_cluster, "autoscaling")


def deployment(cpu: str) -> str:
    container = {"name": "c", "image": "i", "resources": {"requests": {"cpu": "100m"}}}
    metadata = {"labels": {"app": "busy"}, "annotations": {"simulated.kubus.dev/cpu": cpu}}
    spec = {
        "replicas": 1,
        "selector": {"matchLabels": {"app": "busy"}},
        "template": {"metadata": metadata, "spec": {"containers": [container]}},
    }
    return json.dumps({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "busy"}, "spec": spec})


CUSTOM, EXTERNAL = "custom.metrics.k8s.io", "external.metrics.k8s.io"


def pages(namespace: str) -> dict:
    """Return the responses of a metrics adapter for an Object metric and an External metric."""
    described = {"kind": "Service", "name": "front"}
    found = {
        f"{CUSTOM}/v1beta2/namespaces/{namespace}/services/front/requests": {
            "value": "25",
            "describedObject": described,
        },
        # If this API becomes available last, the Object metric first scales the Deployment to three replicas. The queue
        # must then exceed their target of 30 by more than the autoscaler's tolerance of 10 %.
        f"{EXTERNAL}/v1beta1/namespaces/{namespace}/queue": {"value": "38", "metricName": "queue"},
    }
    lists = {f"/apis/{path}": {"kind": "MetricValueList", "items": [value]} for path, value in found.items()}
    for version in (f"{CUSTOM}/v1beta2", f"{EXTERNAL}/v1beta1"):
        lists[f"/apis/{version}"] = {"kind": "APIResourceList", "groupVersion": version, "resources": []}
    return lists


def api_service(server: ExtensionServer, group: str, version: str) -> dict:
    spec = {"group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 100}
    spec["service"] = {"namespace": "autoscaling", "name": "adapter", "port": server.port}
    spec["caBundle"] = base64.b64encode(server.certificate).decode()
    kind = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService"}
    return {**kind, "metadata": {"name": f"{version}.{group}"}, "spec": spec}


def test_autoscaler_uses_custom_and_external_metrics(kubectl: Kubectl):
    authority = kubectl.cluster.data_dir / "pki" / "front-proxy-ca.crt"
    server = ExtensionServer(authority, "adapter.autoscaling.svc", pages(kubectl.namespace))
    service = {"type": "ExternalName", "externalName": "localhost", "ports": [{"port": server.port}]}
    groups = {CUSTOM: "v1beta2", EXTERNAL: "v1beta1"}
    made = [{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "adapter"}, "spec": service}]
    made += [api_service(server, group, version) for group, version in groups.items()]
    made += [json.loads(deployment("0")), autoscaler()]
    try:
        kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": made}))
        eventually(lambda: kubectl.get("deployment", "busy")["spec"]["replicas"] == 4, "a queue of 38, 10 for each", 90)

        def shown() -> list[str]:
            current = kubectl.get("hpa", "busy")["status"]["currentMetrics"]
            assert current, "the autoscaler writes its status after it has scaled the Deployment"
            assert current[0]["object"]["current"]["averageValue"]
            return [one["type"] for one in current]

        eventually(lambda: shown() == ["Object", "External"], "the status reports both metrics")
        eventually(lambda: "SuccessfulRescale" in kubectl("describe", "hpa", "busy"), "kubectl shows the Event")
    finally:
        server.close()
        kubectl("delete", "apiservice", *(f"{version}.{group}" for group, version in groups.items()))
        kubectl("delete", "hpa,deployment", "busy")


def autoscaler() -> dict:
    target = {"type": "AverageValue", "averageValue": "10"}
    described = {"apiVersion": "v1", "kind": "Service", "name": "front"}
    on_object = {"describedObject": described, "metric": {"name": "requests"}, "target": target}
    metrics = [
        {"type": "Object", "object": on_object},
        {"type": "External", "external": {"metric": {"name": "queue"}, "target": target}},
    ]
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "busy"}
    kind = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler"}
    return {
        **kind,
        "metadata": {"name": "busy"},
        "spec": {"scaleTargetRef": reference, "maxReplicas": 9, "metrics": metrics},
    }
