"""Changes in the tables, warnings, defaults and validation of objects."""

from typing import Any

import pytest

from kubus.actors.apiserver.admission.pod_security.baseline import check_sysctls
from kubus.actors.apiserver.admission.pod_security.levels import LevelVersion
from kubus.actors.apiserver.admission.pod_security.restricted import find_violations
from kubus.actors.apiserver.resources.columns.table import to_table
from kubus.actors.apiserver.resources.prepare import prepare_for_update
from kubus.actors.apiserver.resources.registry import build_registry
from kubus.actors.apiserver.resources.validation.validation import validate_status
from kubus.api.errors import ApiError
from kubus.api.network_config import NetworkConfig
from tests.actors.apiserver.customresources.definitions import definition, version
from tests.actors.apiserver.resources.objects import NOW, causes, created, loaded, refusal, refused, resource, updated
from tests.simulated.upstream_changes.probes import changes_in, holds_in

CONTAINER = {"name": "a", "image": "a"}


def named(spec: dict[str, Any]) -> dict[str, Any]:
    return {"metadata": {"name": "a"}, "spec": spec}


def pod(container: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    return named({"containers": [CONTAINER | (container or {})], **spec})


def errors(kind: str, obj: dict[str, Any], *statuses: dict[str, Any]) -> dict[str, str]:
    """Create an object and write each status. Return the first rejection's messages by field, or {}."""
    try:
        stored = created(kind, obj)
        for status in statuses:
            changed = loaded(stored | {"status": stored.get("status", {}) | status})
            validate_status(resource(kind), changed, prepare_for_update(resource(kind), changed, stored, "status"))
            stored = changed
    except ApiError as error:
        return causes(error)
    return {}


def warnings(kind: str, obj: dict[str, Any]) -> list[str]:
    return resource(kind).strategy.warnings(created(kind, obj))


def cells(kind: str, text: Any) -> dict[str, Any]:
    served = build_registry(NetworkConfig()).by_kind(resource(kind).api_version, kind)
    table = to_table(served, [created(kind, text)], 0)
    return dict(zip((column["name"] for column in table["columnDefinitions"]), table["rows"][0]["cells"], strict=True))


@changes_in("1.35", before=["Name", "Secrets", "Age"], after=["Name", "Age"])
def test_service_account_table_has_no_secrets():
    return list(cells("ServiceAccount", "{metadata: {name: a}}"))


@changes_in("1.36", before="6.1", after="6.1 (arm64)")
def test_node_table_has_the_architecture():
    node = "{metadata: {name: a}, status: {nodeInfo: {kernelVersion: '6.1', architecture: arm64}}}"
    return cells("Node", node)["Kernel-Version"]


@changes_in("1.36", before="a", after="a (default)")
def test_ingress_class_table_marks_the_default():
    metadata = {"name": "a", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}
    return cells("IngressClass", {"metadata": metadata, "spec": {"controller": "a.example/a"}})["Name"]


@changes_in(
    "1.37",
    before=["crontabs.a.example", NOW],
    after=["crontabs.a.example", "Namespaced", "v1,v2(storage)", NOW, "a.example", "CronTab", "c,ct", False],
)
def test_definition_table_has_scope_versions_and_names():
    versions = [version("v2"), version("v1", storage=False), version("v3", storage=False, served=False)]
    crd = definition(group="a.example", versions=versions, names={"shortNames": ["c", "ct"]})
    return list(cells("CustomResourceDefinition", crd).values())


@changes_in(
    "1.36", before=[], after=["spec.externalIPs is deprecated and may no longer be implemented in some clusters"]
)
def test_external_ips_are_deprecated():
    return warnings("Service", named({"ports": [{"port": 1}], "externalIPs": ["192.0.2.1"]}))


@holds_in("1.35", [[], ["spec.SessionAffinity is ignored for headless services"]])
def test_headless_service_gets_a_warning_only_with_session_affinity():
    return [warnings("Service", named({"clusterIP": "None", "sessionAffinity": mode})) for mode in ("None", "ClientIP")]


@changes_in("1.37", before=[[], ["spec.volumes[0].image.reference"]], after=[
    ["template.spec.volumes[0].image.reference"], ["spec.volumes[0].image.reference"]
])  # fmt: skip
def test_image_volume_of_a_template_needs_a_reference():
    obj = pod(volumes=[{"name": "a", "image": {}}])
    template = {"metadata": obj["metadata"], "template": {"spec": obj["spec"]}}
    return [list(errors("PodTemplate", template)), list(errors("Pod", obj))]


@changes_in("1.36", before=[], after=["spec.initContainers[0].resizePolicy"])
def test_resize_cannot_restart_an_init_container():
    policy = [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]
    return list(errors("Pod", pod(initContainers=[{"name": "init", "image": "a", "resizePolicy": policy}])))


@holds_in("1.36", {
    "spec.containers[0].restartPolicyRules": "Too many: 21: must have at most 20 items",
    "spec.containers[0].restartPolicyRules[0].action":
        'Unsupported value: "a": supported values: "Restart", "RestartAllContainers"',
    "spec.containers[0].restartPolicyRules[0].exitCodes.values": "Too many: 256: must have at most 255 items",
})  # fmt: skip
def test_errors_of_restart_rules_count_items_and_list_all_actions():
    invalid = {"action": "a", "exitCodes": {"operator": "In", "values": list(range(256))}}
    valid = {"action": "Restart", "exitCodes": {"operator": "In", "values": [1]}}
    return errors("Pod", pod({"restartPolicy": "Never", "restartPolicyRules": [invalid, *[valid] * 20]}))


@changes_in(
    "1.36",
    before=["status.resourceClaimStatuses[0].name"],
    after=["status.resourceClaimStatuses[0].resourceClaimName"],
)
def test_invalid_claim_name_is_reported_at_its_field():
    obj = pod(resourceClaims=[{"name": "a", "resourceClaimTemplateName": "a"}])
    return list(errors("Pod", obj, {"resourceClaimStatuses": [{"name": "a", "resourceClaimName": "_"}]}))


@changes_in("1.37", before=False, after=True)
def test_status_update_keeps_omitted_claim_statuses():
    stored = created("Pod", pod(resourceClaims=[{"name": "a", "resourceClaimTemplateName": "a"}]))
    changed = loaded(stored)
    stored["status"]["resourceClaimStatuses"] = [{"name": "a", "resourceClaimName": "b"}]
    prepare_for_update(resource("Pod"), changed, stored, "status")
    return "resourceClaimStatuses" in changed["status"]


@changes_in("1.37", before=["status.containerStatuses[0].user.linux.uid"], after=[])
def test_container_status_accepts_an_unsigned_uid():
    status = {"name": "a", "user": {"linux": {"uid": 2**32 - 1, "gid": 0}}}
    return list(errors("Pod", pod(), {"containerStatuses": [status]}))


@holds_in("1.37", ["Guaranteed"] * 3)
def test_empty_pod_level_resources_do_not_affect_the_qos_class():
    container = {"resources": {"limits": {"cpu": "1", "memory": "1Gi"}}}
    pods = [pod(container, resources=empty) for empty in ({}, {"requests": {}}, {"limits": {}})]
    return [created("Pod", obj)["status"]["qosClass"] for obj in pods]


@holds_in("1.36", [{}, ["spec.containers[0].securityContext.procMount"]])
def test_unmasked_proc_mount_needs_a_user_namespace():
    container = {"securityContext": {"procMount": "Unmasked"}}
    return [errors("Pod", pod(container, hostUsers=False)), list(errors("Pod", pod(container)))]


@pytest.mark.parametrize("name", ["net.ipv4.tcp_slow_start_after_idle", "net.ipv4.tcp_notsent_lowat"])
def test_baseline_level_allows_more_tcp_sysctls(name):
    spec = {"securityContext": {"sysctls": [{"name": name, "value": "0"}]}}
    assert check_sysctls({}, spec, 36) and not check_sysctls({}, spec, 37)


@changes_in("1.35", before=True, after=False)
def test_restricted_level_lets_a_user_namespace_run_as_root():
    context = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}, "runAsUser": 0}
    obj = pod(
        {"securityContext": context}, hostUsers=False, securityContext={"seccompProfile": {"type": "RuntimeDefault"}}
    )
    return bool(find_violations(LevelVersion("restricted"), {}, obj["spec"]))


@changes_in("1.37", before=False, after=True)
def test_max_unavailable_of_a_stateful_set_is_dropped_without_its_gate():
    stored = created("StatefulSet", workload(updateStrategy={"rollingUpdate": {"maxUnavailable": 2}}))
    return "maxUnavailable" in stored["spec"]["updateStrategy"]["rollingUpdate"]


@holds_in("1.34", [["spec.resources"], ["spec.containers[0].volumeDevices"]])
def test_new_restrictions_of_pods():
    windows = pod(os={"name": "windows"}, resources={"limits": {"cpu": "1"}})
    volumes = [{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}]
    with_device = pod({"volumeDevices": [{"name": "a", "devicePath": "/a"}]}, hostUsers=False, volumes=volumes)
    return [list(errors("Pod", windows)), list(errors("Pod", with_device))]


@holds_in("1.34", {})
def test_pod_level_resources_may_omit_a_request():
    return errors(
        "Pod", pod({"resources": {"requests": {"ephemeral-storage": "1"}}}, resources={"limits": {"cpu": "1"}})
    )


def test_restricted_level_allows_image_volumes():
    def count(source: str) -> int:
        return len(find_violations(LevelVersion("restricted"), {}, pod(volumes=[{"name": "a", source: {}}])["spec"]))

    assert count("image") == count("emptyDir") < count("nfs")


@holds_in("1.34", [{"type": "DisruptionTarget", "status": "True"}])
def test_failure_policy_of_a_cron_job_gets_defaults():
    policy = {"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]}
    spec = {"schedule": "@daily", "jobTemplate": {"spec": JOB["spec"] | {"podFailurePolicy": policy}}}
    stored = created("CronJob", named(spec))["spec"]["jobTemplate"]["spec"]
    return stored["podFailurePolicy"]["rules"][0]["onPodConditions"]


@holds_in("1.33", {})
def test_load_balancer_can_expose_the_port_of_the_kubelet():
    return errors("Service", named({"type": "LoadBalancer", "ports": [{"port": 10250}]}))


def workload(**spec: Any) -> dict[str, Any]:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod()["spec"]}
    return named({"selector": {"matchLabels": {"a": "b"}}, "template": template, **spec})


CLAIM = named({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}})


@pytest.mark.parametrize(
    ("kind", "obj", "changes"),
    [
        ("DaemonSet", workload(), {"spec__minReadySeconds": -1}),
        ("ReplicaSet", workload(), {"spec__replicas": -1}),
        ("Role", {"metadata": {"name": "a"}}, {"rules": [{"apiGroups": [""], "resources": ["a"], "verbs": []}]}),
        ("PersistentVolumeClaim", CLAIM, {"metadata__annotations": {"_": ""}}),
    ],
)
def test_update_reports_an_error_once(kind, obj, changes):
    (message,) = refusal(kind, created(kind, obj), **changes).values()
    assert "; " not in message


def test_negative_history_limit_of_a_stateful_set_gets_a_warning():
    (warning,) = warnings("StatefulSet", workload(revisionHistoryLimit=-1))
    assert warning.startswith("spec.revisionHistoryLimit: a negative value retains all historical revisions")


@changes_in("1.33", before=False, after=True)
def test_quota_can_be_scoped_to_an_attributes_class():
    scope = {"scopeName": "VolumeAttributesClass", "operator": "In", "values": ["a"]}
    return not errors(
        "ResourceQuota", named({"hard": {"requests.storage": "1"}, "scopeSelector": {"matchExpressions": [scope]}})
    )


@holds_in("1.34", False)
def test_attributes_class_of_a_claim_can_be_removed():
    bound = created("PersistentVolumeClaim", named(CLAIM["spec"] | {"volumeAttributesClassName": "a"}))
    bound["status"]["phase"] = "Bound"
    return (
        "volumeAttributesClassName"
        in updated("PersistentVolumeClaim", bound, spec__volumeAttributesClassName=None)["spec"]
    )


@holds_in("1.34", ["status.allocatedResourceStatuses"])
def test_error_in_a_claim_status_names_its_field():
    return list(errors("PersistentVolumeClaim", CLAIM, {"allocatedResourceStatuses": {"storage": "a"}}))


@holds_in("1.34", True)
def test_error_for_a_search_domain_allows_underscores():
    (message,) = errors("Pod", pod(dnsConfig={"searches": ["-"]})).values()
    return "_?[a-z0-9]" in message


@holds_in("1.34", [[], ["status.reservedFor"]])
def test_claim_can_have_256_consumers():
    claim = named({"devices": {}})
    consumers = [{"resource": "pods", "name": "a", "uid": str(i)} for i in range(257)]
    return [
        list(errors("ResourceClaim", claim, {"allocation": {}, "reservedFor": consumers[:count]}))
        for count in (256, 257)
    ]


@changes_in("1.36", before=False, after=True)
def test_binding_conditions_are_dropped_without_their_gate():
    device = {"name": "a", "bindingConditions": ["a"], "bindingFailureConditions": ["b"]}
    spec = {"driver": "a", "nodeName": "a", "pool": {"name": "a", "resourceSliceCount": 1}, "devices": [device]}
    return "bindingConditions" in created("ResourceSlice", named(spec))["spec"]["devices"][0]


@holds_in("1.34", {})
def test_suspended_job_without_completions_can_complete():
    conditions = [{"type": kind, "status": "True"} for kind in ("SuccessCriteriaMet", "Complete")]
    return errors("Job", named(JOB["spec"] | {"completions": 0}), {"conditions": conditions, "completionTime": NOW})


JOB = named({"suspend": True, "template": {"spec": {"restartPolicy": "Never", "containers": [CONTAINER]}}})
STARTED, LATER = {"startTime": NOW}, {"startTime": "2027-01-01T00:00:00Z"}


@changes_in("1.36", before=[True, False, False], after=[True, True, True])
def test_template_of_a_suspended_job_can_change():
    """The first Job has neither a start time nor the condition Suspended."""
    new, suspended = created("Job", JOB), {"type": "Suspended", "status": "True"}
    started = new | {"status": STARTED | {"conditions": [suspended]}}
    placement = {"spec__template__spec__nodeSelector": {"a": "b"}}
    resources = {"spec__template__spec__containers__0__resources": {"requests": {"cpu": "1"}}}
    is_accepted = []
    for job, changes in ((new, placement), (started, placement), (started, resources)):
        try:
            is_accepted.append(bool(updated("Job", job, **changes)))
        except ApiError:
            is_accepted.append(False)
    return is_accepted


@changes_in(
    "1.36",
    before=[{}, "startTime cannot be removed for unsuspended job"],
    after=[{}, "field is immutable for unsuspended job once set"],
)
def test_start_time_of_a_job_changes_only_when_it_resumes():
    job = named(JOB["spec"] | {"suspend": False})
    suspended, resumed = ({"conditions": [{"type": "Suspended", "status": status}]} for status in ("True", "False"))
    message = errors("Job", job, STARTED, LATER)["status.startTime"]
    return [errors("Job", job, STARTED | suspended, LATER | resumed), message.rpartition(": ")[2]]


@holds_in("1.37", {"status.attachError.message": "Too long: may not be more than 1024 bytes"})
def test_error_of_a_volume_attachment_states_its_limit():
    attachment = named({"attacher": "a", "nodeName": "a", "source": {"persistentVolumeName": "a"}})
    return errors("VolumeAttachment", attachment, {"attachError": {"message": "a" * 1025}})


@changes_in("1.35", before=True, after=False)
def test_device_tolerations_are_dropped_without_their_gate():
    request = {"name": "a", "exactly": {"deviceClassName": "a", "tolerations": [{"operator": "Exists"}]}}
    claim = created("ResourceClaim", named({"devices": {"requests": [request]}}))
    return "tolerations" in claim["spec"]["devices"]["requests"][0]["exactly"]


@changes_in("1.36", before=["spec.devices.constraints[0].matchAttribute"], after=[])
def test_distinct_attribute_is_dropped_without_its_gate():
    requests = [{"name": "a", "exactly": {"deviceClassName": "a"}}]
    devices = {"requests": requests, "constraints": [{"distinctAttribute": "a.example/a"}]}
    return list(errors("ResourceClaim", named({"devices": devices})))


def test_step_of_a_capacity_range_cannot_be_zero():
    policy = {"default": "1", "validRange": {"min": "1", "step": "0"}}
    device = {"name": "a", "allowMultipleAllocations": True, "capacity": {"a": {"value": "9", "requestPolicy": policy}}}
    spec = {"driver": "a", "nodeName": "a", "pool": {"name": "a", "resourceSliceCount": 1}, "devices": [device]}
    assert [path.rpartition(".")[2] for path in refused("ResourceSlice", named(spec))] == ["step"]


def test_taint_of_a_device_rule_is_added_again_when_its_effect_changes():
    rule = created("DeviceTaintRule", named({"taint": {"key": "a", "effect": "None", "timeAdded": NOW}}))
    assert updated("DeviceTaintRule", rule, spec__taint__value="b")["spec"]["taint"]["timeAdded"] == NOW
    assert updated("DeviceTaintRule", rule, spec__taint__effect="NoExecute")["spec"]["taint"]["timeAdded"] != NOW


@changes_in("1.36", before=True, after=False)
def test_write_to_a_service_cidr_ignores_its_status():
    status = {"conditions": [{"type": "Ready", "status": "True", "reason": "a", "lastTransitionTime": NOW}]}
    changed = updated("ServiceCIDR", created("ServiceCIDR", named({"cidrs": ["10.1.0.0/16"]})), status=status)
    return bool(changed["status"].get("conditions"))


def device_claim(**request: Any) -> dict[str, Any]:
    return named({"devices": {"requests": [{"name": "a", **request}]}})


def device_slice(**spec: Any) -> dict[str, Any]:
    return named({"driver": "a", "nodeName": "a", "pool": {"name": "a", "resourceSliceCount": 1}, **spec})


def restarted(action: str) -> dict[str, Any]:
    rules = [{"action": action, "exitCodes": {"operator": "In", "values": [1]}}]
    return pod({"restartPolicy": "Never", "restartPolicyRules": rules})


FROM_FILE = {"env": [{"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "a", "path": "a", "key": "A"}}}]}
COUNTERS = [{"name": "a", "counters": {"a": {"value": "1"}}}]
# A text in an object -> the first version that stores it by default, the kind, and the object
NEW_DEFAULTS = {
    "hostUsers": ("1.33", "Pod", pod(hostUsers=False)),
    "adminAccess": ("1.34", "ResourceClaim", device_claim(exactly={"deviceClassName": "a", "adminAccess": True})),
    "firstAvailable": ("1.34", "ResourceClaim", device_claim(firstAvailable=[{"name": "a", "deviceClassName": "a"}])),
    "limits": ("1.34", "Pod", pod(resources={"limits": {"cpu": "1"}})),
    "fileKeyRef": ("1.35", "Pod", pod(FROM_FILE, volumes=[{"name": "a", "emptyDir": {}}])),
    "hostnameOverride": ("1.35", "Pod", pod(hostnameOverride="a")),
    "nodeAllocatableUpdatePeriodSeconds": ("1.35", "CSIDriver", named({"nodeAllocatableUpdatePeriodSeconds": 10})),
    "restartPolicyRules": ("1.35", "Pod", restarted("Restart")),
    "RestartAllContainers": ("1.36", "Pod", restarted("RestartAllContainers")),
    "allowMultipleAllocations": (
        "1.36", "ResourceSlice", device_slice(devices=[{"name": "a", "allowMultipleAllocations": True}])
    ),
    "extendedResourceName": ("1.36", "DeviceClass", named({"extendedResourceName": "a.example/a"})),
    "sharedCounters": ("1.36", "ResourceSlice", device_slice(sharedCounters=COUNTERS)),
    "taints": (
        "1.36", "ResourceSlice", device_slice(devices=[{"name": "a", "taints": [{"key": "a", "effect": "NoSchedule"}]}])
    ),
    "preventPodSchedulingIfMissing": ("1.37", "CSIDriver", named({"preventPodSchedulingIfMissing": True})),
}  # fmt: skip


@pytest.mark.parametrize("text", NEW_DEFAULTS)
def test_field_is_stored_from_the_version_that_enables_it(text):
    since, kind, obj = NEW_DEFAULTS[text]
    probe = changes_in(since, before=False, after=True)
    probe(lambda: not errors(kind, obj) and text in str(created(kind, obj)["spec"]))()


@holds_in("1.37", [["spec.containers[0].securityContext"], "b"])
def test_update_keeps_sys_admin_without_privilege_escalation():
    context = {"allowPrivilegeEscalation": False, "capabilities": {"add": ["CAP_SYS_ADMIN"]}}
    stored = created("Pod", pod())
    stored["spec"]["containers"][0]["securityContext"] = context
    changed = updated("Pod", stored, spec__containers__0__image="b")
    return [list(errors("Pod", pod({"securityContext": context}))), changed["spec"]["containers"][0]["image"]]


@holds_in("1.34", [[], ["spec.resources.limits[hugepages-2Mi]"]])
def test_pod_level_huge_pages_bound_the_sum_of_the_containers():
    def limits(amount: str) -> dict[str, Any]:
        return {"resources": {"limits": {"memory": "1Gi", "hugepages-2Mi": amount}}}

    containers = [
        CONTAINER | {"name": name, "resources": {"limits": {"cpu": "1", "hugepages-2Mi": "2Mi"}}} for name in "ab"
    ]
    found = [errors("Pod", pod(containers=containers, **limits(amount))) for amount in ("4Mi", "2Mi")]
    return [[path for path in paths if ".limits" in path] for paths in found]


@holds_in("1.34", [[], ["status.devices[0].networkData.ips[0]"], ["status.devices[0].networkData.ips[0]"]])
def test_addresses_of_a_device_are_validated_strictly():
    identity = {"driver": "a", "pool": "a", "device": "a"}
    allocation = {"devices": {"results": [{"request": "a", **identity}]}}
    claim = device_claim(exactly={"deviceClassName": "a"})
    statuses = [
        {"allocation": allocation, "devices": [identity | {"networkData": {"ips": [address]}}]}
        for address in ("10.0.0.1/24", "010.0.0.1/24", "2001:DB8::1/64")
    ]
    return [list(errors("ResourceClaim", claim, status)) for status in statuses]


@changes_in("1.33", before={"spec.selectors[0].cel.expression": "Forbidden: too complex, exceeds cost limit"}, after={})
def test_cost_of_a_selector_assumes_the_length_of_an_attribute():
    selector = {"cel": {"expression": "device.attributes['a'].a.contains(device.attributes['a'].b)"}}
    return errors("DeviceClass", named({"selectors": [selector]}))


@changes_in(
    "1.37",
    before=[{}, {}],
    after=[{"min": "must be greater than or equal to 0"}, {"max": "must not be larger than 9223372036854775807"}],
)
def test_capacity_range_with_a_step_fits_in_63_bits():
    def problems(**limits: str) -> dict[str, str]:
        policy = {"default": "1", "validRange": {"min": "1", "step": "1"} | limits}
        capacity = {"a": {"value": "1e20", "requestPolicy": policy}}
        devices = [{"name": "a", "allowMultipleAllocations": True, "capacity": capacity}]
        found = errors("ResourceSlice", device_slice(devices=devices))
        return {path.rpartition(".")[2]: message.rpartition(": ")[2] for path, message in found.items()}

    assert problems(max="9223372036854775807") == {}
    return [problems(min="-1"), problems(max="9223372036854775808")]


@changes_in("1.33", before=None, after="Recursive")
def test_selinux_change_policy_is_stored():
    stored = created("Pod", pod(securityContext={"seLinuxChangePolicy": "Recursive"}))
    return stored["spec"]["securityContext"].get("seLinuxChangePolicy")
