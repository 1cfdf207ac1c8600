"""The admission plugins of Kubernetes that `apiserver.enable_admission_plugins` cannot enable."""

NODE_RESTRICTION = "NodeRestriction"  # optional in kube-apiserver, but a default plugin in Kubus
DEFAULT_PLUGINS = frozenset({
    "DefaultIngressClass", "DefaultStorageClass", "DefaultTolerationSeconds", "LimitRanger", "MutatingAdmissionPolicy",
    "MutatingAdmissionWebhook", "NamespaceLifecycle", "PersistentVolumeClaimResize", "PodSecurity", "Priority",
    "ResourceQuota", "RuntimeClass", "ServiceAccount", "StorageObjectInUseProtection", "TaintNodesByCondition",
    "ValidatingAdmissionPolicy", "ValidatingAdmissionWebhook", "ClusterTrustBundleAttest",
    "NodeDeclaredFeatureValidator", "PodResizeValidator",
})  # fmt: skip
ALWAYS_ENABLED_PLUGINS = frozenset(
    {"CertificateApproval", "CertificateSigning", "CertificateSubjectRestriction", "PodTopologyLabels"}
)
ALWAYS_ADMIT = "AlwaysAdmit"  # has no effect in kube-apiserver either
MISSING_PLUGINS = frozenset(
    {"AlwaysDeny", "ImagePolicyWebhook", "JobValidation", "PodGroupProtection", "PodGroupWorkloadExists"}
)

REASON_BY_REFUSED_PLUGIN = {
    **{name: f"{name} is always enabled" for name in (NODE_RESTRICTION, *DEFAULT_PLUGINS, *ALWAYS_ENABLED_PLUGINS)},
    **{name: f"Kubus does not have the plugin {name}" for name in MISSING_PLUGINS},
    ALWAYS_ADMIT: f"{ALWAYS_ADMIT} has no effect",
}
