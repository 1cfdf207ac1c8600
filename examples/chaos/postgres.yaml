# One PostgreSQL server with its default settings. It asks for no password, so use it only for tests.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      labels: {app: postgres}
    spec:
      containers:
        - name: postgres
          image: localhost/postgres:local
          command:
            - sh
            - -ec
            - |
              [ -e /data/postgres/PG_VERSION ] || initdb --username=postgres /data/postgres
              echo 'host all all all trust' >/tmp/hba.conf
              exec postgres -D /data/postgres -h '*' -k '' -c hba_file=/tmp/hba.conf
          readinessProbe:
            tcpSocket: {port: 5432}
            periodSeconds: 1
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: virtual-disk # only volumes of this class can lose power
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
