"""The upstream ClusterRoles for users, system components and API discovery.

`USER_FACING_ROLE_RULES` lists what each of view, edit and admin adds to the previous role. `view` cannot read roles or
Secrets, because a Secret may grant access beyond its namespace.
"""

from kubus.actors.apiserver.resources.bootstrap.rules import (
    EVENTS_RULE,
    READ_VERBS,
    WRITE_VERBS,
    Rule,
    non_resource_rule,
    policy_rule,
)

USER_FACING_ROLE_RULES: dict[str, list[Rule]] = {
    "view": [
        policy_rule(
            READ_VERBS,
            "bindings configmaps endpoints events limitranges namespaces namespaces/status persistentvolumeclaims "
            "persistentvolumeclaims/status pods pods/log pods/status replicationcontrollers "
            "replicationcontrollers/scale replicationcontrollers/status resourcequotas resourcequotas/status "
            "serviceaccounts services services/status",
        ),
        policy_rule(
            READ_VERBS,
            "controllerrevisions daemonsets daemonsets/status deployments deployments/scale deployments/status "
            "replicasets replicasets/scale replicasets/status statefulsets statefulsets/scale statefulsets/status",
            "apps",
        ),
        policy_rule(READ_VERBS, "horizontalpodautoscalers horizontalpodautoscalers/status", "autoscaling"),
        policy_rule(READ_VERBS, "cronjobs cronjobs/status jobs jobs/status", "batch"),
        policy_rule(READ_VERBS, "endpointslices", "discovery.k8s.io"),
        policy_rule(READ_VERBS, "events", "events.k8s.io"),
        policy_rule(
            READ_VERBS,
            "daemonsets daemonsets/status deployments deployments/scale deployments/status ingresses ingresses/status "
            "networkpolicies replicasets replicasets/scale replicasets/status replicationcontrollers/scale",
            "extensions",
        ),
        policy_rule(READ_VERBS, "ingresses ingresses/status networkpolicies", "networking.k8s.io"),
        policy_rule(READ_VERBS, "poddisruptionbudgets poddisruptionbudgets/status", "policy"),
        policy_rule(READ_VERBS, "resourceclaims resourceclaims/status resourceclaimtemplates", "resource.k8s.io"),
    ],
    "edit": [
        policy_rule(
            WRITE_VERBS,
            "configmaps events persistentvolumeclaims pods replicationcontrollers replicationcontrollers/scale "
            "services",
        ),
        policy_rule(
            f"{READ_VERBS} {WRITE_VERBS}", "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy"
        ),
        policy_rule("create", "pods/eviction serviceaccounts/token"),
        policy_rule("create delete deletecollection impersonate patch update", "serviceaccounts"),
        policy_rule(
            WRITE_VERBS,
            "daemonsets deployments deployments/rollback deployments/scale replicasets replicasets/scale statefulsets "
            "statefulsets/scale",
            "apps",
        ),
        policy_rule(WRITE_VERBS, "horizontalpodautoscalers", "autoscaling"),
        policy_rule(WRITE_VERBS, "cronjobs jobs", "batch"),
        policy_rule(f"{READ_VERBS} {WRITE_VERBS}", "leases", "coordination.k8s.io"),
        policy_rule(WRITE_VERBS, "events", "events.k8s.io"),
        policy_rule(
            WRITE_VERBS,
            "daemonsets deployments deployments/rollback deployments/scale ingresses networkpolicies replicasets "
            "replicasets/scale replicationcontrollers/scale",
            "extensions",
        ),
        policy_rule(WRITE_VERBS, "ingresses networkpolicies", "networking.k8s.io"),
        policy_rule(WRITE_VERBS, "poddisruptionbudgets", "policy"),
        policy_rule(WRITE_VERBS, "resourceclaims resourceclaimtemplates", "resource.k8s.io"),
    ],
    "admin": [
        policy_rule("create", "localsubjectaccessreviews", "authorization.k8s.io"),
        policy_rule(f"{READ_VERBS} {WRITE_VERBS}", "rolebindings roles", "rbac.authorization.k8s.io"),
    ],
}


SYSTEM_ROLES: dict[str, list[Rule]] = {
    "cluster-admin": [policy_rule("*", "*", "*"), non_resource_rule("*", "*")],
    "system:auth-delegator": [
        policy_rule("create", "tokenreviews", "authentication.k8s.io"),
        policy_rule("create", "subjectaccessreviews", "authorization.k8s.io"),
    ],
    "system:basic-user": [
        policy_rule("create", "selfsubjectreviews", "authentication.k8s.io"),
        policy_rule("create", "selfsubjectaccessreviews selfsubjectrulesreviews", "authorization.k8s.io"),
    ],
    "system:certificates.k8s.io:certificatesigningrequests:nodeclient": [
        policy_rule("create", "certificatesigningrequests/nodeclient", "certificates.k8s.io")
    ],
    "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient": [
        policy_rule("create", "certificatesigningrequests/selfnodeclient", "certificates.k8s.io")
    ],
    "system:certificates.k8s.io:kube-apiserver-client-approver": [
        policy_rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/kube-apiserver-client")
    ],
    "system:certificates.k8s.io:kube-apiserver-client-kubelet-approver": [
        policy_rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/kube-apiserver-client-kubelet")
    ],
    "system:certificates.k8s.io:kubelet-serving-approver": [
        policy_rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/kubelet-serving")
    ],
    "system:certificates.k8s.io:legacy-unknown-approver": [
        policy_rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/legacy-unknown")
    ],
    "system:cluster-trust-bundle-discovery": [policy_rule(READ_VERBS, "clustertrustbundles", "certificates.k8s.io")],
    "system:discovery": [
        non_resource_rule("/api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version /version/")
    ],
    "system:heapster": [
        policy_rule(READ_VERBS, "events namespaces nodes pods"),
        policy_rule(READ_VERBS, "deployments", "extensions"),
    ],
    "system:kube-aggregator": [policy_rule(READ_VERBS, "endpoints services")],
    "system:kube-controller-manager": [
        policy_rule("get", "configmaps namespaces"),
        policy_rule("create delete get update", "secrets"),
        policy_rule("create get update", "serviceaccounts"),
        policy_rule("create", "serviceaccounts/token"),
        EVENTS_RULE,
        policy_rule("list watch", "*", "*"),
        policy_rule("create", "tokenreviews", "authentication.k8s.io"),
        policy_rule("create", "subjectaccessreviews", "authorization.k8s.io"),
        policy_rule("create", "leases", "coordination.k8s.io"),
        policy_rule("get update", "leases", "coordination.k8s.io", "kube-controller-manager"),
    ],
    "system:kube-dns": [policy_rule("list watch", "endpoints services")],
    "system:kube-scheduler": [
        policy_rule("create", "bindings pods/binding"),
        policy_rule(
            READ_VERBS, "namespaces nodes persistentvolumeclaims persistentvolumes replicationcontrollers services"
        ),
        policy_rule("delete get list watch", "pods"),
        policy_rule("update", "pods/finalizers"),
        policy_rule("patch update", "pods/status"),
        EVENTS_RULE,
        policy_rule(READ_VERBS, "replicasets statefulsets", "apps"),
        policy_rule("create", "tokenreviews", "authentication.k8s.io"),
        policy_rule("create", "subjectaccessreviews", "authorization.k8s.io"),
        policy_rule(f"{READ_VERBS} {WRITE_VERBS}", "leasecandidates", "coordination.k8s.io"),
        policy_rule("create", "leases", "coordination.k8s.io"),
        policy_rule("get list update watch", "leases", "coordination.k8s.io", "kube-scheduler"),
        policy_rule(READ_VERBS, "replicasets", "extensions"),
        policy_rule(READ_VERBS, "poddisruptionbudgets", "policy"),
        policy_rule(READ_VERBS, "deviceclasses devicetaintrules resourceslices", "resource.k8s.io"),
        policy_rule("create delete get list patch update watch", "resourceclaims", "resource.k8s.io"),
        policy_rule("patch update", "resourceclaims/binding", "resource.k8s.io"),
        policy_rule("get list patch update watch", "resourceclaims/status", "resource.k8s.io"),
        policy_rule(READ_VERBS, "csidrivers csinodes csistoragecapacities volumeattachments", "storage.k8s.io"),
    ],
    "system:kubelet-api-admin": [
        policy_rule("get list proxy watch", "nodes"),
        policy_rule("*", "nodes/configz nodes/healthz nodes/log nodes/metrics nodes/pods nodes/proxy nodes/stats"),
    ],
    "system:monitoring": [
        policy_rule("get", "nodes/metrics"),
        non_resource_rule(
            "/flagz /healthz /healthz/* /livez /livez/* /metrics /metrics/slis /readyz /readyz/* /statusz"
        ),
    ],
    "system:node": [
        policy_rule(READ_VERBS, "configmaps secrets services"),
        policy_rule("get", "endpoints persistentvolumeclaims persistentvolumes serviceaccounts"),
        policy_rule("create get list patch update watch", "nodes"),
        policy_rule("patch update", "nodes/status pods/status"),
        policy_rule("get patch update", "persistentvolumeclaims/status"),
        policy_rule("create delete get list watch", "pods"),
        policy_rule("create", "pods/eviction serviceaccounts/token"),
        EVENTS_RULE,
        policy_rule("create", "tokenreviews", "authentication.k8s.io"),
        policy_rule("create", "localsubjectaccessreviews subjectaccessreviews", "authorization.k8s.io"),
        policy_rule(
            "create get list watch", "certificatesigningrequests podcertificaterequests", "certificates.k8s.io"
        ),
        policy_rule(READ_VERBS, "clustertrustbundles", "certificates.k8s.io"),
        policy_rule("create delete get patch update", "leases", "coordination.k8s.io"),
        policy_rule(READ_VERBS, "runtimeclasses", "node.k8s.io"),
        policy_rule("get", "resourceclaims", "resource.k8s.io"),
        policy_rule("deletecollection", "resourceslices", "resource.k8s.io"),
        policy_rule(READ_VERBS, "csidrivers", "storage.k8s.io"),
        policy_rule("create delete get patch update", "csinodes", "storage.k8s.io"),
        policy_rule("get", "volumeattachments", "storage.k8s.io"),
    ],
    "system:node-bootstrapper": [
        policy_rule("create get list watch", "certificatesigningrequests", "certificates.k8s.io")
    ],
    "system:node-problem-detector": [policy_rule("get", "nodes"), policy_rule("patch", "nodes/status"), EVENTS_RULE],
    "system:node-proxier": [
        policy_rule("list watch", "endpoints services"),
        policy_rule(READ_VERBS, "nodes"),
        EVENTS_RULE,
        policy_rule("list watch", "endpointslices", "discovery.k8s.io"),
        policy_rule("list watch", "servicecidrs", "networking.k8s.io"),
    ],
    "system:persistent-volume-provisioner": [
        policy_rule("create patch update watch", "events"),
        policy_rule("get list update watch", "persistentvolumeclaims"),
        policy_rule("create delete get list watch", "persistentvolumes"),
        policy_rule("create patch update", "events", "events.k8s.io"),
        policy_rule(READ_VERBS, "storageclasses", "storage.k8s.io"),
    ],
    "system:public-info-viewer": [non_resource_rule("/healthz /livez /readyz /version /version/")],
    "system:service-account-issuer-discovery": [
        non_resource_rule(
            "/.well-known/openid-configuration /.well-known/openid-configuration/ /openid/v1/jwks /openid/v1/jwks/"
        )
    ],
    "system:volume-scheduler": [
        policy_rule("get list patch update watch", "persistentvolumeclaims persistentvolumes"),
        policy_rule(READ_VERBS, "storageclasses", "storage.k8s.io"),
    ],
}
