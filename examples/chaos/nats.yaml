# One NATS server with JetStream.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: nats}
spec:
  selector:
    matchLabels: {app: nats}
  template:
    metadata:
      labels: {app: nats}
    spec:
      containers:
        - name: nats
          image: localhost/nats-server:local
          command: [nats-server, --jetstream, --store_dir=/data]
          readinessProbe:
            tcpSocket: {port: 4222}
            periodSeconds: 1
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: virtual-disk # only volumes of this class can lose power
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
