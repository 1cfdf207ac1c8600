# The resource of cronjob.py, and the operator's permissions. The schema does the work of the tutorial's webhooks.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: cronjobs.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: CronJob, plural: cronjobs}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Schedule, type: string, jsonPath: .spec.schedule}
        - {name: State, type: string, jsonPath: ".status.conditions[0].reason"}
        - {name: Last run, type: date, jsonPath: .status.lastScheduleTime}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            metadata:
              type: object
              properties:
                name: {type: string, maxLength: 52}  # a Job's name has 11 more characters, and at most 63
            spec:
              type: object
              required: [schedule, jobTemplate]
              properties:
                schedule: {type: string, maxLength: 500}
                startingDeadlineSeconds: {type: integer, minimum: 1}
                concurrencyPolicy: {type: string, enum: [Allow, Forbid, Replace], default: Allow}
                suspend: {type: boolean, default: false}
                successfulJobsHistoryLimit: {type: integer, minimum: 0, default: 3}
                failedJobsHistoryLimit: {type: integer, minimum: 0, default: 1}
                jobTemplate: {type: object, required: [spec], x-kubernetes-preserve-unknown-fields: true}
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: cronjobs}
rules:
  - {apiGroups: [example.com], resources: [cronjobs], verbs: [get, list, watch]}
  - {apiGroups: [example.com], resources: [cronjobs/status, cronjobs/finalizers], verbs: [update]}
  - {apiGroups: [batch], resources: [jobs], verbs: [list, watch, create, delete]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [cronjobs], verbs: [get, watch, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: cronjobs}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cronjobs}
subjects:
  - {kind: User, name: "kubus:cronjobs"}
