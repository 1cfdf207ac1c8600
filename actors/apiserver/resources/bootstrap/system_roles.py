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
    rule,
)

USER_FACING_ROLE_RULES: dict[str, list[Rule]] = {
    "view": [
        rule(
            READ_VERBS,
            "bindings configmaps endpoints events limitranges namespaces namespaces/status persistentvolumeclaims "
            "persistentvolumeclaims/status pods pods/log pods/status replicationcontrollers "
            "replicationcontrollers/scale replicationcontrollers/status resourcequotas resourcequotas/status "
            "serviceaccounts services services/status",
        ),
        rule(
            READ_VERBS,
            "controllerrevisions daemonsets daemonsets/status deployments deployments/scale deployments/status "
            "replicasets replicasets/scale replicasets/status statefulsets statefulsets/scale statefulsets/status",
            "apps",
        ),
        rule(READ_VERBS, "horizontalpodautoscalers horizontalpodautoscalers/status", "autoscaling"),
        rule(READ_VERBS, "cronjobs cronjobs/status jobs jobs/status", "batch"),
        rule(READ_VERBS, "endpointslices", "discovery.k8s.io"),
        rule(READ_VERBS, "events", "events.k8s.io"),
        rule(
            READ_VERBS,
            "daemonsets daemonsets/status deployments deployments/scale deployments/status ingresses ingresses/status "
            "networkpolicies replicasets replicasets/scale replicasets/status replicationcontrollers/scale",
            "extensions",
        ),
        rule(READ_VERBS, "ingresses ingresses/status networkpolicies", "networking.k8s.io"),
        rule(READ_VERBS, "poddisruptionbudgets poddisruptionbudgets/status", "policy"),
        rule(READ_VERBS, "resourceclaims resourceclaims/status resourceclaimtemplates", "resource.k8s.io"),
    ],
    "edit": [
        rule(
            WRITE_VERBS,
            "configmaps events persistentvolumeclaims pods replicationcontrollers replicationcontrollers/scale "
            "services",
        ),
        rule(f"{READ_VERBS} {WRITE_VERBS}", "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy"),
        rule("create", "pods/eviction serviceaccounts/token"),
        rule("create delete deletecollection impersonate patch update", "serviceaccounts"),
        rule(
            WRITE_VERBS,
            "daemonsets deployments deployments/rollback deployments/scale replicasets replicasets/scale statefulsets "
            "statefulsets/scale",
            "apps",
        ),
        rule(WRITE_VERBS, "horizontalpodautoscalers", "autoscaling"),
        rule(WRITE_VERBS, "cronjobs jobs", "batch"),
        rule(f"{READ_VERBS} {WRITE_VERBS}", "leases", "coordination.k8s.io"),
        rule(WRITE_VERBS, "events", "events.k8s.io"),
        rule(
            WRITE_VERBS,
            "daemonsets deployments deployments/rollback deployments/scale ingresses networkpolicies replicasets "
            "replicasets/scale replicationcontrollers/scale",
            "extensions",
        ),
        rule(WRITE_VERBS, "ingresses networkpolicies", "networking.k8s.io"),
        rule(WRITE_VERBS, "poddisruptionbudgets", "policy"),
        rule(WRITE_VERBS, "resourceclaims resourceclaimtemplates", "resource.k8s.io"),
    ],
    "admin": [
        rule("create", "localsubjectaccessreviews", "authorization.k8s.io"),
        rule(f"{READ_VERBS} {WRITE_VERBS}", "rolebindings roles", "rbac.authorization.k8s.io"),
    ],
}


SYSTEM_ROLES: dict[str, list[Rule]] = {
    "cluster-admin": [rule("*", "*", "*"), non_resource_rule("*", "*")],
    "system:auth-delegator": [
        rule("create", "tokenreviews", "authentication.k8s.io"),
        rule("create", "subjectaccessreviews", "authorization.k8s.io"),
    ],
    "system:basic-user": [
        rule("create", "selfsubjectreviews", "authentication.k8s.io"),
        rule("create", "selfsubjectaccessreviews selfsubjectrulesreviews", "authorization.k8s.io"),
    ],
    "system:certificates.k8s.io:certificatesigningrequests:nodeclient": [
        rule("create", "certificatesigningrequests/nodeclient", "certificates.k8s.io"),
    ],
    "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient": [
        rule("create", "certificatesigningrequests/selfnodeclient", "certificates.k8s.io"),
    ],
    "system:certificates.k8s.io:kube-apiserver-client-approver": [
        rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/kube-apiserver-client"),
    ],
    "system:certificates.k8s.io:kube-apiserver-client-kubelet-approver": [
        rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/kube-apiserver-client-kubelet"),
    ],
    "system:certificates.k8s.io:kubelet-serving-approver": [
        rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/kubelet-serving"),
    ],
    "system:certificates.k8s.io:legacy-unknown-approver": [
        rule("approve", "signers", "certificates.k8s.io", "kubernetes.io/legacy-unknown"),
    ],
    "system:discovery": [
        non_resource_rule("/api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version /version/"),
    ],
    "system:heapster": [
        rule(READ_VERBS, "events namespaces nodes pods"),
        rule(READ_VERBS, "deployments", "extensions"),
    ],
    "system:kube-aggregator": [rule(READ_VERBS, "endpoints services")],
    "system:kube-controller-manager": [
        rule("get", "configmaps namespaces"),
        rule("create delete get update", "secrets"),
        rule("create get update", "serviceaccounts"),
        rule("create", "serviceaccounts/token"),
        EVENTS_RULE,
        rule("list watch", "*", "*"),
        rule("create", "tokenreviews", "authentication.k8s.io"),
        rule("create", "subjectaccessreviews", "authorization.k8s.io"),
        rule("create", "leases", "coordination.k8s.io"),
        rule("get update", "leases", "coordination.k8s.io", "kube-controller-manager"),
    ],
    "system:kube-dns": [rule("list watch", "endpoints services")],
    "system:kube-scheduler": [
        rule("create", "bindings pods/binding"),
        rule(READ_VERBS, "namespaces nodes persistentvolumeclaims persistentvolumes replicationcontrollers services"),
        rule("delete get list watch", "pods"),
        rule("update", "pods/finalizers"),
        rule("patch update", "pods/status"),
        EVENTS_RULE,
        rule(READ_VERBS, "replicasets statefulsets", "apps"),
        rule("create", "tokenreviews", "authentication.k8s.io"),
        rule("create", "subjectaccessreviews", "authorization.k8s.io"),
        rule(f"{READ_VERBS} {WRITE_VERBS}", "leasecandidates", "coordination.k8s.io"),
        rule("create", "leases", "coordination.k8s.io"),
        rule("get list update watch", "leases", "coordination.k8s.io", "kube-scheduler"),
        rule(READ_VERBS, "replicasets", "extensions"),
        rule(READ_VERBS, "poddisruptionbudgets", "policy"),
        rule(READ_VERBS, "deviceclasses resourceslices", "resource.k8s.io"),
        rule("create delete get list patch update watch", "resourceclaims", "resource.k8s.io"),
        rule("patch update", "resourceclaims/binding", "resource.k8s.io"),
        rule("get list patch update watch", "resourceclaims/status", "resource.k8s.io"),
        rule(READ_VERBS, "csidrivers csinodes csistoragecapacities volumeattachments", "storage.k8s.io"),
    ],
    "system:kubelet-api-admin": [
        rule("get list proxy watch", "nodes"),
        rule("*", "nodes/configz nodes/healthz nodes/log nodes/metrics nodes/pods nodes/proxy nodes/stats"),
    ],
    "system:monitoring": [
        rule("get", "nodes/metrics"),
        non_resource_rule(
            "/flagz /healthz /healthz/* /livez /livez/* /metrics /metrics/slis /readyz /readyz/* /statusz"
        ),
    ],
    "system:node": [
        rule(READ_VERBS, "configmaps secrets services"),
        rule("get", "endpoints persistentvolumeclaims persistentvolumes serviceaccounts"),
        rule("create get list patch update watch", "nodes"),
        rule("patch update", "nodes/status pods/status"),
        rule("get patch update", "persistentvolumeclaims/status"),
        rule("create delete get list watch", "pods"),
        rule("create", "pods/eviction serviceaccounts/token"),
        EVENTS_RULE,
        rule("create", "tokenreviews", "authentication.k8s.io"),
        rule("create", "localsubjectaccessreviews subjectaccessreviews", "authorization.k8s.io"),
        rule("create get list watch", "certificatesigningrequests", "certificates.k8s.io"),
        rule("create delete get patch update", "leases", "coordination.k8s.io"),
        rule(READ_VERBS, "runtimeclasses", "node.k8s.io"),
        rule("get", "resourceclaims", "resource.k8s.io"),
        rule("deletecollection", "resourceslices", "resource.k8s.io"),
        rule(READ_VERBS, "csidrivers", "storage.k8s.io"),
        rule("create delete get patch update", "csinodes", "storage.k8s.io"),
        rule("get", "volumeattachments", "storage.k8s.io"),
    ],
    "system:node-bootstrapper": [rule("create get list watch", "certificatesigningrequests", "certificates.k8s.io")],
    "system:node-problem-detector": [rule("get", "nodes"), rule("patch", "nodes/status"), EVENTS_RULE],
    "system:node-proxier": [
        rule("list watch", "endpoints services"),
        rule(READ_VERBS, "nodes"),
        EVENTS_RULE,
        rule("list watch", "endpointslices", "discovery.k8s.io"),
        rule("list watch", "servicecidrs", "networking.k8s.io"),
    ],
    "system:persistent-volume-provisioner": [
        rule("create patch update watch", "events"),
        rule("get list update watch", "persistentvolumeclaims"),
        rule("create delete get list watch", "persistentvolumes"),
        rule("create patch update", "events", "events.k8s.io"),
        rule(READ_VERBS, "storageclasses", "storage.k8s.io"),
    ],
    "system:public-info-viewer": [non_resource_rule("/healthz /livez /readyz /version /version/")],
    "system:service-account-issuer-discovery": [
        non_resource_rule(
            "/.well-known/openid-configuration /.well-known/openid-configuration/ /openid/v1/jwks /openid/v1/jwks/"
        ),
    ],
    "system:volume-scheduler": [
        rule("get list patch update watch", "persistentvolumeclaims persistentvolumes"),
        rule(READ_VERBS, "storageclasses", "storage.k8s.io"),
    ],
}
