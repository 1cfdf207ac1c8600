# A Pod with each kind of volume that is stored in a node's own files. The node must have /mnt/disks/local.
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-NODE}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  local: {path: /mnt/disks/local}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [NODE]}]}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: local-NODE}
spec: {volumeName: local-NODE, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: host-path-NODE}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  hostPath: {path: /data/claimed}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: host-path-NODE}
spec: {volumeName: host-path-NODE, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: canaries-NODE}
spec:
  selector: {matchLabels: {canaries: NODE}}
  template:
    metadata: {labels: {canaries: NODE}}
    spec:
      nodeSelector: {kubernetes.io/hostname: NODE}
      terminationGracePeriodSeconds: 0
      volumes:
      - {name: claimed, persistentVolumeClaim: {claimName: host-path-NODE}}
      - {name: inline, hostPath: {path: /var/lib/inline}}
      - {name: local, persistentVolumeClaim: {claimName: local-NODE}}
      containers:
      - name: main
        image: kubus.local/toolbox:latest
        command: [sleep, "86400"]
        volumeMounts:
        - {name: claimed, mountPath: /canaries/claimed}
        - {name: inline, mountPath: /canaries/inline}
        - {name: local, mountPath: /canaries/local}
