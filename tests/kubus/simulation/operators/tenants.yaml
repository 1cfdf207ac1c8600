apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tenants.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: tenants, singular: tenant, kind: Tenant}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: User, name: "kubus:operator", apiGroup: rbac.authorization.k8s.io}]
---
{apiVersion: example.com/v1, kind: Tenant, metadata: {name: red}, spec: {plan: free}}
---
{apiVersion: example.com/v1, kind: Tenant, metadata: {name: red}, spec: {plan: paid}}
---
{apiVersion: example.com/v1, kind: Tenant, metadata: {name: green}, spec: {plan: free}}
---
{apiVersion: example.com/v1, kind: Tenant, metadata: {name: green}, spec: {plan: paid}}
---
{apiVersion: example.com/v1, kind: Tenant, metadata: {name: blue}, spec: {plan: free}}
