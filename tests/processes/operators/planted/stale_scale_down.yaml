setup:
  - apply: crd.yaml
steps:
  - apply: {apiVersion: example.com/v1, kind: Database, metadata: {name: db}, spec: {replicas: 1}}
  - patch: {resource: databases.example.com, name: db, namespace: default, merge: {spec: {replicas: 0}}}
  - patch: {resource: databases.example.com, name: db, namespace: default, merge: {spec: {replicas: 1}}}
  # The annotation stands for the data that an application writes to the volume.
  - patch:
      resource: persistentvolumeclaims
      name: data-0
      namespace: default
      merge: {metadata: {annotations: {content: orders}}}
