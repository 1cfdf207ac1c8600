"""Validation rules for the API types that several kinds contain, such as a label selector or a volume source.

`validation.walk` applies the rules while it traverses an object. Each key is `group.Type` or `group.Type.field`, as in
the OpenAPI definition names. A rule for a type runs in addition to the rules for its fields. A rule for a field runs
only if the field is present, and the traversal then does not descend into that field.
"""

from kubus.actors.apiserver.resources.kinds.access.flow_control import validate_flow_control_conditions
from kubus.actors.apiserver.resources.kinds.admission.admission_policy import (
    validate_expression_warning,
    validate_param_kind,
    validate_resource_names,
)
from kubus.actors.apiserver.resources.kinds.pods import containers, operating_systems, placement, resource_lists
from kubus.actors.apiserver.resources.kinds.status_strategy import validate_conditions
from kubus.actors.apiserver.resources.kinds.storage import storage, volume_sources
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.resources.validation.metadata import validate_labels, validate_template_metadata
from kubus.api import features, names
from kubus.api.errors import Cause

_LABEL, _SUBDOMAIN = field.rule_from_name_check(names.dns_label), field.rule_from_name_check(names.dns_subdomain)
_QUALIFIED_NAME_RULE = field.rule_from_name_check(names.qualified_name)
_USER_ID_RULE = field.range_rule(0, containers.MAX_USER_ID)


def _validate_reported_uid(uid: int, path: str) -> list[Cause]:
    rule = field.range_rule(0, 2**32 - 1) if features.enabled("UnsignedUidInStatus") else _USER_ID_RULE
    return rule(uid, path)


def _validate_selinux_change_policy(policy: str, path: str) -> list[Cause]:
    return field.one_of(
        path, policy, ("MountOption", "Recursive") if features.enabled("SELinuxMount") else ("Recursive",)
    )


TYPE_RULES: dict[str, field.ValidationRule] = {
    **volume_sources.VOLUME_SOURCE_RULES,
    # Selectors
    "meta.LabelSelector": placement.validate_label_selector,
    "core.NodeSelector": placement.validate_node_selector,
    "node.Scheduling.nodeSelector": validate_labels,
    # Embedded metadata and specs
    "core.PersistentVolumeClaimTemplate.metadata": validate_template_metadata,
    "resource.ResourceClaimTemplateSpec.metadata": validate_template_metadata,
    "core.PersistentVolumeClaimSpec": storage.validate_pvc_spec,
    # Conditions
    "admissionregistration.ValidatingAdmissionPolicyStatus.conditions": validate_conditions,
    "policy.PodDisruptionBudgetStatus.conditions": validate_conditions,
    "flowcontrol.FlowSchemaStatus.conditions": validate_flow_control_conditions,
    "flowcontrol.PriorityLevelConfigurationStatus.conditions": validate_flow_control_conditions,
    "apiregistration.APIServiceCondition": lambda condition, at: field.one_of(
        f"{at}.status", condition.get("status", ""), ("True", "False", "Unknown"), keep_order=True
    ),
    # Resource names and quantities
    "core.PodSpec.overhead": resource_lists.validate_overhead,
    "node.Overhead.podFixed": lambda value, _: resource_lists.validate_overhead(value, "overhead"),
    "core.ResourceQuotaSpec.hard": resource_lists.validate_quota_list,
    "core.ResourceQuotaStatus.hard": resource_lists.validate_quota_list,
    "core.ResourceQuotaStatus.used": resource_lists.validate_quota_list,
    "resource.CounterRequirement": lambda counter, at: field.validate_union(counter, at, ("value", "valueFrom")),
    # Pods
    "core.AppArmorProfile": containers.validate_apparmor_profile,
    "core.SeccompProfile": containers.validate_seccomp_profile,
    "core.WindowsSecurityContextOptions": operating_systems.validate_windows_options,
    "core.SecurityContext.procMount": field.enum_rule("Default", "Unmasked"),
    "core.SecurityContext.runAsGroup": _USER_ID_RULE,
    "core.SecurityContext.runAsUser": _USER_ID_RULE,
    "core.PodSecurityContext.fsGroup": _USER_ID_RULE,
    "core.PodSecurityContext.runAsGroup": _USER_ID_RULE,
    "core.PodSecurityContext.runAsUser": _USER_ID_RULE,
    "core.PodSecurityContext.supplementalGroups": containers.validate_group_ids,
    "core.PodSecurityContext.fsGroupChangePolicy": field.enum_rule("Always", "OnRootMismatch"),
    "core.PodSecurityContext.supplementalGroupsPolicy": field.enum_rule("Merge", "Strict"),
    "core.PodSecurityContext.seLinuxChangePolicy": _validate_selinux_change_policy,
    "core.PodSchedulingGroup.podGroupName": _SUBDOMAIN,
    "core.PodSpec.nodeName": _SUBDOMAIN,
    "core.PodSpec.preemptionPolicy": placement.validate_preemption_policy,
    "core.PodSpec.priorityClassName": _SUBDOMAIN,
    "core.PodSpec.runtimeClassName": _SUBDOMAIN,
    "core.PodSpec.serviceAccountName": _SUBDOMAIN,
    "core.PodReadinessGate.conditionType": _QUALIFIED_NAME_RULE,
    "core.ConfigMapVolumeSource.defaultUser": _USER_ID_RULE,
    "core.SecretVolumeSource.defaultUser": _USER_ID_RULE,
    "core.DownwardAPIVolumeSource.defaultUser": _USER_ID_RULE,
    "core.ProjectedVolumeSource.defaultUser": _USER_ID_RULE,
    "core.KeyToPath.user": _USER_ID_RULE,
    "core.DownwardAPIVolumeFile.user": _USER_ID_RULE,
    "core.ServiceAccountTokenProjection.user": _USER_ID_RULE,
    "core.ClusterTrustBundleProjection.user": _USER_ID_RULE,
    "core.PodCertificateProjection.user": _USER_ID_RULE,
    "core.LinuxContainerUser.gid": _USER_ID_RULE,
    "core.LinuxContainerUser.uid": _validate_reported_uid,
    "core.LinuxContainerUser.supplementalGroups": containers.validate_group_ids,
    # Admission policies
    "admissionregistration.ExpressionWarning": validate_expression_warning,
    "admissionregistration.NamedRuleWithOperations.resourceNames": validate_resource_names,
    "admissionregistration.ParamKind": validate_param_kind,
    # Networking
    "core.EndpointAddress.hostname": _LABEL,
    "core.EndpointAddress.nodeName": _SUBDOMAIN,
    "core.EndpointPort.appProtocol": _QUALIFIED_NAME_RULE,
    "core.ServicePort.appProtocol": _QUALIFIED_NAME_RULE,
    "discovery.Endpoint.hostname": _LABEL,
    "discovery.Endpoint.nodeName": _SUBDOMAIN,
    "discovery.EndpointPort.appProtocol": _QUALIFIED_NAME_RULE,
    "networking.IngressSpec.ingressClassName": _SUBDOMAIN,
    "networking.IngressTLS.secretName": _SUBDOMAIN,
}

# Of these fields of a type, only the first one that is set is validated. The kind's strategy rejects the others.
UNION_MEMBERS = {
    "core.PersistentVolumeSpec": volume_sources.PERSISTENT_VOLUME_TYPES,
    "core.Volume": volume_sources.POD_VOLUME_TYPES,
    "storage.VolumeAttachmentSource": ("persistentVolumeName", "inlineVolumeSpec"),
}

# The traversal skips these fields, in spite of their schema or type.
UNCHECKED_FIELDS = frozenset({
    # The rule of an enclosing type or the strategy validates these.
    "apiextensions.CustomResourceDefinitionVersion.additionalPrinterColumns",
    "apps.StatefulSetSpec.volumeClaimTemplates",
    "autoscaling.HorizontalPodAutoscalerSpec.metrics",
    "core.AppArmorProfile.type",
    "core.SeccompProfile.type",
    "core.NodeSelectorRequirement.key",
    "core.NodeSelectorRequirement.operator",
    "core.PodSchedulingGate.name",
    "core.PodSpec.volumes",
    "core.ContainerResizePolicy.resourceName",
    "core.ContainerResizePolicy.restartPolicy",
    "core.HTTPHeader.name",
    "core.NodeSpec.taints",
    "core.ResourceClaim.name",
    "resource.ResourceClaimSpec.devices",
    "core.ScopeSelector.matchExpressions",
    "core.Volume.name",
    "core.PersistentVolumeClaimSpec.dataSource",
    "core.PersistentVolumeClaimSpec.dataSourceRef",
    "core.EnvVarSource.resourceFieldRef",
    "core.DownwardAPIVolumeFile.resourceFieldRef",
    "events.Event.eventTime",
    "meta.LabelSelectorRequirement.key",
    "meta.LabelSelectorRequirement.operator",
    "networking.HTTPIngressPath.backend",
    "resource.AllocationResult.nodeSelector",
    "resource.CELDeviceSelector.expression",
    # Kubernetes neither requires nor validates these.
    "autoscaling.MetricIdentifier.selector",
    "batch.JobTemplateSpec.metadata",
    "core.PersistentVolumeClaim.metadata",
    "core.PersistentVolumeClaim.status",
    "core.PodTemplateSpec.metadata",
    "core.Event.involvedObject",
    "core.NodeSpec.configSource",
    "core.PreferredSchedulingTerm.preference",
    "core.ScaleIOPersistentVolumeSource.secretRef",
    "core.ScaleIOVolumeSource.secretRef",
    "discovery.ForZone.name",
    "events.Event.series",
    "meta.GroupResource.group",
    "resource.Counter.value",
    "resource.DeviceCapacity.value",
})  # fmt: skip
