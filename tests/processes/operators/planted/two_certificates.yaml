setup:
  - apply: crd.yaml
steps:
  - apply: {apiVersion: example.com/v1, kind: Database, metadata: {name: db}}
