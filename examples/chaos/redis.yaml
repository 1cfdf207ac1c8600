# A Redis primary with two replicas. Each Pod also runs a Sentinel, and two Sentinels can elect a new primary.
apiVersion: v1
kind: Service
metadata: {name: redis}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the members must find each other to become ready
  selector: {app: redis}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 3
  serviceName: redis
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      initContainers:
        - name: redis
          restartPolicy: Always # a sidecar, so that the Sentinel starts when replication works
          image: localhost/redis-server:local
          command:
            - sh
            - -c
            - |
              if [ ! -e /data/redis.conf ]; then
                printf '%s\n' 'dir /data' 'protected-mode no' 'repl-diskless-sync-delay 0' >/data/redis.conf
                [ "$HOSTNAME" = redis-0 ] || echo 'replicaof redis-0.redis 6379' >>/data/redis.conf
              fi
              exec redis-server /data/redis.conf
          startupProbe:
            exec:
              command: [sh, -c, "redis-cli info replication | grep -E 'connected_slaves:2|master_link_status:up'"]
            periodSeconds: 1
            failureThreshold: 120
          volumeMounts: [{name: data, mountPath: /data}]
      containers:
        - name: sentinel
          image: localhost/redis-server:local
          command:
            - sh
            - -c
            - |
              [ -e /data/sentinel.conf ] || cat >/data/sentinel.conf <<END
              sentinel resolve-hostnames yes
              sentinel monitor primary redis-0.redis 6379 2
              sentinel down-after-milliseconds primary 2000
              sentinel failover-timeout primary 3000
              END
              exec redis-server /data/sentinel.conf --sentinel
          startupProbe:
            exec:
              command: [sh, -c, "redis-cli -p 26379 info sentinel | grep slaves=2,sentinels=3"]
            periodSeconds: 1
            failureThreshold: 120
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
