# Entries as in verdicts.yaml. If a case has two expected values, they are for Kubernetes 1.32 and 1.34.

- path: /api/v1/namespaces/default/pods
  object: {apiVersion: v1, kind: Pod, metadata: {name: x}, spec: &pod {containers: &containers [{name: a, image: a}]}}
  cases:
    - - create
      - spec.securityContext.appArmorProfile.type: Unconfined
      - metadata.annotations: {container.apparmor.security.beta.kubernetes.io/a: unconfined}
      - metadata.annotations: null
    - - create
      - spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In, values: [a%b]}]}]
      - {}
      - spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].values[0]
    - [update, {spec.preemptionPolicy: null}, {metadata.generation: null}, {metadata.generation: 1}]

- path: /apis/apps/v1/namespaces/default/statefulsets
  object: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: x}, spec: {serviceName: a, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: *pod}}}
  cases:
    - [create, {spec.serviceName: a/b}, {}, spec.serviceName]
    - [update, {spec.revisionHistoryLimit: 1}, spec, {}]

- path: /apis/batch/v1/namespaces/default/jobs
  object: {apiVersion: batch/v1, kind: Job, metadata: {name: x}, spec: {suspend: true, template: {spec: {restartPolicy: Never, containers: *containers}}}}
  cases:
    - [update, {spec.template.spec.affinity.podAffinity: {}}, spec.template]
    - [update, {spec.template.spec.affinity.nodeAffinity: {}}, {}]

- path: /apis/networking.k8s.io/v1/namespaces/default/ingresses
  object: {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: x}, spec: {defaultBackend: {service: {name: a, port: {number: 1}}}}}
  cases:
    - [create, {spec.defaultBackend.service.name: 1a}, spec.defaultBackend.service.name]

- path: /apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers
  object: {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: x}, spec: {maxReplicas: 1, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}}
  cases:
    - [create, {spec.behavior.scaleUp.policies: []}, spec.behavior.scaleUp.policies]

- path: /apis/rbac.authorization.k8s.io/v1/clusterroles
  object: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: x}}
  cases:
    - [create, {rules: []}, {rules: null, metadata.managedFields.0.fieldsV1: {"f:rules": {}}}]

- path: /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies
  object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: x}
    spec:
      matchConstraints: {resourceRules: [{apiGroups: [a], apiVersions: [v1], operations: [CREATE], resources: [a]}]}
      variables: [{name: a, expression: "true"}]
      validations: [{expression: variables.a}]
  cases:
    - [create, {spec.variables.0.expression: object.spec.paused}, "spec.validations[0].expression"]
    - [create, {spec.variables.0.expression: "{1: true}", spec.validations.0.expression: "variables.a[1]"}, {}]
    - [create, {spec.variables.0.expression: "[1].first().hasValue()"}, "spec.variables[0].expression", {}]

- path: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  object:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: xs.example.com}
    spec:
      group: example.com
      scope: Cluster
      names: {plural: xs, kind: X}
      versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object}}}]
  cases:
    - [create, {spec.versions.0.schema.openAPIV3Schema.minProperties: 0}, spec.validation.openAPIV3Schema]

- path: /api/v1/namespaces/default/resourcequotas
  object: {apiVersion: v1, kind: ResourceQuota, metadata: {name: x}}
  cases:
    - [create, {spec.scopes: [VolumeAttributesClass]}, spec.scopes, {}]

- path: /api/v1/nodes
  object: {apiVersion: v1, kind: Node, metadata: {name: x}}
  cases:
    - [create, {spec.podCIDRs: [10.0.0.1/24]}, {spec.podCIDR: 10.0.0.1/24}]

- path: /api/v1/namespaces/default/services
  object: {apiVersion: v1, kind: Service, metadata: {name: x}, spec: {clusterIP: None}}
  cases:
    - [update, {metadata.generateName: 1a}, metadata.generateName, {}]

- path: /api/v1/namespaces/default/secrets
  object: {apiVersion: v1, kind: Secret, metadata: {name: x}}
  cases:
    - [create, {data.a: [97]}, {data.a: YQ==}]

- path: /apis/events.k8s.io/v1/namespaces/default/events
  object: {apiVersion: events.k8s.io/v1, kind: Event, metadata: {name: x}, eventTime: "2020-01-01T00:00:00.000000Z", type: Normal, action: a, reason: a, reportingController: a, reportingInstance: a}
  cases:
    - [create, {deprecatedFirstTimestamp: "0001-01-01T00:00:00Z"}, firstTimestamp]
    - [create, {}, {deprecatedFirstTimestamp: null}]

- path: /apis/apiregistration.k8s.io/v1/apiservices
  object: {apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.a.example}, spec: {group: a.example, version: v1, groupPriorityMinimum: 1, versionPriority: 1}}
  cases:
    - [update, {metadata.resourceVersion: null}, metadata.resourceVersion]
