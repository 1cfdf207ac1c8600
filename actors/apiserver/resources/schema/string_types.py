"""The named Go types of common string fields, which decoding errors show. The OpenAPI schemas do not have them."""

_TYPE_NAMES = {  # by `Struct.field`, or by a field name that has the same type in all structs
    "accessModes": "PersistentVolumeAccessMode", "addressType": "AddressType", "allocationMode": "DeviceAllocationMode",
    "completionMode": "CompletionMode", "concurrencyPolicy": "ConcurrencyPolicy", "conditionType": "PodConditionType",
    "dnsPolicy": "DNSPolicy", "externalTrafficPolicy": "ServiceExternalTrafficPolicy",
    "failurePolicy": "FailurePolicyType", "fsGroupPolicy": "FSGroupPolicy", "imagePullPolicy": "PullPolicy",
    "internalTrafficPolicy": "ServiceInternalTrafficPolicy", "ipFamilies": "IPFamily",
    "ipFamilyPolicy": "IPFamilyPolicy", "matchPolicy": "MatchPolicyType", "medium": "StorageMedium",
    "operations": "OperationType", "pathType": "PathType",
    "persistentVolumeReclaimPolicy": "PersistentVolumeReclaimPolicy", "podManagementPolicy": "PodManagementPolicyType",
    "policyTypes": "PolicyType", "preemptionPolicy": "PreemptionPolicy", "protocol": "Protocol",
    "qosClass": "PodQOSClass", "reclaimPolicy": "PersistentVolumeReclaimPolicy",
    "reinvocationPolicy": "ReinvocationPolicyType", "scheme": "URIScheme", "scopeName": "ResourceQuotaScope",
    "scopes": "ResourceQuotaScope", "sessionAffinity": "ServiceAffinity", "sideEffects": "SideEffectClass",
    "terminationMessagePolicy": "TerminationMessagePolicy", "usages": "KeyUsage",
    "validationActions": "ValidationAction", "volumeBindingMode": "VolumeBindingMode",
    "volumeLifecycleModes": "VolumeLifecycleMode", "volumeMode": "PersistentVolumeMode",
    "whenUnsatisfiable": "UnsatisfiableConstraintAction", "Capabilities.add": "Capability",
    "Capabilities.drop": "Capability", "CustomResourceDefinitionSpec.scope": "ResourceScope",
    "DeploymentStrategy.type": "DeploymentStrategyType", "LabelSelectorRequirement.operator": "LabelSelectorOperator",
    "LimitRangeItem.type": "LimitType", "NamespaceSpec.finalizers": "FinalizerName",
    "NodeSelectorRequirement.operator": "NodeSelectorOperator", "PodSpec.restartPolicy": "RestartPolicy",
    "PodStatus.phase": "PodPhase", "ResourceMetricSource.name": "ResourceName",
    "ResourceMetricStatus.name": "ResourceName", "Secret.type": "SecretType", "ServiceSpec.type": "ServiceType",
    "Taint.effect": "TaintEffect", "Toleration.effect": "TaintEffect", "Toleration.operator": "TolerationOperator",
}  # fmt: skip
_STRUCTS_WITH_UID = ("ObjectMeta", "ObjectReference", "OwnerReference", "BoundObjectReference", "Preconditions")


def go_string_type(field: str) -> str:
    """Return the Go type of a string field, or of its items. `field` is `Struct.path`, as in a decoding error."""
    struct, name = field.partition(".")[0], field.rpartition(".")[2]
    if name == "uid" and struct in _STRUCTS_WITH_UID:
        return "types.UID"
    if name == "status" and struct.endswith("Condition"):
        return "v1.ConditionStatus"
    type_name = _TYPE_NAMES.get(f"{struct}.{name}") or _TYPE_NAMES.get(name)
    return f"v1.{type_name}" if type_name else "string"
