# Three replicas with synchronous replication to both standbys. The anti-affinity is only preferred, so nothing but its
# volume keeps a replica on its machine.
{apiVersion: v1, kind: ServiceAccount, metadata: {name: db}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: db}
rules:
- {apiGroups: [""], resources: [configmaps], verbs: [create, get, list, patch, update, watch]}
- {apiGroups: [""], resources: [pods], verbs: [get, list, patch, update, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: db}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: db}
subjects: [{kind: ServiceAccount, name: db}]
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db, role: primary}, ports: [{port: 5432}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db}
spec: {selector: {matchLabels: {app: db}}, maxUnavailable: 1}
---
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData:
  patroni.yaml: |
    scope: db
    kubernetes: {labels: {app: db}}
    restapi: {listen: "0.0.0.0:8008"}
    bootstrap:
      # With the default segments of 16 MB, five sixths of each volume would be unused space in the write-ahead log.
      initdb: [data-checksums, no-sync, {locale: C}, {encoding: UTF8}, {wal-segsize: "1"}]
      dcs:
        ttl: 20
        loop_wait: 1
        retry_timeout: 9
        synchronous_mode: true
        synchronous_node_count: 2
        postgresql:
          use_pg_rewind: true
          parameters: {shared_buffers: 16MB, wal_retrieve_retry_interval: 1s, wal_sender_timeout: 10s, jit: "off"}
    postgresql:
      listen: "0.0.0.0:5432"
      data_dir: /data/postgresql
      basebackup: {checkpoint: fast}
      parameters: {unix_socket_directories: /home/postgres}
      pg_hba: [local all all trust, host all all all trust, host replication all all trust]
      authentication:
        superuser: {username: postgres, password: test}
        replication: {username: standby, password: test}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 3
  serviceName: db
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db, cluster-name: db}}
    spec:
      serviceAccountName: db
      securityContext: {fsGroup: 999}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}}
      containers:
      - name: patroni
        image: kubus.local/patroni:test
        env:
        - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: PATRONI_KUBERNETES_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):8008"}
        - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):5432"}
        - {name: PGHOST, value: /home/postgres}
        readinessProbe: {httpGet: {path: /readiness, port: 8008}, periodSeconds: 1, timeoutSeconds: 5}
        volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
      volumes: [{name: config, secret: {secretName: db}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
