"""Tests for dropping fields whose feature gates are disabled in Kubernetes 1.36."""

from typing import Any

import pytest

from kubus.actors.apiserver.resources.prepare import prepare_for_update
from kubus.api import features
from tests.actors.apiserver.resources.objects import created, decoded, loaded, refused, resource

CONTAINER = "containers: [{name: c, image: i, lifecycle: {stopSignal: SIGUSR1}}]"
BUNDLE = "{clusterTrustBundle: {name: a, path: b}}, {serviceAccountToken: {path: c}}"
VOLUME = f"volumes: [{{name: v, projected: {{sources: [{BUNDLE}]}}}}]"
SET = (
    "{metadata: {name: x}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {%s}},"
    " updateStrategy: {rollingUpdate: {maxUnavailable: 2}}}}"
)
CLAIM = (
    "{metadata: {name: x}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, "
    "dataSourceRef: {kind: PersistentVolumeClaim, name: a, namespace: b}}}"
)
SLICE = (
    "{metadata: {name: x}, spec: {driver: a.b, nodeName: n, pool: {name: n, generation: 1, resourceSliceCount: 1}, "
    "devices: [{name: d, attributes: {a: {string: x, strings: [y]}}}]}}"
)


def at(value: Any, path: str) -> Any:
    for name in path.split("."):
        value = value[int(name)] if isinstance(value, list) else value[name]
    return value


@pytest.mark.parametrize(
    ("kind", "text", "path", "left"),
    [
        ("Pod", f"{{metadata: {{name: x}}, spec: {{{CONTAINER}, os: {{name: linux}}}}}}",
         "spec.os", {"name": "linux"}),
        ("StatefulSet", SET % CONTAINER, "spec.updateStrategy.rollingUpdate", {"partition": 0}),
        ("StatefulSet", SET % f"{CONTAINER}, {VOLUME}", "spec.template.spec.volumes.0.projected.sources.0", {}),
        ("PersistentVolumeClaim", CLAIM, "spec.accessModes", ["ReadWriteOnce"]),
        ("Lease", "{metadata: {name: x}, spec: {strategy: OldestEmulationVersion, leaseTransitions: 1}}",
         "spec", {"leaseTransitions": 1}),
        ("ResourceSlice", SLICE, "spec.devices.0.attributes.a", {"string": "x"}),
    ],
)  # fmt: skip
@features.using(features.FeatureSet("1.36"))
def test_gated_field_is_dropped(kind, text, path, left):
    made = created(kind, text)
    assert at(made, path) == left
    assert "dataSourceRef" not in made.get("spec", {}) and "stopSignal" not in str(made)


@features.using(features.FeatureSet.of("1.37", {"ContainerStopSignals": True}, {}))
def test_stop_signal_is_kept_and_validated_with_its_gate():
    text = f"{{metadata: {{name: x}}, spec: {{{CONTAINER}, os: {{name: linux}}}}}}"
    assert at(created("Pod", text), "spec.containers.0.lifecycle") == {"stopSignal": "SIGUSR1"}
    causes = refused("Pod", loaded(text.replace("SIGUSR1", "SIGNO")))
    assert "Unsupported value" in causes["spec.containers[0].lifecycle.stopSignal"]


@features.using(features.FeatureSet("1.36"))
def test_stored_gated_field_is_kept():
    text = SET % CONTAINER
    old = created("StatefulSet", text)
    old["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] = 1
    changed = decoded("StatefulSet", loaded(text))
    prepare_for_update(resource("StatefulSet"), changed, old)
    assert changed["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] == 2
    assert "lifecycle" not in changed["spec"]["template"]["spec"]["containers"][0]


def test_tolerations_do_not_compare_numbers():
    toleration = "{key: a, operator: Gt, value: '1'}"
    pod = f"{{metadata: {{name: x}}, spec: {{containers: [{{name: c, image: i}}], tolerations: [{toleration}]}}}}"
    assert "Unsupported value" in refused("Pod", pod)["spec.tolerations[0].operator"]
