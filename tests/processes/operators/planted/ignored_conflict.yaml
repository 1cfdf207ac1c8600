setup:
  - apply: crd.yaml
  - apply: {apiVersion: v1, kind: ConfigMap, metadata: {name: directory}, data: {other: registered}}
steps:
  - apply: {apiVersion: example.com/v1, kind: Database, metadata: {name: db}}
