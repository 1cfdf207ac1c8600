"""The table of built-in admission plugins. `chain` runs it for every write, whether alone or in a batch.

A row is one step of a plugin. Within a phase, steps run in the order of the table, which is that of Kubernetes.

Two checks enclose the chain and have no row: a new object's namespace is checked or provisioned before it
(`namespace_lifecycle`), and quota is charged after it, in the write's transaction (`resource_quota`). A batch declines
a write that needs either.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from functools import lru_cache
from typing import Any, NamedTuple

from kubus.actors.apiserver.admission.attributes import CREATE, DELETE, UPDATE, AdmissionAttributes
from kubus.actors.apiserver.admission.plugins import (
    builtin_addons,
    certificates,
    claim_status_access,
    device_admin_access,
    event_rate_limit,
    limit_ranger,
    namespace_lifecycle,
    networking,
    node_restriction,
    owner_references,
    persistent_volumes,
    pod_placement,
    pod_runtime,
    priority,
    rbac,
    service_account,
    taints_and_topology,
    tolerations,
)
from kubus.actors.apiserver.admission.pod_security import plugin as pod_security
from kubus.api.addons import ADDON_NAMESPACES

MAX_CACHED_SELECTIONS = 1024  # more than the built-in resources need; custom resources are unlimited


class Phase(Enum):
    MUTATE = auto()  # before policies and webhooks, and possibly again after them, so a step must be idempotent
    ADMIT = auto()  # once, on an object that is not validated yet; a step may change only a new object
    VALIDATE = auto()  # on a valid object, which a step must not change


@dataclass(frozen=True, slots=True)
class Step:
    """One step of an admission plugin.

    `resources` have the syntax of a webhook's rules: `pods`, `pods/status`, `pods/*`, `*` or `*/*`. A wildcard does not
    match a subresource whose body is of another kind, such as `pods/binding`. `run` receives the attributes, the object
    (None for DELETE) and the stored object (None for CREATE). It may be asynchronous, and raises ApiError to deny.
    """

    plugin: str
    operations: Collection[str]
    resources: Collection[str]
    run: Callable[[AdmissionAttributes, Any, Any], Awaitable[None] | None]
    is_optional: bool = False  # runs only if the config enables the plugin
    is_for_nodes: bool = False  # runs only for the requests of kubelets
    is_for_addons: bool = False  # runs only in the namespaces of the built-in add-ons
    traverses_object: bool = False  # a synchronous step that runs in a thread for a large object


def _with_subresources(resources: Iterable[str]) -> list[str]:
    return [f"{resource}/*" for resource in resources]


_WRITE = (CREATE, UPDATE)
_PVCS, _PRIORITY_CLASSES = "persistentvolumeclaims", "priorityclasses.scheduling.k8s.io"

# fmt: off
PLUGINS: dict[Phase, list[Step]] = {
    Phase.MUTATE: [
        Step("LimitRanger", [CREATE], ["pods"], limit_ranger.apply_limit_range_defaults),
        Step("LimitRanger", [UPDATE], ["pods/resize"], limit_ranger.apply_defaults_to_resize),
        Step("ServiceAccount", [CREATE], ["pods"], service_account.apply_service_account),
        Step("TaintNodesByCondition", [CREATE], ["nodes"], taints_and_topology.add_not_ready_taint),
        Step("AlwaysPullImages", _WRITE, ["pods", "pods/ephemeralcontainers"], pod_runtime.force_image_pulls,
             is_optional=True, traverses_object=True),
        Step("PodNodeSelector", [CREATE], ["pods"], pod_placement.add_namespace_selector, is_optional=True),
        Step("Priority", [CREATE], ["pods"], priority.set_pod_priority),
        Step("Priority", [UPDATE], ["pods"], priority.restore_pod_priority),
        Step("DefaultTolerationSeconds", _WRITE, ["pods"], taints_and_topology.add_default_tolerations),
        Step("PodTolerationRestriction", _WRITE, ["pods"], tolerations.add_namespace_tolerations, is_optional=True,
             traverses_object=True),
        Step("ExtendedResourceToleration", _WRITE, ["pods"], tolerations.tolerate_extended_resources, is_optional=True,
             traverses_object=True),
        Step("DefaultStorageClass", [CREATE], [_PVCS], persistent_volumes.set_default_storage_class),
        Step("StorageObjectInUseProtection", [CREATE], persistent_volumes.PROTECTION_FINALIZERS,
             persistent_volumes.add_protection_finalizer),
        Step("RuntimeClass", [CREATE], ["pods"], pod_runtime.apply_runtime_class, traverses_object=True),
        Step("DefaultIngressClass", [CREATE], [networking.INGRESS_RESOURCE], networking.set_default_ingress_class),
        Step("PodTopologyLabels", [CREATE], ["pods", "pods/binding"], taints_and_topology.copy_topology_labels),
        Step("BuiltinAddons", [CREATE], builtin_addons.HELM_KEYS, builtin_addons.offer_to_helm, is_for_addons=True),
        Step("BuiltinAddons", [UPDATE], ["deployments.apps", "deployments.apps/scale"],
             builtin_addons.keep_field_managers, is_for_addons=True),
        Step("BuiltinAddons", _WRITE, ["services"], builtin_addons.keep_dns_address, is_for_addons=True),
    ],
    Phase.ADMIT: [
        Step("NamespaceLifecycle", [DELETE], ["namespaces"], namespace_lifecycle.admit_delete),
        Step("SystemPriorityClasses", [DELETE], [_PRIORITY_CLASSES], priority.admit_delete),
        Step("PrivilegeEscalation", _WRITE, rbac.RESOURCES, rbac.deny_privilege_escalation),
        Step("CertificateSubjectRestriction", [CREATE], [certificates.CSR_RESOURCE], certificates.admit_create),
        Step("CertificateApproval", [UPDATE], [f"{certificates.CSR_RESOURCE}/*"], certificates.admit_update),
        Step("NodeRestriction", [CREATE], ["*"], node_restriction.admit_create, is_for_nodes=True),
        Step("NodeRestriction", [CREATE], ["serviceaccounts/token"], node_restriction.admit_token_request,
             is_for_nodes=True),
        Step("NodeRestriction", [UPDATE], _with_subresources(["nodes", "pods", _PVCS]), node_restriction.admit_update,
             is_for_nodes=True),
        Step("NodeRestriction", [DELETE], ["pods"], node_restriction.admit_delete, is_for_nodes=True),
    ],
    Phase.VALIDATE: [
        Step("NamespaceExists", [*_WRITE, DELETE], ["*/*"], namespace_lifecycle.check_exists, is_optional=True),
        Step("LimitPodHardAntiAffinityTopology", _WRITE, ["pods"], pod_placement.check_anti_affinity_topology,
             is_optional=True),
        Step("LimitRanger", _WRITE, ["pods", "pods/resize", _PVCS], limit_ranger.check_limit_ranges),
        Step("ServiceAccount", [CREATE], ["pods"], service_account.check_secret_references, traverses_object=True),
        Step("ServiceAccount", [UPDATE], ["pods/ephemeralcontainers"], service_account.check_ephemeral_containers,
             traverses_object=True),
        Step("PodSecurity", _WRITE, ["pods/*"], pod_security.check_pod, traverses_object=True),
        Step("PodSecurity", _WRITE, pod_security.WORKLOAD_RESOURCES, pod_security.check_workload,
             traverses_object=True),
        Step("PodSecurity", _WRITE, ["namespaces/*"], pod_security.check_namespace),
        Step("PodNodeSelector", [CREATE], ["pods"], pod_placement.check_node_selector, is_optional=True),
        Step("Priority", _WRITE, [_PRIORITY_CLASSES], priority.check_single_default_class),
        Step("PodTolerationRestriction", _WRITE, ["pods"], tolerations.check_whitelist, is_optional=True,
             traverses_object=True),
        Step("EventRateLimit", _WRITE, ["events"], event_rate_limit.check_event_rate, is_optional=True),
        Step("DeviceAdminAccess", _WRITE, _with_subresources(device_admin_access.CLAIM_RESOURCES),
             device_admin_access.check_admin_access),
        Step("ResourceClaimStatusAccess", [UPDATE], [f"{device_admin_access.CLAIMS}/status"],
             claim_status_access.check_status_access),
        Step("OwnerReferencesPermissionEnforcement", _WRITE, ["*/*"], owner_references.check_permissions,
             is_optional=True),
        Step("PersistentVolumeClaimResize", [UPDATE], [_PVCS], persistent_volumes.check_claim_resize),
        Step("CertificateSigning", [UPDATE], [f"{certificates.POD_REQUESTS}/status"],
             certificates.check_pod_request_update),
        Step("ClusterTrustBundleAttest", _WRITE, [certificates.TRUST_BUNDLES], certificates.check_trust_bundle),
        Step("DenyServiceExternalIPs", _WRITE, ["services"], networking.deny_new_external_ips, is_optional=True),
        Step("NodeDeclaredFeatureValidator", [UPDATE], ["pods/resize"], pod_runtime.check_node_supports_resize),
        Step("PodResizeValidator", [UPDATE], ["pods/resize"], pod_runtime.check_resize_is_feasible),
        Step("BuiltinAddons", [*_WRITE, DELETE], ["configmaps"], builtin_addons.warn_about_config_map,
             is_for_addons=True),
        Step("BuiltinAddons", [UPDATE, DELETE], [*builtin_addons.WORKLOADS, "deployments.apps/scale"],
             builtin_addons.warn_about_workload, is_for_addons=True),
    ],
}
# fmt: on


class Selection(NamedTuple):
    """The steps of each phase that apply to a request."""

    mutating: tuple[Step, ...]
    admitting: tuple[Step, ...]
    validating: tuple[Step, ...]


NO_STEPS = Selection((), (), ())


def steps_for(attrs: AdmissionAttributes) -> Selection:
    settings, is_node = attrs.deps.admission, bool(attrs.identity.nodes)
    return select_steps(
        attrs.resource.group_resource, attrs.subresource, attrs.operation, is_node, settings.plugins, settings.disabled,
        attrs.namespace in ADDON_NAMESPACES,
    )  # fmt: skip


@lru_cache(maxsize=MAX_CACHED_SELECTIONS)
def select_steps(
    resource: str,
    subresource: str,
    operation: str,
    is_node: bool,
    enabled: frozenset[str],
    disabled: frozenset[str],
    has_addons: bool = False,
) -> Selection:
    patterns = {f"{resource}/{subresource}"} if subresource else {resource, "*"}
    if not subresource or operation == UPDATE:
        patterns |= {f"{resource}/*", "*/*"}

    def applies(step: Step) -> bool:
        is_enabled = step.plugin in enabled if step.is_optional else step.plugin not in disabled
        matches = operation in step.operations and not patterns.isdisjoint(step.resources)
        return is_enabled and matches and (is_node or not step.is_for_nodes) and (has_addons or not step.is_for_addons)

    return Selection(*(tuple(filter(applies, PLUGINS[phase])) for phase in Phase))
