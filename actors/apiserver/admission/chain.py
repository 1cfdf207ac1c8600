"""The admission chain: mutating steps run before object validation, and validating steps run after it.

The order is the same as in Kubernetes. Built-in plugins read the watch cache and wait only for a namespace or
ServiceAccount that does not exist yet. In each phase, policies and webhooks run after the built-in plugins. If no
policy or webhook is configured, that step only compares two revisions. When a webhook changes the object, the built-in
plugins run again. ResourceQuota is charged separately, in the transaction that writes the object.
"""

from kubus.actors.apiserver.admission.attributes import CREATE, DELETE, UPDATE, AdmissionAttributes
from kubus.actors.apiserver.admission.dynamic import DynamicAdmission
from kubus.actors.apiserver.admission.plugins import (
    certificates,
    claim_status_access,
    device_admin_access,
    limit_ranger,
    namespace_lifecycle,
    networking,
    node_restriction,
    owner_references,
    persistent_volumes,
    pod_runtime,
    priority,
    rbac,
    service_account,
    taints_and_topology,
)
from kubus.actors.apiserver.admission.plugins.settings import (
    ALWAYS_PULL_IMAGES,
    DENY_SERVICE_EXTERNAL_IPS,
    OWNER_REFERENCES,
)
from kubus.actors.apiserver.admission.pod_security import plugin as pod_security
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.api.meta import Object

_LIMIT_RANGE_RESOURCES = frozenset({"pods", "persistentvolumeclaims"})
_PRIORITY_CLASSES = "priorityclasses.scheduling.k8s.io"
_RESOURCES_WITH_PLUGINS = frozenset(
    {
        "namespaces",
        "nodes",
        certificates.CSR_RESOURCE,
        certificates.TRUST_BUNDLES,
        *device_admin_access.CLAIM_RESOURCES,
        networking.INGRESS_RESOURCE,
        *persistent_volumes.PROTECTION_FINALIZERS,
        _PRIORITY_CLASSES,
        *_LIMIT_RANGE_RESOURCES,
        *pod_security.WORKLOAD_RESOURCES,
    }
)


def can_skip_admission(hooks: DynamicAdmission, attrs: AdmissionAttributes) -> bool:
    """Return whether no admission plugin, policy or webhook applies to a create request."""
    resource = attrs.resource
    return (
        not attrs.identity.nodes
        and resource.group != rbac.GROUP
        and resource.group_resource not in _RESOURCES_WITH_PLUGINS
        and not attrs.deps.admission.plugins
        and not hooks.may_have_matching_hooks(attrs)
    )


async def has_mutators(hooks: DynamicAdmission, attrs: AdmissionAttributes) -> bool:
    """Return whether a mutating policy or webhook matches a request. Raises ApiError."""
    await hooks.wait_until_compiled(attrs)
    return hooks.has_mutators(attrs)


async def run_mutators(hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, old: Object | None) -> None:
    """Run the mutating plugins, policies and webhooks on a defaulted object. Raises ApiError if denied.

    As in Kubernetes, this precedes the fields that the server sets. Webhooks rely on that: they recognize a new object
    by its empty creationTimestamp, and can read a status that the server will discard.
    """
    if old is None:
        await _run_mutating_plugins(attrs, obj)
    elif attrs.resource.group_resource == "pods":
        await _run_pod_update_plugins(attrs, obj, old)
    await hooks.mutate(attrs, obj, old, _run_mutating_plugins if old is None else None)


async def admit_create(hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, *, is_mutated: bool) -> None:
    """Run the built-in plugins for a new object. Raises ApiError if denied. The caller checks the namespace first.

    `is_mutated` means that `run_mutators` has already run the mutating ones.
    """
    attrs.operation = CREATE
    await hooks.wait_until_compiled(attrs)
    if not is_mutated:
        await _run_mutating_plugins(attrs, obj)
    if attrs.resource.group == rbac.GROUP:
        await rbac.deny_privilege_escalation(attrs, obj, None)
    elif attrs.resource.group_resource == certificates.CSR_RESOURCE:
        certificates.admit_create(attrs, obj)
    if attrs.identity.nodes and _is_enabled(attrs, "NodeRestriction"):
        node_restriction.admit_create(attrs, obj)


async def admit_update(hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, old: Object) -> None:
    """Run the built-in plugins for an update. Raises ApiError if denied."""
    attrs.operation = UPDATE
    await hooks.wait_until_compiled(attrs)
    if attrs.resource.group == rbac.GROUP:
        await rbac.deny_privilege_escalation(attrs, obj, old)
    elif attrs.resource.group_resource == certificates.CSR_RESOURCE:
        certificates.admit_update(attrs, obj, old)
    elif attrs.resource.group_resource == "pods":
        await _run_pod_update_plugins(attrs, obj, old)
    if attrs.identity.nodes and _is_enabled(attrs, "NodeRestriction"):
        node_restriction.admit_update(attrs, obj, old)


async def run_validating_admission(
    hooks: DynamicAdmission, attrs: AdmissionAttributes, obj: Object, old: Object | None
) -> None:
    """Run validating admission on an object that is defaulted and valid. Raises ApiError if denied."""
    group_resource = attrs.resource.group_resource
    disabled = attrs.deps.admission.disabled
    if group_resource in _LIMIT_RANGE_RESOURCES and attrs.subresource in ("", limit_ranger.RESIZE_SUBRESOURCE):
        if "LimitRanger" not in disabled:
            await limit_ranger.check_limit_ranges(attrs, obj)
        is_claim = group_resource == "persistentvolumeclaims"
        if old is not None and is_claim and "PersistentVolumeClaimResize" not in disabled:
            persistent_volumes.check_claim_resize(attrs, obj, old)
        if old is not None and attrs.subresource and "NodeDeclaredFeatureValidator" not in disabled:
            pod_runtime.check_node_supports_resize(attrs, obj["spec"], old["spec"])
    if group_resource == "pods" and "PodSecurity" not in disabled:
        await offload_if_large(attrs.size_bytes, pod_security.check_pod, attrs, obj, old)
    elif group_resource in pod_security.WORKLOAD_RESOURCES and "PodSecurity" not in disabled:
        await offload_if_large(attrs.size_bytes, pod_security.check_workload, attrs, obj)
    elif group_resource == "namespaces" and "PodSecurity" not in disabled:
        await pod_security.check_namespace(attrs, obj, old)
    elif group_resource == _PRIORITY_CLASSES and "Priority" not in disabled:
        priority.check_single_default_class(attrs, obj)
    elif group_resource in device_admin_access.CLAIM_RESOURCES:
        await device_admin_access.check_admin_access(attrs, obj, old)
    elif group_resource == certificates.TRUST_BUNDLES and "ClusterTrustBundleAttest" not in disabled:
        certificates.check_trust_bundle(attrs, obj, old)
    elif _must_deny_external_ips(attrs):
        networking.deny_new_external_ips(attrs, obj, old)
    if old is not None and attrs.subresource == "status":
        if group_resource == device_admin_access.CLAIMS:
            await claim_status_access.check_status_access(attrs, obj, old)
        elif group_resource == certificates.POD_REQUESTS:
            certificates.check_pod_request_update(attrs, obj, old)
    if OWNER_REFERENCES in attrs.deps.admission.plugins:
        await owner_references.check_permissions(attrs, obj, old)
    if hooks.has_validators(attrs):
        await hooks.validate(attrs, obj, old)


async def admit_delete(hooks: DynamicAdmission, attrs: AdmissionAttributes, old: Object) -> None:
    """Run admission for a delete request. Raises ApiError if denied."""
    attrs.operation = DELETE
    await hooks.wait_until_compiled(attrs)
    if attrs.resource.group_resource == "namespaces" and _is_enabled(attrs, "NamespaceLifecycle"):
        namespace_lifecycle.admit_delete(attrs)
    elif attrs.resource.group_resource == _PRIORITY_CLASSES:
        priority.admit_delete(attrs)
    if attrs.identity.nodes and _is_enabled(attrs, "NodeRestriction"):
        node_restriction.admit_delete(attrs, old)
    if attrs.verb == "create":  # policies and webhooks have already admitted the Eviction
        return
    if hooks.has_mutators(attrs):
        await hooks.mutate(attrs, None, old, None)
    if hooks.has_validators(attrs):
        await hooks.validate(attrs, None, old)


async def admit_subresource_body(hooks: DynamicAdmission, attrs: AdmissionAttributes, body: Object) -> None:
    """Run policies and webhooks on the body of a subresource request, such as a Binding or exec options.

    The operation is CREATE or CONNECT. Raises ApiError if denied.
    """
    await hooks.wait_until_compiled(attrs)
    if hooks.has_mutators(attrs):
        await hooks.mutate(attrs, body, None, None)
    if hooks.has_validators(attrs):
        await hooks.validate(attrs, body, None)


def _is_enabled(attrs: AdmissionAttributes, plugin: str) -> bool:
    return plugin not in attrs.deps.admission.disabled


def _must_deny_external_ips(attrs: AdmissionAttributes) -> bool:
    is_service = attrs.resource.group_resource == "services" and not attrs.subresource
    return is_service and DENY_SERVICE_EXTERNAL_IPS in attrs.deps.admission.plugins


async def _run_mutating_plugins(attrs: AdmissionAttributes, obj: Object) -> None:
    """Run the built-in mutating plugins on a new object. Each plugin must be idempotent, because it may run twice."""
    group_resource, disabled = attrs.resource.group_resource, attrs.deps.admission.disabled
    if group_resource == "pods":
        await _run_mutating_pod_plugins(attrs, obj)
    elif group_resource == "nodes" and "TaintNodesByCondition" not in disabled:
        taints_and_topology.add_not_ready_taint(obj)
    elif group_resource == "persistentvolumeclaims" and "DefaultStorageClass" not in disabled:
        persistent_volumes.set_default_storage_class(attrs, obj)
    elif group_resource == networking.INGRESS_RESOURCE and "DefaultIngressClass" not in disabled:
        networking.set_default_ingress_class(attrs, obj)
    if group_resource in persistent_volumes.PROTECTION_FINALIZERS and "StorageObjectInUseProtection" not in disabled:
        persistent_volumes.add_protection_finalizer(group_resource, obj)


async def _run_mutating_pod_plugins(attrs: AdmissionAttributes, pod: Object) -> None:
    disabled, spec = attrs.deps.admission.disabled, pod.setdefault("spec", {})
    if "LimitRanger" not in disabled:
        await limit_ranger.apply_limit_range_defaults(attrs, pod)
    if "ServiceAccount" not in disabled:
        await service_account.apply_service_account(attrs, pod)
    if "Priority" not in disabled:
        priority.set_pod_priority(attrs, pod)
    if "DefaultTolerationSeconds" not in disabled:
        taints_and_topology.add_default_tolerations(spec, attrs.deps.config.controllers.pod_eviction_toleration_s)
    if "RuntimeClass" not in disabled:
        pod_runtime.apply_runtime_class(attrs, pod)
    taints_and_topology.copy_topology_labels(attrs, pod, spec.get("nodeName", ""))
    if ALWAYS_PULL_IMAGES in attrs.deps.admission.plugins:
        await offload_if_large(attrs.size_bytes, pod_runtime.force_image_pulls, spec, None)


async def _run_pod_update_plugins(attrs: AdmissionAttributes, pod: Object, old: Object) -> None:
    if not attrs.subresource and pod["spec"] != old["spec"]:
        _restore_priority_and_tolerations(attrs, pod, old)
    if ALWAYS_PULL_IMAGES in attrs.deps.admission.plugins:
        await offload_if_large(attrs.size_bytes, pod_runtime.force_image_pulls, pod["spec"], old["spec"])
    if attrs.subresource == limit_ranger.RESIZE_SUBRESOURCE and _is_enabled(attrs, "LimitRanger"):
        # A resize cannot change the annotation that lists the defaults.
        await limit_ranger.apply_limit_range_defaults(attrs, {"metadata": {}, "spec": pod["spec"]})


def _restore_priority_and_tolerations(attrs: AdmissionAttributes, pod: Object, old: Object) -> None:
    """Restore the priority and default tolerations of a Pod if an update, such as `kubectl replace`, omits them."""
    spec = pod["spec"]
    for name in ("priority", "preemptionPolicy"):
        if name in old["spec"] and _is_enabled(attrs, "Priority"):
            spec.setdefault(name, old["spec"][name])
    if _is_enabled(attrs, "DefaultTolerationSeconds"):
        taints_and_topology.add_default_tolerations(spec, attrs.deps.config.controllers.pod_eviction_toleration_s)
    if spec == old["spec"] and "generation" in pod["metadata"]:
        pod["metadata"]["generation"] = old["metadata"].get("generation", 1)
