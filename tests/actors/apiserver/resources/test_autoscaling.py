"""Tests for converting HorizontalPodAutoscalers between autoscaling/v1 and v2."""

import json

from kubus.actors.apiserver.resources.columns.table import to_table
from kubus.actors.apiserver.resources.kinds.workloads import autoscaling
from kubus.actors.apiserver.resources.kinds.workloads.autoscaling import (
    HorizontalPodAutoscalerV1Strategy,
    convert_to_v1,
    convert_to_v2,
)
from kubus.actors.apiserver.resources.registry import REGISTRY

METRIC = {"name": "requests", "selector": {"matchLabels": {"a": "b"}}}
TARGET = {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"}
PROCESSOR = {
    "type": "Resource",
    "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}},
}
METRICS = [
    {"type": "Resource", "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}}},
    {
        "type": "ContainerResource",
        "containerResource": {
            "name": "cpu",
            "container": "c",
            "target": {"type": "Utilization", "averageUtilization": 60},
        },
    },
    {"type": "Pods", "pods": {"metric": METRIC, "target": {"type": "AverageValue", "averageValue": "1k"}}},
    {
        "type": "Object",
        "object": {"describedObject": TARGET, "metric": METRIC, "target": {"type": "Value", "value": "10"}},
    },
    {"type": "External", "external": {"metric": METRIC, "target": {"type": "AverageValue", "averageValue": "30"}}},
]
STATUS = {
    "currentReplicas": 1,
    "currentMetrics": [
        {"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 20}}},
        {"type": "Pods", "pods": {"metric": METRIC, "current": {"averageValue": "2k"}}},
    ],
    "conditions": [{"type": "AbleToScale", "status": "True"}],
}


def stored(*metrics: dict, **fields: object) -> dict:
    spec = {"scaleTargetRef": TARGET, "maxReplicas": 3, "minReplicas": 1, "metrics": list(metrics)}
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "x"},
        "spec": spec,
    } | fields


def test_an_autoscaler_survives_conversion_to_v1_and_back():
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 60}}
    obj = stored(PROCESSOR, *METRICS, status=STATUS)
    obj["spec"]["behavior"] = behavior
    first = convert_to_v1(obj)
    assert first["apiVersion"] == "autoscaling/v1"
    assert first["spec"] == {
        "scaleTargetRef": TARGET,
        "maxReplicas": 3,
        "minReplicas": 1,
        "targetCPUUtilizationPercentage": 50,
    }
    assert first["status"] == {"currentReplicas": 1, "currentCPUUtilizationPercentage": 20}
    assert convert_to_v2(first) == obj


def test_annotations_use_v1_field_names():
    annotations = convert_to_v1(stored(*METRICS))["metadata"]["annotations"]
    found = json.loads(annotations[autoscaling.METRICS_ANNOTATION])
    selector = METRIC["selector"]
    assert found == [
        {"type": "Resource", "resource": {"name": "memory", "targetAverageValue": "1Gi"}},
        {
            "type": "ContainerResource",
            "containerResource": {"name": "cpu", "container": "c", "targetAverageUtilization": 60},
        },
        {"type": "Pods", "pods": {"metricName": "requests", "selector": selector, "targetAverageValue": "1k"}},
        {
            "type": "Object",
            "object": {"target": TARGET, "metricName": "requests", "selector": selector, "targetValue": "10"},
        },
        {
            "type": "External",
            "external": {"metricName": "requests", "metricSelector": selector, "targetAverageValue": "30"},
        },
    ]


def test_invalid_annotations_are_dropped():
    obj = convert_to_v1(stored())
    obj["metadata"]["annotations"] = {
        autoscaling.METRICS_ANNOTATION: '[1, {"pods": 2}]',
        autoscaling.BEHAVIOR_ANNOTATION: "{",
        "mine": "x",
    }
    found = convert_to_v2(obj)
    assert found["metadata"]["annotations"] == {"mine": "x"}
    assert "metrics" not in found["spec"] and "behavior" not in found["spec"]


def test_v1_uses_v2_defaults_and_validation():
    obj = convert_to_v1(stored())
    del obj["spec"]["minReplicas"]
    strategy = HorizontalPodAutoscalerV1Strategy()
    strategy.default(obj)
    assert (obj["spec"]["minReplicas"], obj["spec"]["targetCPUUtilizationPercentage"]) == (1, 80)
    obj["spec"]["maxReplicas"] = 0
    assert [cause.field for cause in strategy.validate(obj)] == ["spec.maxReplicas"] * 2


def test_v1_and_v2_have_the_same_table_cells():
    cells = []
    for version, obj in (("v2", stored(PROCESSOR)), ("v1", convert_to_v1(stored(PROCESSOR)))):
        resource = REGISTRY.lookup("autoscaling", version, "horizontalpodautoscalers")
        assert resource is not None
        cells.append(to_table(resource, [obj], 0.0, "None", {})["rows"][0]["cells"])
    assert cells[0] == cells[1]
    assert cells[0][2] == "cpu: <unknown>/50%"
