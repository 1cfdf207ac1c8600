apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: backup-operator}
webhooks:
  - name: backups.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig:
      service: {namespace: default, name: backup-operator, path: /validate-example-com-v1-backup}
    rules:
      - {apiGroups: [example.com], apiVersions: [v1], resources: [backups], operations: [CREATE, UPDATE]}
