"""The built-in API resources and their registry.

Resources are listed in discovery order, and groups in the order in which kubectl resolves short names.
"""

from dataclasses import replace

from kubus.actors.apiserver.aggregator.api_service import api_service_resource
from kubus.actors.apiserver.customresources.definition import definition_resource
from kubus.actors.apiserver.resources.columns import access as access_columns
from kubus.actors.apiserver.resources.columns import cluster as cluster_columns
from kubus.actors.apiserver.resources.columns import network as network_columns
from kubus.actors.apiserver.resources.columns import storage_and_policy as storage_columns
from kubus.actors.apiserver.resources.columns import workloads as workloads_columns
from kubus.actors.apiserver.resources.columns.cells import AGE, NAME
from kubus.actors.apiserver.resources.columns.cluster import NODE_METRICS, POD_METRICS
from kubus.actors.apiserver.resources.columns.pods import POD
from kubus.actors.apiserver.resources.kinds import cluster, configuration, event
from kubus.actors.apiserver.resources.kinds.access import certificates, flow_control, rbac, reviews
from kubus.actors.apiserver.resources.kinds.admission.admission_policy import (
    AdmissionPolicyBindingStrategy,
    MutatingAdmissionPolicyStrategy,
    ValidatingAdmissionPolicyStrategy,
)
from kubus.actors.apiserver.resources.kinds.admission.webhook_configuration import WebhookConfigurationStrategy
from kubus.actors.apiserver.resources.kinds.cluster import RuntimeClassStrategy
from kubus.actors.apiserver.resources.kinds.devices import devices
from kubus.actors.apiserver.resources.kinds.networking import endpoints, networking, service, service_networks
from kubus.actors.apiserver.resources.kinds.networking.service import ServiceStrategy
from kubus.actors.apiserver.resources.kinds.networking.service_families import FAMILIES
from kubus.actors.apiserver.resources.kinds.pods.pod import PodStrategy
from kubus.actors.apiserver.resources.kinds.storage import csi, storage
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
    COMPUTED,
    CREATE_ONLY,
    READ_AND_WRITE,
    Registry,
    Resource,
    Subresource,
)
from kubus.actors.apiserver.resources.resource_builders import ALL, SCALE, review, row
from kubus.actors.apiserver.resources.selectable import (
    EVENT_FIELDS,
    JOB_FIELDS,
    NAMESPACE_FIELDS,
    NEW_EVENT_FIELDS,
    NODE_FIELDS,
    POD_FIELDS,
    REPLICAS_FIELDS,
    SECRET_FIELDS,
    SERVICE_FIELDS,
    fields,
)
from kubus.api.config import NetworkConfig

CONNECT = ("create", "get")
PROXY = ("create", "delete", "get", "patch", "update")
PART = ("get", "patch", "update")
_POD_SUBRESOURCES = (
    Subresource("binding", "Binding", "v1", CREATE_ONLY),
    Subresource("eviction", "Eviction", "policy/v1", CREATE_ONLY),
    Subresource("log", "Pod", "v1", ("get",)),
    Subresource("attach", "PodAttachOptions", "v1", CONNECT),
    Subresource("exec", "PodExecOptions", "v1", CONNECT),
    Subresource("portforward", "PodPortForwardOptions", "v1", CONNECT),
    Subresource("proxy", "PodProxyOptions", "v1", PROXY),
    Subresource("ephemeralcontainers", "Pod", "v1", PART),
    Subresource("resize", "Pod", "v1", PART),
)
_NAMESPACE_VERBS = ("create", "delete", "get", "list", "patch", "update", "watch")

CORE: tuple[Resource, ...] = (
    row("v1", "Binding", "bindings", verbs=CREATE_ONLY),
    row("v1", "ComponentStatus", "componentstatuses", namespaced=False, short_names=("cs",), verbs=COMPUTED,
        columns=cluster_columns.COMPONENT_STATUS, warning="v1 ComponentStatus is deprecated in v1.19+"),
    row("v1", "ConfigMap", "configmaps", short_names=("cm",), strategy=configuration.ConfigMapStrategy(),
        columns=cluster_columns.CONFIG_MAP),
    row("v1", "Endpoints", "endpoints", short_names=("ep",), strategy=endpoints.EndpointsStrategy(),
        columns=network_columns.ENDPOINTS,
        warning="v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"),
    row("v1", "Event", "events", short_names=("ev",), strategy=event.EventStrategy(),
        columns=cluster_columns.EVENT, selectable=EVENT_FIELDS),
    row(
        "v1", "Namespace", "namespaces", namespaced=False, short_names=("ns",), verbs=_NAMESPACE_VERBS, status=True,
        subresources=(Subresource("finalize", "Namespace", "v1", ("update",)),), selectable=NAMESPACE_FIELDS,
        strategy=cluster.NamespaceStrategy(), columns=cluster_columns.NAMESPACE,
    ),
    row("v1", "Node", "nodes", namespaced=False, short_names=("no",), status=True, selectable=NODE_FIELDS,
        subresources=(Subresource("proxy", "NodeProxyOptions", "v1", PROXY),), strategy=cluster.NodeStrategy(),
        columns=cluster_columns.NODE),
    row("v1", "LimitRange", "limitranges", short_names=("limits",), strategy=policy.LimitRangeStrategy(),
        columns=storage_columns.LIMIT_RANGE),
    row("v1", "PersistentVolumeClaim", "persistentvolumeclaims", short_names=("pvc",), status=True,
        strategy=storage.PersistentVolumeClaimStrategy(), columns=storage_columns.PERSISTENT_VOLUME_CLAIM),
    row("v1", "PersistentVolume", "persistentvolumes", namespaced=False, short_names=("pv",), status=True,
        strategy=storage.PersistentVolumeStrategy(), columns=storage_columns.PERSISTENT_VOLUME),
    row("v1", "PodTemplate", "podtemplates", strategy=PodTemplateStrategy(), columns=workloads_columns.POD_TEMPLATE),
    row("v1", "ResourceQuota", "resourcequotas", short_names=("quota",), status=True,
        strategy=policy.ResourceQuotaStrategy(), columns=storage_columns.RESOURCE_QUOTA),
    row("v1", "Pod", "pods", short_names=("po",), categories=ALL, status=True, subresources=_POD_SUBRESOURCES,
        selectable=POD_FIELDS, strategy=PodStrategy(), columns=POD),
    row("v1", "ReplicationController", "replicationcontrollers", short_names=("rc",), categories=ALL, status=True,
        subresources=(SCALE,), selectable=REPLICAS_FIELDS, strategy=ReplicationControllerStrategy(),
        columns=workloads_columns.REPLICA_SET),
    row("v1", "Secret", "secrets", selectable=SECRET_FIELDS, strategy=configuration.SecretStrategy(),
        columns=cluster_columns.SECRET),
    row("v1", "Service", "services", short_names=("svc",), categories=ALL, status=True, selectable=SERVICE_FIELDS,
        subresources=(Subresource("proxy", "ServiceProxyOptions", "v1", PROXY),),
        strategy=service.ServiceStrategy(), columns=network_columns.SERVICE),
    row("v1", "ServiceAccount", "serviceaccounts", short_names=("sa",),
        strategy=configuration.ServiceAccountStrategy(), columns=cluster_columns.SERVICE_ACCOUNT,
        subresources=(Subresource("token", "TokenRequest", "authentication.k8s.io/v1", CREATE_ONLY),)),
)  # fmt: skip

EVENTS = (
    row("events.k8s.io/v1", "Event", "events", short_names=("ev",), strategy=event.NewEventStrategy(),
        columns=cluster_columns.EVENT, selectable=NEW_EVENT_FIELDS, conversion=event.AS_CORE),
)  # fmt: skip

COORDINATION = (
    row("coordination.k8s.io/v1", "Lease", "leases", strategy=cluster.LeaseStrategy(), columns=cluster_columns.LEASE),
)  # fmt: skip

APPS: tuple[Resource, ...] = (
    row("apps/v1", "Deployment", "deployments", short_names=("deploy",), categories=ALL, status=True,
        subresources=(SCALE,), strategy=DeploymentStrategy(), columns=workloads_columns.DEPLOYMENT),
    row("apps/v1", "ReplicaSet", "replicasets", short_names=("rs",), categories=ALL, status=True,
        subresources=(SCALE,), selectable=REPLICAS_FIELDS, strategy=ReplicaSetStrategy(),
        columns=workloads_columns.REPLICA_SET),
    row("apps/v1", "StatefulSet", "statefulsets", short_names=("sts",), categories=ALL, status=True,
        subresources=(SCALE,), strategy=StatefulSetStrategy(), columns=workloads_columns.STATEFUL_SET),
    row("apps/v1", "DaemonSet", "daemonsets", short_names=("ds",), categories=ALL, status=True,
        strategy=DaemonSetStrategy(), columns=workloads_columns.DAEMON_SET),
    row("apps/v1", "ControllerRevision", "controllerrevisions", strategy=ControllerRevisionStrategy(),
        columns=workloads_columns.CONTROLLER_REVISION),
)  # fmt: skip

AUTOSCALING: tuple[Resource, ...] = (
    row("autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers", short_names=("hpa",), categories=ALL,
        status=True, strategy=policy.HorizontalPodAutoscalerStrategy(),
        columns=storage_columns.HORIZONTAL_POD_AUTOSCALER),
    row("autoscaling/v1", "HorizontalPodAutoscaler", "horizontalpodautoscalers", short_names=("hpa",), categories=ALL,
        status=True, strategy=autoscaling.HorizontalPodAutoscalerV1Strategy(), conversion=autoscaling.AS_V2,
        columns=storage_columns.HORIZONTAL_POD_AUTOSCALER_V1),
)  # fmt: skip

BATCH: tuple[Resource, ...] = (
    row("batch/v1", "CronJob", "cronjobs", short_names=("cj",), categories=ALL, status=True,
        strategy=batch.CronJobStrategy(), columns=workloads_columns.CRON_JOB),
    row("batch/v1", "Job", "jobs", categories=ALL, status=True, strategy=batch.JobStrategy(),
        columns=workloads_columns.JOB,
        selectable=JOB_FIELDS),
)  # fmt: skip

POLICY: tuple[Resource, ...] = (
    row("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets", short_names=("pdb",), status=True,
        strategy=policy.PodDisruptionBudgetStrategy(), columns=storage_columns.POD_DISRUPTION_BUDGET),
)  # fmt: skip

SCHEDULING: tuple[Resource, ...] = (
    row("scheduling.k8s.io/v1", "PriorityClass", "priorityclasses", namespaced=False, short_names=("pc",),
        strategy=policy.PriorityClassStrategy(), columns=cluster_columns.PRIORITY_CLASS),
)  # fmt: skip

REVIEWS: tuple[Resource, ...] = (
    review("authentication.k8s.io/v1", "SelfSubjectReview", "selfsubjectreviews"),
    review("authentication.k8s.io/v1", "TokenReview", "tokenreviews"),
    review("authorization.k8s.io/v1", "LocalSubjectAccessReview", "localsubjectaccessreviews", namespaced=True,
           strategy=reviews.AccessReviewStrategy(of_namespace=True)),
    review("authorization.k8s.io/v1", "SelfSubjectAccessReview", "selfsubjectaccessreviews",
           strategy=reviews.AccessReviewStrategy(of_self=True)),
    review("authorization.k8s.io/v1", "SelfSubjectRulesReview", "selfsubjectrulesreviews"),
    review("authorization.k8s.io/v1", "SubjectAccessReview", "subjectaccessreviews",
           strategy=reviews.AccessReviewStrategy()),
)  # fmt: skip

_RBAC = "rbac.authorization.k8s.io/v1"
RBAC: tuple[Resource, ...] = (
    row(_RBAC, "ClusterRoleBinding", "clusterrolebindings", namespaced=False,
        strategy=rbac.ClusterRoleBindingStrategy(), columns=cluster_columns.BINDING),
    row(_RBAC, "ClusterRole", "clusterroles", namespaced=False, strategy=rbac.ClusterRoleStrategy(),
        columns=cluster_columns.ROLE),
    row(_RBAC, "RoleBinding", "rolebindings", strategy=rbac.RoleBindingStrategy(),
        columns=cluster_columns.BINDING),
    row(_RBAC, "Role", "roles", strategy=rbac.RoleStrategy(),
        columns=cluster_columns.ROLE),
)  # fmt: skip

_CERTIFICATES = "certificates.k8s.io/v1"
CERTIFICATES: tuple[Resource, ...] = (
    row(_CERTIFICATES, "CertificateSigningRequest", "certificatesigningrequests", namespaced=False,
        short_names=("csr",), status=True, selectable=fields("spec.signerName"),
        subresources=(Subresource("approval", "CertificateSigningRequest", _CERTIFICATES, READ_AND_WRITE),),
        strategy=certificates.CertificateSigningRequestStrategy(),
        columns=access_columns.CERTIFICATE_SIGNING_REQUEST),
)  # fmt: skip

_FLOW_CONTROL = "flowcontrol.apiserver.k8s.io/v1"
FLOW_CONTROL: tuple[Resource, ...] = (
    row(_FLOW_CONTROL, "FlowSchema", "flowschemas", namespaced=False, status=True,
        strategy=flow_control.FlowSchemaStrategy(), columns=access_columns.FLOW_SCHEMA),
    row(_FLOW_CONTROL, "PriorityLevelConfiguration", "prioritylevelconfigurations", namespaced=False, status=True,
        strategy=flow_control.PriorityLevelConfigurationStrategy(), columns=access_columns.PRIORITY_LEVEL),
)  # fmt: skip

DISCOVERY = (
    row("discovery.k8s.io/v1", "EndpointSlice", "endpointslices", strategy=endpoints.EndpointSliceStrategy(),
        columns=network_columns.ENDPOINT_SLICE),
)  # fmt: skip

_NETWORKING = "networking.k8s.io/v1"
NETWORKING: tuple[Resource, ...] = (
    row(_NETWORKING, "IngressClass", "ingressclasses", namespaced=False, strategy=networking.IngressClassStrategy(),
        columns=network_columns.INGRESS_CLASS),
    row(_NETWORKING, "Ingress", "ingresses", short_names=("ing",), status=True, strategy=networking.IngressStrategy(),
        columns=network_columns.INGRESS),
    row(_NETWORKING, "NetworkPolicy", "networkpolicies", short_names=("netpol",),
        strategy=networking.NetworkPolicyStrategy(), columns=network_columns.NETWORK_POLICY),
    row(_NETWORKING, "IPAddress", "ipaddresses", namespaced=False, short_names=("ip",),
        strategy=service_networks.IPAddressStrategy(), columns=network_columns.IP_ADDRESS),
    row(_NETWORKING, "ServiceCIDR", "servicecidrs", namespaced=False, status=True,
        strategy=service_networks.ServiceCIDRStrategy(), columns=network_columns.SERVICE_CIDR),
)  # fmt: skip

_STORAGE = "storage.k8s.io/v1"
STORAGE: tuple[Resource, ...] = (
    row(_STORAGE, "CSIDriver", "csidrivers", namespaced=False, strategy=csi.CSIDriverStrategy(),
        columns=storage_columns.CSI_DRIVER),
    row(_STORAGE, "CSINode", "csinodes", namespaced=False, strategy=csi.CSINodeStrategy(), columns=storage_columns.CSI_NODE),
    row(_STORAGE, "CSIStorageCapacity", "csistoragecapacities", strategy=csi.CSIStorageCapacityStrategy(),
        columns=storage_columns.CSI_STORAGE_CAPACITY),
    row(_STORAGE, "StorageClass", "storageclasses", namespaced=False, short_names=("sc",),
        strategy=storage.StorageClassStrategy(), columns=storage_columns.STORAGE_CLASS),
    row(_STORAGE, "VolumeAttachment", "volumeattachments", namespaced=False, status=True,
        strategy=csi.VolumeAttachmentStrategy(), columns=storage_columns.VOLUME_ATTACHMENT),
    row(_STORAGE, "VolumeAttributesClass", "volumeattributesclasses", namespaced=False, short_names=("vac",),
        strategy=csi.VolumeAttributesClassStrategy(), columns=storage_columns.VOLUME_ATTRIBUTES_CLASS),
)  # fmt: skip

_RESOURCE = "resource.k8s.io/v1"
DEVICES: tuple[Resource, ...] = (
    row(_RESOURCE, "DeviceClass", "deviceclasses", namespaced=False, strategy=devices.DeviceClassStrategy(),
        columns=(NAME, AGE)),
    row(_RESOURCE, "ResourceClaim", "resourceclaims", status=True, strategy=devices.ResourceClaimStrategy(),
        columns=storage_columns.RESOURCE_CLAIM),
    row(_RESOURCE, "ResourceClaimTemplate", "resourceclaimtemplates",
        strategy=devices.ResourceClaimTemplateStrategy(), columns=(NAME, AGE)),
    row(_RESOURCE, "ResourceSlice", "resourceslices", namespaced=False, strategy=devices.ResourceSliceStrategy(),
        columns=storage_columns.RESOURCE_SLICE, selectable=fields("spec.nodeName", "spec.driver")),
)  # fmt: skip

_REGISTRATION = "admissionregistration.k8s.io/v1"
_API_MACHINERY = ("api-extensions",)

ADMISSION_REGISTRATION: tuple[Resource, ...] = (
    row(_REGISTRATION, "MutatingAdmissionPolicy", "mutatingadmissionpolicies", namespaced=False,
        categories=_API_MACHINERY, strategy=MutatingAdmissionPolicyStrategy(), columns=access_columns.MUTATING_POLICY),
    row(_REGISTRATION, "MutatingAdmissionPolicyBinding", "mutatingadmissionpolicybindings", namespaced=False,
        categories=_API_MACHINERY, strategy=AdmissionPolicyBindingStrategy(mutating=True),
        columns=access_columns.POLICY_BINDING),
    row(_REGISTRATION, "MutatingWebhookConfiguration", "mutatingwebhookconfigurations", namespaced=False,
        categories=_API_MACHINERY, strategy=WebhookConfigurationStrategy(mutating=True),
        columns=access_columns.WEBHOOK_CONFIGURATION),
    row(_REGISTRATION, "ValidatingAdmissionPolicy", "validatingadmissionpolicies", namespaced=False,
        categories=_API_MACHINERY, status=True, strategy=ValidatingAdmissionPolicyStrategy(),
        columns=access_columns.VALIDATING_POLICY),
    row(_REGISTRATION, "ValidatingAdmissionPolicyBinding", "validatingadmissionpolicybindings", namespaced=False,
        categories=_API_MACHINERY, strategy=AdmissionPolicyBindingStrategy(mutating=False),
        columns=access_columns.POLICY_BINDING),
    row(_REGISTRATION, "ValidatingWebhookConfiguration", "validatingwebhookconfigurations", namespaced=False,
        categories=_API_MACHINERY, strategy=WebhookConfigurationStrategy(mutating=False),
        columns=access_columns.WEBHOOK_CONFIGURATION),
)  # fmt: skip

NODE: tuple[Resource, ...] = (
    row("node.k8s.io/v1", "RuntimeClass", "runtimeclasses", namespaced=False, strategy=RuntimeClassStrategy(),
        columns=access_columns.RUNTIME_CLASS),
)  # fmt: skip

API_EXTENSIONS = (definition_resource(),)
API_REGISTRATION = (api_service_resource(),)

METRICS_GROUP = "metrics.k8s.io"
_METRICS_VERSION = f"{METRICS_GROUP}/v1beta1"

METRICS: tuple[Resource, ...] = (
    row(_METRICS_VERSION, "NodeMetrics", "nodes", namespaced=False, verbs=COMPUTED, columns=NODE_METRICS),
    row(_METRICS_VERSION, "PodMetrics", "pods", verbs=COMPUTED, columns=POD_METRICS),
)

REGISTRY = Registry(
    (
        *CORE,
        *APPS,
        *EVENTS,
        *REVIEWS,
        *AUTOSCALING,
        *BATCH,
        *CERTIFICATES,
        *NETWORKING,
        *POLICY,
        *RBAC,
        *STORAGE,
        *ADMISSION_REGISTRATION,
        *API_EXTENSIONS,
        *API_REGISTRATION,
        *SCHEDULING,
        *COORDINATION,
        *NODE,
        *DISCOVERY,
        *FLOW_CONTROL,
        *DEVICES,
        *METRICS,
    )
)


def registry_of(network: NetworkConfig) -> Registry:
    """Return the built-in resources for a cluster. With two Service CIDRs, Services support dual-stack."""
    if len(network.service_cidrs) == 1:
        return REGISTRY
    return Registry(map(_dual_stack, REGISTRY))


def _dual_stack(resource: Resource) -> Resource:
    is_service = isinstance(resource.strategy, ServiceStrategy)
    return replace(resource, strategy=ServiceStrategy(FAMILIES)) if is_service else resource
