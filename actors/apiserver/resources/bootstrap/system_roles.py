"""The upstream ClusterRoles for cluster-admin, system components and API discovery."""

from kubus.actors.apiserver.resources.bootstrap.rules import EVENTS, READ, WRITE, Rule, paths, rule

USER_RULES: dict[str, list[Rule]] = {
    "view": [
        rule(
            READ,
            "bindings configmaps endpoints events limitranges namespaces namespaces/status persistentvolumeclaims "
            "persistentvolumeclaims/status pods pods/log pods/status replicationcontrollers "
            "replicationcontrollers/scale replicationcontrollers/status resourcequotas resourcequotas/status "
            "serviceaccounts services services/status",
        ),
        rule(
            READ,
            "controllerrevisions daemonsets daemonsets/status deployments deployments/scale deployments/status "
            "replicasets replicasets/scale replicasets/status statefulsets statefulsets/scale statefulsets/status",
            "apps",
        ),
        rule(READ, "horizontalpodautoscalers horizontalpodautoscalers/status", "autoscaling"),
        rule(READ, "cronjobs cronjobs/status jobs jobs/status", "batch"),
        rule(READ, "endpointslices", "discovery.k8s.io"),
        rule(READ, "events", "events.k8s.io"),
        rule(
            READ,
            "daemonsets daemonsets/status deployments deployments/scale deployments/status ingresses ingresses/status "
            "networkpolicies replicasets replicasets/scale replicasets/status replicationcontrollers/scale",
            "extensions",
        ),
        rule(READ, "ingresses ingresses/status networkpolicies", "networking.k8s.io"),
        rule(READ, "poddisruptionbudgets poddisruptionbudgets/status", "policy"),
        rule(READ, "resourceclaims resourceclaims/status resourceclaimtemplates", "resource.k8s.io"),
    ],
    "edit": [
        rule(
            WRITE,
            "configmaps events persistentvolumeclaims pods replicationcontrollers replicationcontrollers/scale "
            "services",
        ),
        rule(f"{READ} {WRITE}", "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy"),
        rule("create", "pods/eviction serviceaccounts/token"),
        rule("create delete deletecollection impersonate patch update", "serviceaccounts"),
        rule(
            WRITE,
            "daemonsets deployments deployments/rollback deployments/scale replicasets replicasets/scale statefulsets "
            "statefulsets/scale",
            "apps",
        ),
        rule(WRITE, "horizontalpodautoscalers", "autoscaling"),
        rule(WRITE, "cronjobs jobs", "batch"),
        rule(f"{READ} {WRITE}", "leases", "coordination.k8s.io"),
        rule(WRITE, "events", "events.k8s.io"),
        rule(
            WRITE,
            "daemonsets deployments deployments/rollback deployments/scale ingresses networkpolicies replicasets "
            "replicasets/scale replicationcontrollers/scale",
            "extensions",
        ),
        rule(WRITE, "ingresses networkpolicies", "networking.k8s.io"),
        rule(WRITE, "poddisruptionbudgets", "policy"),
        rule(WRITE, "resourceclaims resourceclaimtemplates", "resource.k8s.io"),
    ],
    "admin": [
        rule("create", "localsubjectaccessreviews", "authorization.k8s.io"),
        rule(f"{READ} {WRITE}", "rolebindings roles", "rbac.authorization.k8s.io"),
    ],
}


SYSTEM_ROLES: dict[str, list[Rule]] = {
    "cluster-admin": [rule("*", "*", "*"), paths("*", "*")],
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
        paths("/api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version /version/"),
    ],
    "system:heapster": [rule(READ, "events namespaces nodes pods"), rule(READ, "deployments", "extensions")],
    "system:kube-aggregator": [rule(READ, "endpoints services")],
    "system:kube-controller-manager": [
        rule("get", "configmaps namespaces"),
        rule("create delete get update", "secrets"),
        rule("create get update", "serviceaccounts"),
        rule("create", "serviceaccounts/token"),
        EVENTS,
        rule("list watch", "*", "*"),
        rule("create", "tokenreviews", "authentication.k8s.io"),
        rule("create", "subjectaccessreviews", "authorization.k8s.io"),
        rule("create", "leases", "coordination.k8s.io"),
        rule("get update", "leases", "coordination.k8s.io", "kube-controller-manager"),
    ],
    "system:kube-dns": [rule("list watch", "endpoints services")],
    "system:kube-scheduler": [
        rule("create", "bindings pods/binding"),
        rule(READ, "namespaces nodes persistentvolumeclaims persistentvolumes replicationcontrollers services"),
        rule("delete get list watch", "pods"),
        rule("update", "pods/finalizers"),
        rule("patch update", "pods/status"),
        EVENTS,
        rule(READ, "replicasets statefulsets", "apps"),
        rule("create", "tokenreviews", "authentication.k8s.io"),
        rule("create", "subjectaccessreviews", "authorization.k8s.io"),
        rule(f"{READ} {WRITE}", "leasecandidates", "coordination.k8s.io"),
        rule("create", "leases", "coordination.k8s.io"),
        rule("get list update watch", "leases", "coordination.k8s.io", "kube-scheduler"),
        rule(READ, "replicasets", "extensions"),
        rule(READ, "poddisruptionbudgets", "policy"),
        rule(READ, "deviceclasses resourceslices", "resource.k8s.io"),
        rule("create delete get list patch update watch", "resourceclaims", "resource.k8s.io"),
        rule("patch update", "resourceclaims/binding", "resource.k8s.io"),
        rule("get list patch update watch", "resourceclaims/status", "resource.k8s.io"),
        rule(READ, "csidrivers csinodes csistoragecapacities volumeattachments", "storage.k8s.io"),
    ],
    "system:kubelet-api-admin": [
        rule("get list proxy watch", "nodes"),
        rule("*", "nodes/configz nodes/healthz nodes/log nodes/metrics nodes/pods nodes/proxy nodes/stats"),
    ],
    "system:monitoring": [
        rule("get", "nodes/metrics"),
        paths("/flagz /healthz /healthz/* /livez /livez/* /metrics /metrics/slis /readyz /readyz/* /statusz"),
    ],
    "system:node": [
        rule(READ, "configmaps secrets services"),
        rule("get", "endpoints persistentvolumeclaims persistentvolumes serviceaccounts"),
        rule("create get list patch update watch", "nodes"),
        rule("patch update", "nodes/status pods/status"),
        rule("get patch update", "persistentvolumeclaims/status"),
        rule("create delete get list watch", "pods"),
        rule("create", "pods/eviction serviceaccounts/token"),
        EVENTS,
        rule("create", "tokenreviews", "authentication.k8s.io"),
        rule("create", "localsubjectaccessreviews subjectaccessreviews", "authorization.k8s.io"),
        rule("create get list watch", "certificatesigningrequests", "certificates.k8s.io"),
        rule("create delete get patch update", "leases", "coordination.k8s.io"),
        rule(READ, "runtimeclasses", "node.k8s.io"),
        rule("get", "resourceclaims", "resource.k8s.io"),
        rule("deletecollection", "resourceslices", "resource.k8s.io"),
        rule(READ, "csidrivers", "storage.k8s.io"),
        rule("create delete get patch update", "csinodes", "storage.k8s.io"),
        rule("get", "volumeattachments", "storage.k8s.io"),
    ],
    "system:node-bootstrapper": [rule("create get list watch", "certificatesigningrequests", "certificates.k8s.io")],
    "system:node-problem-detector": [rule("get", "nodes"), rule("patch", "nodes/status"), EVENTS],
    "system:node-proxier": [
        rule("list watch", "endpoints services"),
        rule(READ, "nodes"),
        EVENTS,
        rule("list watch", "endpointslices", "discovery.k8s.io"),
        rule("list watch", "servicecidrs", "networking.k8s.io"),
    ],
    "system:persistent-volume-provisioner": [
        rule("create patch update watch", "events"),
        rule("get list update watch", "persistentvolumeclaims"),
        rule("create delete get list watch", "persistentvolumes"),
        rule("create patch update", "events", "events.k8s.io"),
        rule(READ, "storageclasses", "storage.k8s.io"),
    ],
    "system:public-info-viewer": [paths("/healthz /livez /readyz /version /version/")],
    "system:service-account-issuer-discovery": [
        paths("/.well-known/openid-configuration /.well-known/openid-configuration/ /openid/v1/jwks /openid/v1/jwks/"),
    ],
    "system:volume-scheduler": [
        rule("get list patch update watch", "persistentvolumeclaims persistentvolumes"),
        rule(READ, "storageclasses", "storage.k8s.io"),
    ],
}
