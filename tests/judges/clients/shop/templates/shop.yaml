apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: "pre-install,pre-upgrade", helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  template: {spec: {restartPolicy: Never, containers: [{name: m, image: "{{ .Values.image }}", command: ["true"]}]}}
---
{{- $old := lookup "v1" "Secret" .Release.Namespace "password" }}
apiVersion: v1
kind: Secret
metadata: {name: password}
data: {password: {{ if $old }}{{ $old.data.password }}{{ else }}{{ randAlphaNum 16 | b64enc }}{{ end }}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: facts}
data:
  color: {{ .Values.color }}
  orders: {{ .Capabilities.APIVersions.Has "shop.example.com/v1/Order" | quote }}
---
apiVersion: shop.example.com/v1
kind: Order
metadata: {name: first}
spec: {item: bread}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}, annotations: {color: {{ .Values.color }}}}
    spec: {containers: [{name: web, image: "{{ .Values.image }}", envFrom: [{secretRef: {name: password}}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
