steps:
  - apply:
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: db}
      spec:
        replicas: 1
        serviceName: db
        selector: {matchLabels: {app: db}}
        template:
          metadata: {labels: {app: db}}
          spec:
            terminationGracePeriodSeconds: 1
            containers: [{name: main, image: "db:1"}]
  - patch: {resource: statefulsets.apps, name: db, merge: {spec: {replicas: 2}}}
  - delete: {resource: statefulsets.apps, name: db}
