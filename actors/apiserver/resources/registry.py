"""The built-in API resources and their registry.

Resources are listed in discovery order, and groups in the order in which kubectl resolves short names.
"""

from dataclasses import replace

from kubus.actors.apiserver.aggregator.api_service import api_service_resource
from kubus.actors.apiserver.customresources.definition import crd_resource
from kubus.actors.apiserver.resources.columns import access as access_columns
from kubus.actors.apiserver.resources.columns import cluster as cluster_columns
from kubus.actors.apiserver.resources.columns import network as network_columns
from kubus.actors.apiserver.resources.columns import storage_and_policy as storage_columns
from kubus.actors.apiserver.resources.columns import workloads as workloads_columns
from kubus.actors.apiserver.resources.columns.cells import AGE_COLUMN, CREATED_AT_COLUMN, NAME_COLUMN
from kubus.actors.apiserver.resources.columns.cluster import NODE_METRICS_COLUMNS, POD_METRICS_COLUMNS
from kubus.actors.apiserver.resources.columns.pods import POD_COLUMNS
from kubus.actors.apiserver.resources.kinds import cluster, configuration, event
from kubus.actors.apiserver.resources.kinds.access import (
    certificates,
    flow_control,
    pod_certificates,
    rbac,
    reviews,
    trust_bundles,
)
from kubus.actors.apiserver.resources.kinds.admission.admission_policy import (
    AdmissionPolicyBindingStrategy,
    MutatingAdmissionPolicyStrategy,
    ValidatingAdmissionPolicyStrategy,
)
from kubus.actors.apiserver.resources.kinds.admission.webhook_configuration import WebhookConfigurationStrategy
from kubus.actors.apiserver.resources.kinds.cluster import RuntimeClassStrategy
from kubus.actors.apiserver.resources.kinds.devices import devices
from kubus.actors.apiserver.resources.kinds.devices.device_taint_rules import DeviceTaintRuleStrategy
from kubus.actors.apiserver.resources.kinds.networking import endpoints, networking, service, service_networks
from kubus.actors.apiserver.resources.kinds.networking.service import ServiceStrategy
from kubus.actors.apiserver.resources.kinds.networking.service_families import IP_FAMILIES
from kubus.actors.apiserver.resources.kinds.pods.pod import PodStrategy
from kubus.actors.apiserver.resources.kinds.storage import csi, storage
from kubus.actors.apiserver.resources.kinds.storage_migration import StorageVersionMigrationStrategy
from kubus.actors.apiserver.resources.kinds.workloads import autoscaling, batch, policy
from kubus.actors.apiserver.resources.kinds.workloads.workloads import (
    ControllerRevisionStrategy,
    DaemonSetStrategy,
    DeploymentStrategy,
    PodTemplateStrategy,
    ReplicaSetStrategy,
    ReplicationControllerStrategy,
    StatefulSetStrategy,
)
from kubus.actors.apiserver.resources.resource import (
    CREATE_ONLY_VERBS,
    GET_LIST_VERBS,
    READ_WRITE_VERBS,
    Registry,
    Resource,
    Subresource,
)
from kubus.actors.apiserver.resources.resource_builders import (
    CATEGORY_ALL,
    SCALE_SUBRESOURCE,
    define_resource,
    define_review,
)
from kubus.actors.apiserver.resources.selectable import (
    EVENT_FIELDS,
    EVENTS_V1_FIELDS,
    JOB_FIELDS,
    NAMESPACE_FIELDS,
    NODE_FIELDS,
    POD_FIELDS,
    REPLICAS_FIELDS,
    SECRET_FIELDS,
    SERVICE_FIELDS,
    field_readers,
)
from kubus.api import features
from kubus.api.network_config import NetworkConfig

CONNECT_VERBS = ("create", "get")
PROXY_VERBS = ("create", "delete", "get", "patch", "update")
_POD_SUBRESOURCES = (
    Subresource("binding", "Binding", "v1", CREATE_ONLY_VERBS),
    Subresource("eviction", "Eviction", "policy/v1", CREATE_ONLY_VERBS),
    Subresource("log", "Pod", "v1", ("get",)),
    Subresource("attach", "PodAttachOptions", "v1", CONNECT_VERBS),
    Subresource("exec", "PodExecOptions", "v1", CONNECT_VERBS),
    Subresource("portforward", "PodPortForwardOptions", "v1", CONNECT_VERBS),
    Subresource("proxy", "PodProxyOptions", "v1", PROXY_VERBS),
    Subresource("ephemeralcontainers", "Pod", "v1", READ_WRITE_VERBS),
    Subresource("resize", "Pod", "v1", READ_WRITE_VERBS),
)
_NAMESPACE_VERBS = ("create", "delete", "get", "list", "patch", "update", "watch")

_RBAC_V1 = "rbac.authorization.k8s.io/v1"
_CERTIFICATES_V1 = "certificates.k8s.io/v1"
_FLOW_CONTROL_V1 = "flowcontrol.apiserver.k8s.io/v1"
_NETWORKING_V1 = "networking.k8s.io/v1"
_STORAGE_V1 = "storage.k8s.io/v1"
_DRA_V1 = "resource.k8s.io/v1"
_ADMISSION_V1 = "admissionregistration.k8s.io/v1"
_API_EXTENSIONS_CATEGORY = ("api-extensions",)
METRICS_GROUP = "metrics.k8s.io"
_METRICS_VERSIONS = (f"{METRICS_GROUP}/v1", f"{METRICS_GROUP}/v1beta1")

REGISTRY = Registry((
    define_resource("v1", "Binding", "bindings", verbs=CREATE_ONLY_VERBS),
    define_resource("v1", "ComponentStatus", "componentstatuses", namespaced=False, short_names=("cs",),
        verbs=GET_LIST_VERBS, columns=cluster_columns.COMPONENT_STATUS_COLUMNS,
        warning="v1 ComponentStatus is deprecated in v1.19+"),
    define_resource("v1", "ConfigMap", "configmaps", short_names=("cm",), strategy=configuration.ConfigMapStrategy(),
        columns=cluster_columns.CONFIG_MAP_COLUMNS),
    define_resource("v1", "Endpoints", "endpoints", short_names=("ep",), strategy=endpoints.EndpointsStrategy(),
        columns=network_columns.ENDPOINTS_COLUMNS,
        warning="v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"),
    define_resource("v1", "Event", "events", short_names=("ev",), strategy=event.EventStrategy(),
        columns=cluster_columns.EVENT_COLUMNS, selectable=EVENT_FIELDS),
    define_resource(
        "v1", "Namespace", "namespaces", namespaced=False, short_names=("ns",), verbs=_NAMESPACE_VERBS, status=True,
        subresources=(Subresource("finalize", "Namespace", "v1", ("update",)),), selectable=NAMESPACE_FIELDS,
        strategy=cluster.NamespaceStrategy(), columns=cluster_columns.NAMESPACE_COLUMNS,
    ),
    define_resource("v1", "Node", "nodes", namespaced=False, short_names=("no",), status=True, selectable=NODE_FIELDS,
        subresources=(Subresource("proxy", "NodeProxyOptions", "v1", PROXY_VERBS),), strategy=cluster.NodeStrategy(),
        columns=cluster_columns.NODE_COLUMNS),
    define_resource("v1", "LimitRange", "limitranges", short_names=("limits",), strategy=policy.LimitRangeStrategy(),
        columns=storage_columns.LIMIT_RANGE_COLUMNS),
    define_resource("v1", "PersistentVolumeClaim", "persistentvolumeclaims", short_names=("pvc",), status=True,
        strategy=storage.PersistentVolumeClaimStrategy(), columns=storage_columns.PERSISTENT_VOLUME_CLAIM_COLUMNS),
    define_resource("v1", "PersistentVolume", "persistentvolumes", namespaced=False, short_names=("pv",), status=True,
        strategy=storage.PersistentVolumeStrategy(), columns=storage_columns.PERSISTENT_VOLUME_COLUMNS),
    define_resource("v1", "PodTemplate", "podtemplates", strategy=PodTemplateStrategy(),
        columns=workloads_columns.POD_TEMPLATE_COLUMNS),
    define_resource("v1", "ResourceQuota", "resourcequotas", short_names=("quota",), status=True,
        strategy=policy.ResourceQuotaStrategy(), columns=storage_columns.RESOURCE_QUOTA_COLUMNS),
    define_resource("v1", "Pod", "pods", short_names=("po",), categories=CATEGORY_ALL, status=True,
        subresources=_POD_SUBRESOURCES, selectable=POD_FIELDS, strategy=PodStrategy(), columns=POD_COLUMNS),
    define_resource("v1", "ReplicationController", "replicationcontrollers", short_names=("rc",),
        categories=CATEGORY_ALL, status=True, subresources=(SCALE_SUBRESOURCE,), selectable=REPLICAS_FIELDS,
        strategy=ReplicationControllerStrategy(), columns=workloads_columns.REPLICA_SET_COLUMNS),
    define_resource("v1", "Secret", "secrets", selectable=SECRET_FIELDS, strategy=configuration.SecretStrategy(),
        columns=cluster_columns.SECRET_COLUMNS),
    define_resource("v1", "Service", "services", short_names=("svc",), categories=CATEGORY_ALL, status=True,
        selectable=SERVICE_FIELDS, subresources=(Subresource("proxy", "ServiceProxyOptions", "v1", PROXY_VERBS),),
        strategy=service.ServiceStrategy(), columns=network_columns.SERVICE_COLUMNS),
    define_resource("v1", "ServiceAccount", "serviceaccounts", short_names=("sa",),
        strategy=configuration.ServiceAccountStrategy(), columns=(NAME_COLUMN, AGE_COLUMN),
        subresources=(Subresource("token", "TokenRequest", "authentication.k8s.io/v1", CREATE_ONLY_VERBS),)),

    define_resource("apps/v1", "Deployment", "deployments", short_names=("deploy",), categories=CATEGORY_ALL,
        status=True, subresources=(SCALE_SUBRESOURCE,), strategy=DeploymentStrategy(),
        columns=workloads_columns.DEPLOYMENT_COLUMNS),
    define_resource("apps/v1", "ReplicaSet", "replicasets", short_names=("rs",), categories=CATEGORY_ALL, status=True,
        subresources=(SCALE_SUBRESOURCE,), strategy=ReplicaSetStrategy(),
        columns=workloads_columns.REPLICA_SET_COLUMNS),
    define_resource("apps/v1", "StatefulSet", "statefulsets", short_names=("sts",), categories=CATEGORY_ALL,
        status=True, subresources=(SCALE_SUBRESOURCE,), strategy=StatefulSetStrategy(),
        columns=workloads_columns.STATEFUL_SET_COLUMNS),
    define_resource("apps/v1", "DaemonSet", "daemonsets", short_names=("ds",), categories=CATEGORY_ALL, status=True,
        strategy=DaemonSetStrategy(), columns=workloads_columns.DAEMON_SET_COLUMNS),
    define_resource("apps/v1", "ControllerRevision", "controllerrevisions", strategy=ControllerRevisionStrategy(),
        columns=workloads_columns.CONTROLLER_REVISION_COLUMNS),

    define_resource("events.k8s.io/v1", "Event", "events", short_names=("ev",), strategy=event.EventsV1Strategy(),
        columns=cluster_columns.EVENT_COLUMNS, selectable=EVENTS_V1_FIELDS, conversion=event.CORE_EVENT_CONVERSION),

    define_review("authentication.k8s.io/v1", "SelfSubjectReview", "selfsubjectreviews"),
    define_review("authentication.k8s.io/v1", "TokenReview", "tokenreviews"),
    define_review("authorization.k8s.io/v1", "LocalSubjectAccessReview", "localsubjectaccessreviews", namespaced=True,
        strategy=reviews.AccessReviewStrategy(is_local_review=True)),
    define_review("authorization.k8s.io/v1", "SelfSubjectAccessReview", "selfsubjectaccessreviews",
        strategy=reviews.AccessReviewStrategy(is_self_review=True)),
    define_review("authorization.k8s.io/v1", "SelfSubjectRulesReview", "selfsubjectrulesreviews"),
    define_review("authorization.k8s.io/v1", "SubjectAccessReview", "subjectaccessreviews",
        strategy=reviews.AccessReviewStrategy()),

    define_resource("autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers", short_names=("hpa",),
        categories=CATEGORY_ALL, status=True, strategy=policy.HorizontalPodAutoscalerStrategy(),
        columns=storage_columns.HORIZONTAL_POD_AUTOSCALER_COLUMNS),
    define_resource("autoscaling/v1", "HorizontalPodAutoscaler", "horizontalpodautoscalers", short_names=("hpa",),
        categories=CATEGORY_ALL, status=True, strategy=autoscaling.HorizontalPodAutoscalerV1Strategy(),
        conversion=autoscaling.HPA_V1_CONVERSION, columns=storage_columns.HORIZONTAL_POD_AUTOSCALER_COLUMNS),

    define_resource("batch/v1", "CronJob", "cronjobs", short_names=("cj",), categories=CATEGORY_ALL, status=True,
        strategy=batch.CronJobStrategy(), columns=workloads_columns.CRON_JOB_COLUMNS),
    define_resource("batch/v1", "Job", "jobs", categories=CATEGORY_ALL, status=True, strategy=batch.JobStrategy(),
        columns=workloads_columns.JOB_COLUMNS, selectable=JOB_FIELDS),

    define_resource(_CERTIFICATES_V1, "CertificateSigningRequest", "certificatesigningrequests", namespaced=False,
        short_names=("csr",), status=True, selectable=field_readers("spec.signerName"),
        subresources=(Subresource("approval", "CertificateSigningRequest", _CERTIFICATES_V1, READ_WRITE_VERBS),),
        strategy=certificates.CertificateSigningRequestStrategy(),
        columns=access_columns.CERTIFICATE_SIGNING_REQUEST_COLUMNS),
    define_resource(_CERTIFICATES_V1, "ClusterTrustBundle", "clustertrustbundles", namespaced=False,
        selectable=field_readers("spec.signerName"), strategy=trust_bundles.ClusterTrustBundleStrategy(),
        columns=access_columns.CLUSTER_TRUST_BUNDLE_COLUMNS),
    define_resource(_CERTIFICATES_V1, "PodCertificateRequest", "podcertificaterequests", status=True,
        selectable=field_readers("spec.signerName", "spec.podName", "spec.nodeName"),
        strategy=pod_certificates.PodCertificateRequestStrategy(),
        columns=access_columns.POD_CERTIFICATE_REQUEST_COLUMNS),

    define_resource(_NETWORKING_V1, "IngressClass", "ingressclasses", namespaced=False,
        strategy=networking.IngressClassStrategy(), columns=network_columns.INGRESS_CLASS_COLUMNS),
    define_resource(_NETWORKING_V1, "Ingress", "ingresses", short_names=("ing",), status=True,
        strategy=networking.IngressStrategy(), columns=network_columns.INGRESS_COLUMNS),
    define_resource(_NETWORKING_V1, "NetworkPolicy", "networkpolicies", short_names=("netpol",),
        strategy=networking.NetworkPolicyStrategy(), columns=network_columns.NETWORK_POLICY_COLUMNS),
    define_resource(_NETWORKING_V1, "IPAddress", "ipaddresses", namespaced=False, short_names=("ip",),
        strategy=service_networks.IPAddressStrategy(), columns=network_columns.IP_ADDRESS_COLUMNS),
    define_resource(_NETWORKING_V1, "ServiceCIDR", "servicecidrs", namespaced=False, status=True,
        strategy=service_networks.ServiceCIDRStrategy(), columns=network_columns.SERVICE_CIDR_COLUMNS),

    define_resource("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets", short_names=("pdb",), status=True,
        strategy=policy.PodDisruptionBudgetStrategy(), columns=storage_columns.POD_DISRUPTION_BUDGET_COLUMNS),

    define_resource(_RBAC_V1, "ClusterRoleBinding", "clusterrolebindings", namespaced=False,
        strategy=rbac.ClusterRoleBindingStrategy(), columns=cluster_columns.BINDING_COLUMNS),
    define_resource(_RBAC_V1, "ClusterRole", "clusterroles", namespaced=False, strategy=rbac.ClusterRoleStrategy(),
        columns=cluster_columns.ROLE_COLUMNS),
    define_resource(_RBAC_V1, "RoleBinding", "rolebindings", strategy=rbac.RoleBindingStrategy(),
        columns=cluster_columns.BINDING_COLUMNS),
    define_resource(_RBAC_V1, "Role", "roles", strategy=rbac.RoleStrategy(), columns=cluster_columns.ROLE_COLUMNS),

    define_resource(_STORAGE_V1, "CSIDriver", "csidrivers", namespaced=False, strategy=csi.CSIDriverStrategy(),
        columns=storage_columns.CSI_DRIVER_COLUMNS),
    define_resource(_STORAGE_V1, "CSINode", "csinodes", namespaced=False, strategy=csi.CSINodeStrategy(),
        columns=storage_columns.CSI_NODE_COLUMNS),
    define_resource(_STORAGE_V1, "CSIStorageCapacity", "csistoragecapacities",
        strategy=csi.CSIStorageCapacityStrategy(), columns=storage_columns.CSI_STORAGE_CAPACITY_COLUMNS),
    define_resource(_STORAGE_V1, "StorageClass", "storageclasses", namespaced=False, short_names=("sc",),
        strategy=storage.StorageClassStrategy(), columns=storage_columns.STORAGE_CLASS_COLUMNS),
    define_resource(_STORAGE_V1, "VolumeAttachment", "volumeattachments", namespaced=False, status=True,
        strategy=csi.VolumeAttachmentStrategy(), columns=storage_columns.VOLUME_ATTACHMENT_COLUMNS),
    define_resource(_STORAGE_V1, "VolumeAttributesClass", "volumeattributesclasses", namespaced=False,
        short_names=("vac",), strategy=csi.VolumeAttributesClassStrategy(),
        columns=storage_columns.VOLUME_ATTRIBUTES_CLASS_COLUMNS),

    define_resource(_ADMISSION_V1, "MutatingAdmissionPolicy", "mutatingadmissionpolicies", namespaced=False,
        categories=_API_EXTENSIONS_CATEGORY, strategy=MutatingAdmissionPolicyStrategy(),
        columns=access_columns.MUTATING_POLICY_COLUMNS),
    define_resource(_ADMISSION_V1, "MutatingAdmissionPolicyBinding", "mutatingadmissionpolicybindings",
        namespaced=False, categories=_API_EXTENSIONS_CATEGORY, strategy=AdmissionPolicyBindingStrategy(mutating=True),
        columns=access_columns.POLICY_BINDING_COLUMNS),
    define_resource(_ADMISSION_V1, "MutatingWebhookConfiguration", "mutatingwebhookconfigurations", namespaced=False,
        categories=_API_EXTENSIONS_CATEGORY, strategy=WebhookConfigurationStrategy(mutating=True),
        columns=access_columns.WEBHOOK_CONFIGURATION_COLUMNS),
    define_resource(_ADMISSION_V1, "ValidatingAdmissionPolicy", "validatingadmissionpolicies", namespaced=False,
        categories=_API_EXTENSIONS_CATEGORY, status=True, strategy=ValidatingAdmissionPolicyStrategy(),
        columns=access_columns.VALIDATING_POLICY_COLUMNS),
    define_resource(_ADMISSION_V1, "ValidatingAdmissionPolicyBinding", "validatingadmissionpolicybindings",
        namespaced=False, categories=_API_EXTENSIONS_CATEGORY, strategy=AdmissionPolicyBindingStrategy(mutating=False),
        columns=access_columns.POLICY_BINDING_COLUMNS),
    define_resource(_ADMISSION_V1, "ValidatingWebhookConfiguration", "validatingwebhookconfigurations",
        namespaced=False, categories=_API_EXTENSIONS_CATEGORY, strategy=WebhookConfigurationStrategy(mutating=False),
        columns=access_columns.WEBHOOK_CONFIGURATION_COLUMNS),

    crd_resource(),

    api_service_resource(),

    define_resource("scheduling.k8s.io/v1", "PriorityClass", "priorityclasses", namespaced=False, short_names=("pc",),
        strategy=policy.PriorityClassStrategy(), columns=cluster_columns.PRIORITY_CLASS_COLUMNS),

    define_resource("coordination.k8s.io/v1", "Lease", "leases", strategy=cluster.LeaseStrategy(),
        columns=cluster_columns.LEASE_COLUMNS),

    define_resource("node.k8s.io/v1", "RuntimeClass", "runtimeclasses", namespaced=False,
        strategy=RuntimeClassStrategy(), columns=access_columns.RUNTIME_CLASS_COLUMNS),

    define_resource("discovery.k8s.io/v1", "EndpointSlice", "endpointslices",
        strategy=endpoints.EndpointSliceStrategy(), columns=network_columns.ENDPOINT_SLICE_COLUMNS),

    define_resource(_FLOW_CONTROL_V1, "FlowSchema", "flowschemas", namespaced=False, status=True,
        strategy=flow_control.FlowSchemaStrategy(), columns=access_columns.FLOW_SCHEMA_COLUMNS),
    define_resource(_FLOW_CONTROL_V1, "PriorityLevelConfiguration", "prioritylevelconfigurations", namespaced=False,
        status=True, strategy=flow_control.PriorityLevelConfigurationStrategy(),
        columns=access_columns.PRIORITY_LEVEL_COLUMNS),

    define_resource(_DRA_V1, "DeviceClass", "deviceclasses", namespaced=False, strategy=devices.DeviceClassStrategy(),
        columns=(NAME_COLUMN, AGE_COLUMN)),
    define_resource(_DRA_V1, "DeviceTaintRule", "devicetaintrules", namespaced=False, status=True,
        strategy=DeviceTaintRuleStrategy(), columns=storage_columns.DEVICE_TAINT_RULE_COLUMNS),
    define_resource(_DRA_V1, "ResourceClaim", "resourceclaims", status=True, strategy=devices.ResourceClaimStrategy(),
        columns=storage_columns.RESOURCE_CLAIM_COLUMNS),
    define_resource(_DRA_V1, "ResourceClaimTemplate", "resourceclaimtemplates",
        strategy=devices.ResourceClaimTemplateStrategy(), columns=(NAME_COLUMN, AGE_COLUMN)),
    define_resource(_DRA_V1, "ResourceSlice", "resourceslices", namespaced=False,
        strategy=devices.ResourceSliceStrategy(), columns=storage_columns.RESOURCE_SLICE_COLUMNS,
        selectable=field_readers("spec.nodeName", "spec.driver", "spec.pool.name")),

    define_resource("storagemigration.k8s.io/v1", "StorageVersionMigration", "storageversionmigrations",
        namespaced=False, status=True, strategy=StorageVersionMigrationStrategy(),
        columns=storage_columns.STORAGE_MIGRATION_COLUMNS),

    *(define_resource(version, "NodeMetrics", "nodes", namespaced=False, verbs=GET_LIST_VERBS,
        columns=NODE_METRICS_COLUMNS) for version in _METRICS_VERSIONS),
    *(define_resource(version, "PodMetrics", "pods", verbs=GET_LIST_VERBS, columns=POD_METRICS_COLUMNS)
        for version in _METRICS_VERSIONS),
))  # fmt: skip


# By kind, the change that introduced the columns above, and the columns before it.
_EARLIER_COLUMNS = {
    "CustomResourceDefinition": ("DefinitionColumns", (NAME_COLUMN, CREATED_AT_COLUMN)),
    "IngressClass": ("DefaultIngressClassMarker", (NAME_COLUMN, *network_columns.INGRESS_CLASS_COLUMNS[1:])),
    "Node": ("NodeArchitectureCell", cluster_columns.EARLIER_NODE_COLUMNS),
    "ResourceQuota": ("QuotaAgeLast", (NAME_COLUMN, AGE_COLUMN, *storage_columns.RESOURCE_QUOTA_COLUMNS[1:-1])),
    "ServiceAccount": ("ServiceAccountsWithoutSecrets", cluster_columns.EARLIER_SERVICE_ACCOUNT_COLUMNS),
}


def build_registry(network: NetworkConfig) -> Registry:
    """Return the built-in resources of a cluster, according to its network and its Kubernetes version."""
    serves = features.current().serves
    served = [_adapt(resource, network) for resource in REGISTRY if serves(resource.api_version, resource.plural)]
    if features.current().runtime_config:
        from kubus.actors.apiserver.resources.beta_versions import enabled_beta_versions  # few clusters have any

        served += enabled_beta_versions(REGISTRY)
    return Registry(served, (resource for resource in REGISTRY if not serves(resource.api_version, resource.plural)))


def _adapt(resource: Resource, network: NetworkConfig) -> Resource:
    if isinstance(resource.strategy, ServiceStrategy) and len(network.service_cidrs) > 1:
        return replace(resource, strategy=ServiceStrategy(IP_FAMILIES))
    if resource.kind == "Endpoints" and not features.enabled("EndpointsDeprecation"):
        return replace(resource, warning="")
    if resource.kind == "ResourceSlice" and not features.enabled("PoolNameFieldSelector"):
        return replace(resource, selectable_fields=field_readers("spec.nodeName", "spec.driver"))
    change, columns = _EARLIER_COLUMNS.get(resource.kind, ("", ()))
    if change and not features.enabled(change):
        resource = replace(resource, columns=columns)
    subresources = {
        name: subresource
        for name, subresource in resource.subresources.items()
        if features.current().serves(resource.api_version, f"{resource.plural}/{name}")
    }
    return resource if subresources == resource.subresources else replace(resource, subresources=subresources)
