"""Checks that no field of a served kind is accepted and then silently ignored.

Each field outside metadata and status must be read by the source, be meant for other programs, be dropped as Kubernetes
drops it, or draw a warning. "Read" means that its name is a string literal in code that does more than validate,
default or print objects. This static search has a limit: it cannot distinguish fields of different types that have the
same name, and it does not show that the effect is correct.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.kinds.pod_groups import POD_GROUPS, WORKLOADS
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.schema.gated_fields import drop_disabled_fields
from kubus.actors.apiserver.resources.schema.shapes import CompiledSchema, ListSchema, MapSchema, ObjectSchema
from kubus.actors.apiserver.resources.unsupported import (
    POD_SPEC,
    UNSUPPORTED_FIELDS,
    unsupported_field_warnings,
)
from kubus.api import features
from tests.actors.apiserver.api_harness import pod, with_account, with_api
from tests.support.pages import site_text

ROOT = Path(__file__).resolve().parents[4]
NOT_AN_EFFECT = re.compile(
    r"apiserver/resources/(kinds|schema|validation|columns|discovery|bootstrap|unsupported)|apiserver/serializer/"
    r"|pod_security/|pod_graph\.py|customresources/definition\.py|pods/config/manifest\.py|_pb2"
)

# An entry is Type.field or a whole type, and covers everything below it.
FOR_OTHER_PROGRAMS = {
    "Ingress controllers": "IngressSpec IngressClassSpec",
    "CSI sidecars": """StorageClass.parameters VolumeAttributesClass.parameters VolumeAttachmentSource.inlineVolumeSpec
        CSIPersistentVolumeSource.controllerExpandSecretRef CSIPersistentVolumeSource.controllerPublishSecretRef""",
    "DRA drivers": "DeviceClassConfiguration.opaque DeviceClaimConfiguration.opaque",
    "cloud providers": "NodeSpec.providerID NodeSpec.externalID",
    "Windows kubelets": "SecurityContext.windowsOptions PodSecurityContext.windowsOptions",
    "readers of Events": "Event",
    "readers of OpenAPI documents": "JSONSchemaProps.example JSONSchemaProps.externalDocs",
}
# These fields take effect in defaulting, conversion or validation, in the named file of resources/kinds/.
EFFECT_IN_STRATEGY = {
    "ConfigMap.immutable": "configuration.py",
    "Secret.immutable": "configuration.py",
    "Secret.stringData": "configuration.py",
    "HorizontalPodAutoscalerSpec.targetCPUUtilizationPercentage": "workloads/autoscaling.py",
    "JobSpec.manualSelector": "workloads/batch.py",
    "PodAffinityTerm.mismatchLabelKeys": "pods/placement.py",
}
# The scheduler reads whichever value an attribute has.
READ_WITHOUT_NAME = [f"DeviceAttribute.{name}" for name in ("int", "ints", "bools", "strings")]
RECURSIVE_TYPES = ("JSONSchemaProps", "CompositePodGroupTemplate", "ConditionsAwareDecision")
DISABLED = "CustomResourceDefinitionSpec.preserveUnknownFields"  # Kubernetes rejects it too


def string_literals(path: Path) -> set[str]:
    return set(re.findall(r"""["']([\w$-]+)["']""", path.read_text()))


def struct_of(shape: CompiledSchema | None) -> ObjectSchema | None:
    while isinstance(shape, ListSchema | MapSchema):
        shape = shape.item if isinstance(shape, ListSchema) else shape.value
    return shape.resolve_fields() if isinstance(shape, ObjectSchema) else None


def kinds() -> dict[str, list[ObjectSchema]]:
    """Return the types of each resource's versions, and the type of a Pod spec."""
    found: dict[str, list[ObjectSchema]] = {}
    for resource in (*REGISTRY, POD_GROUPS, WORKLOADS):
        if struct := struct_of(schema.schema_for_kind(resource.api_version, resource.kind)):
            found.setdefault(resource.group_resource, []).append(struct)
    return found | {POD_SPEC: [struct_of(found["pods"][0].fields["spec"].shape)]}


def fields(covered: set[str]) -> Iterator[str]:
    """Yield Type.field for each field that can be reached without passing a covered field or type."""
    roots = [struct for structs in kinds().values() for struct in structs]
    waiting, seen = list(roots), set()
    while waiting:
        if (struct := waiting.pop()) is None or struct.name in seen or struct.go_name in covered:
            continue
        seen.add(struct.name)
        for name, field in struct.fields.items():
            if name != "metadata" and (name != "status" or struct not in roots):
                full_name = f"{struct.go_name}.{name}"
                if full_name not in covered:
                    yield full_name
                    waiting.append(struct_of(field.shape))


def warned_fields() -> Iterator[str]:
    """Yield Type.field for each entry of the table. Raises KeyError for a path that is not in the schema."""
    types = kinds()
    for each in (each for each in UNSUPPORTED_FIELDS if not each.key):
        *parents, name = each.path.split(".")
        struct = types[each.resource][0]
        for parent in parents:
            struct = struct_of(struct.fields[parent].shape)
        assert name in struct.fields, each
        yield f"{struct.go_name}.{name}"


def with_every_field(shape: CompiledSchema) -> Any:
    if isinstance(shape, ListSchema):
        return [with_every_field(shape.item)]
    if isinstance(shape, MapSchema):
        return {"key": with_every_field(shape.value)}
    if isinstance(shape, ObjectSchema) and shape.go_name not in RECURSIVE_TYPES:
        return {name: with_every_field(field.shape) for name, field in shape.resolve_fields().fields.items()}
    return "value"


def fields_in(shape: CompiledSchema, value: Any) -> Iterator[str]:
    if isinstance(shape, ListSchema):
        yield from fields_in(shape.item, value[0])
    elif isinstance(shape, MapSchema):
        yield from fields_in(shape.value, value["key"])
    elif isinstance(value, dict):
        for name, part in value.items():
            yield f"{shape.go_name}.{name}"
            yield from fields_in(shape.fields[name].shape, part)


def dropped_fields() -> set[str]:
    """Return Type.field for each field that the default feature gates remove from every kind."""
    sent, kept = set(), set()
    for resource, (struct, *_) in kinds().items():
        if resource != POD_SPEC:
            sent.update(fields_in(struct, obj := with_every_field(struct)))
            drop_disabled_fields(resource, obj, None)
            kept.update(fields_in(struct, obj))
    return sent - kept


def reviewed_fields() -> set[str]:
    return {*" ".join([*FOR_OTHER_PROGRAMS.values(), DISABLED]).split(), *EFFECT_IN_STRATEGY, *READ_WITHOUT_NAME}


def test_every_field_has_an_effect_or_a_warning():
    sources = [path for top in ("actors", "kubus/api") for path in (ROOT / top).rglob("*.py")]
    read = {name for path in sources if not NOT_AN_EFFECT.search(str(path)) for name in string_literals(path)}
    covered = reviewed_fields() | set(warned_fields())
    for version in features.VERSIONS:
        with features.using(features.FeatureSet.of(version)):
            remaining = set(fields(covered)) - dropped_fields()
        assert len(remaining) > 900
        assert sorted(name for name in remaining if name.partition(".")[2] not in read) == [], version


def test_reviewed_lists_are_current():
    every = set(fields(set()))
    assert reviewed_fields() - every - {name.partition(".")[0] for name in every} == set()
    for name, file in EFFECT_IN_STRATEGY.items():
        assert name.partition(".")[2] in string_literals(ROOT / "actors/apiserver/resources/kinds" / file)


def test_limitations_page_lists_the_unsupported_fields():
    page = site_text(ROOT / "docs/getting-started/limitations.md")
    rows = re.findall(r"^\|[^|]*\|([^|]*)\|", page.split("## Unsupported fields")[1].split("\n## ")[0], re.MULTILINE)
    listed, keys = (
        set(re.findall(r"`([\w./-]+)`", "".join(rows))),
        {each.key for each in UNSUPPORTED_FIELDS if each.key},
    )
    assert keys <= listed
    names = {each.path.rpartition(".")[2] for each in UNSUPPORTED_FIELDS if not each.key}
    assert {path.rpartition(".")[2] for path in listed - keys} == names


BANDWIDTH = "kubernetes.io/egress-bandwidth"


@pytest.mark.parametrize(
    ("resource", "text", "paths"),
    [
        ("pods", "spec: {containers: [{securityContext: {seLinuxOptions: {}}}], volumes: [{emptyDir: {}}]}", []),
        (
            "jobs.batch",
            "spec: {template: {spec: {containers: [{}, {securityContext: {seLinuxOptions: {level: s0}}}]}}}",
            ["spec.template.spec.containers[1].securityContext.seLinuxOptions"],
        ),
        (
            "persistentvolumes",
            "spec: {csi: {driver: a}, mountOptions: [ro], persistentVolumeReclaimPolicy: Retain}",
            [],
        ),
        ("persistentvolumes", "spec: {persistentVolumeReclaimPolicy: Recycle}", ["spec.persistentVolumeReclaimPolicy"]),
        ("csidrivers.storage.k8s.io", "spec: {seLinuxMount: false}", []),
        ("pods", f"metadata: {{labels: {{{BANDWIDTH}: 1M}}}}", []),
        ("pods", f"metadata: {{annotations: {{{BANDWIDTH}: 1M}}}}", [f"metadata.annotations[{BANDWIDTH}]"]),
        ("deployments.apps", f"metadata: {{annotations: {{{BANDWIDTH}: 1M}}}}", []),
        (
            "deployments.apps",
            f"spec: {{template: {{metadata: {{annotations: {{{BANDWIDTH}: 1M}}}}}}}}",
            [f"spec.template.metadata.annotations[{BANDWIDTH}]"],
        ),
    ],
)
def test_only_used_fields_draw_a_warning(resource: str, text: str, paths: list[str]):
    assert [each.partition(":")[0] for each in unsupported_field_warnings(resource, yaml.safe_load(text))] == paths


@with_api()
async def test_client_is_warned_when_it_first_sets_a_field(api):
    await with_account(api)
    created = pod("a", volumes=[{"name": "v", "fc": {"wwids": ["a"]}}])
    assert (await api.raw("POST", "/api/v1/namespaces/default/pods", created)).warnings == [
        "spec.volumes[0].fc: not supported by Kubus: Pods with this volume do not start; use a CSI driver"
    ]
    drivers = "/apis/storage.k8s.io/v1/csidrivers"
    await api.must("POST", drivers, {"metadata": {"name": "a"}, "spec": {}})
    for label, count in (("first", 1), ("second", 0)):
        driver = await api.must("GET", f"{drivers}/a")
        driver["metadata"]["labels"], driver["spec"]["seLinuxMount"] = {"update": label}, True
        response = await api.raw("PUT", f"{drivers}/a", driver)
        assert (response.status, len(response.warnings)) == (200, count)


@with_api()
async def test_client_is_warned_when_it_first_sets_an_annotation(api):
    await with_account(api)
    await api.must("POST", "/api/v1/namespaces/default/pods", pod("a"))
    warning = (
        f"metadata.annotations[{BANDWIDTH}]: not supported by Kubus: the built-in Pod network does not limit bandwidth"
    )
    for rate, warnings in (("1M", [warning]), ("2M", [])):
        patch, media = {"metadata": {"annotations": {BANDWIDTH: rate}}}, "application/merge-patch+json"
        response = await api.raw("PATCH", "/api/v1/namespaces/default/pods/a", patch, content_type=media)
        assert (response.status, list(response.warnings)) == (200, warnings)


@with_api()
async def test_annotation_that_carries_a_field_in_v1_draws_a_warning_only_in_v2(api):
    annotations = {"autoscaling.alpha.kubernetes.io/behavior": '{"scaleUp": {"stabilizationWindowSeconds": 5}}'}
    spec = {"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}}
    for version, count in (("v1", 0), ("v2", 1)):
        url = f"/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers"
        response = await api.raw("POST", url, {"metadata": {"name": version, "annotations": annotations}, "spec": spec})
        assert (response.status, len(response.warnings)) == (201, count)
        assert (await api.must("GET", f"{url}/{version}"))["metadata"]["annotations"].keys() >= annotations.keys()


@with_api()
async def test_owner_of_a_file_must_be_a_user_id(api):
    await with_account(api)
    volume = {"name": "v", "secret": {"secretName": "a", "defaultUser": 2**40}}
    with features.using(features.FeatureSet.of("1.38")):
        code, status = await api.call("POST", "/api/v1/namespaces/default/pods", pod("a", volumes=[volume]))
    assert code == 422 and "spec.volumes[0].secret.defaultUser: Invalid value" in status["message"]
