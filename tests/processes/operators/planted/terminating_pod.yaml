setup:
  - apply: crd.yaml
steps:
  - apply: {apiVersion: example.com/v1, kind: Database, metadata: {name: db}, spec: {replicas: 1}}
  - patch: {resource: databases.example.com, name: db, namespace: default, merge: {spec: {replicas: 0}}}
