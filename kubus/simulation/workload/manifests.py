"""The objects that a workload writes. Names and namespaces come from the steps.

An update is a merge patch, so every version of an object must set the same fields.
"""

from typing import Any

from kubus.api.meta import Object
from kubus.simulation.invariants.fields import CONTROLLERS_ONLY

APP_LABEL = "simulation.kubus.dev/app"  # no selector in a user's manifests matches it by accident
GRACE_PERIOD_S = 5
TOLERATION_S = 5  # instead of five minutes, so that the loss of a node evicts its Pods within a run


def pod_template(app: str, version: int = 0, rules: dict[str, object] | None = None, **spec: Any) -> Object:
    """Return a Pod template. `rules` determine how the simulated runtime runs its container."""
    annotations = {f"simulated.kubus.dev/{rule}": str(value) for rule, value in (rules or {}).items()}
    container = {"name": "main", "image": f"example.com/app:{version}", "resources": {"requests": {"cpu": "10m"}}}
    toleration = {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": TOLERATION_S}
    return {
        "metadata": {
            "labels": {APP_LABEL: app, "simulation.kubus.dev/version": str(version)},
            "annotations": annotations | {CONTROLLERS_ONLY: "true"},
        },
        "spec": {
            "containers": [container],
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": GRACE_PERIOD_S,
            "tolerations": [toleration | {"key": f"node.kubernetes.io/{key}"} for key in ("not-ready", "unreachable")],
            **spec,
        },
    }


def node_affinity(node_names: list[str]) -> Object:
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": node_names}]}
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}


def controller(kind: str, template: Object, **spec: Any) -> Object:
    """Return a Deployment, StatefulSet or DaemonSet."""
    selector = {"matchLabels": {APP_LABEL: template["metadata"]["labels"][APP_LABEL]}}
    return {"apiVersion": "apps/v1", "kind": kind, "spec": {"selector": selector, "template": template, **spec}}


def rolling_update(**parameters: Any) -> Object:
    return {"type": "RollingUpdate", "rollingUpdate": parameters}


def claim_template() -> Object:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    return {"metadata": {"name": "data", "annotations": {CONTROLLERS_ONLY: "true"}}, "spec": spec}


def ephemeral_volume() -> Object:
    return {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": claim_template()["spec"]}}}


def job(template: Object, **spec: Any) -> Object:
    template = template | {"spec": template["spec"] | {"restartPolicy": "Never"}}
    return {"apiVersion": "batch/v1", "kind": "Job", "spec": {"template": template, "suspend": False, **spec}}


def service(app: str, service_type: str) -> Object:
    spec = {"type": service_type, "selector": {APP_LABEL: app}, "ports": [{"port": 80}]}
    return {"apiVersion": "v1", "kind": "Service", "spec": spec}


def disruption_budget(app: str, limit: Object) -> Object:
    spec = {"selector": {"matchLabels": {APP_LABEL: app}}, **limit}
    return {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "spec": spec}


PLAIN_KINDS = {"configmaps": "ConfigMap", "secrets": "Secret", "serviceaccounts": "ServiceAccount"}


def plain_object(resource: str, *, is_dependent: bool = False) -> Object:
    annotations = {CONTROLLERS_ONLY: "true"} if is_dependent else {}
    return {"apiVersion": "v1", "kind": PLAIN_KINDS[resource], "metadata": {"annotations": annotations}}
