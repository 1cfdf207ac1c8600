steps:
  - apply:
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web}
      spec:
        replicas: 1
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec:
            terminationGracePeriodSeconds: 1
            containers: [{name: main, image: "web:1"}]
  - patch: {resource: deployments.apps, name: web, merge: {spec: {replicas: 2}}}
  - delete: {resource: deployments.apps, name: web}
