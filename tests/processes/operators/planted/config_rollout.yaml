setup:
  - apply: crd.yaml
steps:
  - apply: {apiVersion: example.com/v1, kind: Database, metadata: {name: db}, spec: {settings: {cache: small}}}
  - patch: {resource: databases.example.com, name: db, namespace: default, merge: {spec: {settings: {cache: large}}}}
