"""The node lifecycle controller, which handles Nodes that stop sending heartbeats.

1. The Node stops renewing its Lease in kube-node-lease. `health` measures this with the local clock.
2. After node_monitor_grace_period_s, the controller reads the Lease from the API server. If it is still unchanged,
   `health` sets the Node's conditions to Unknown (NodeStatusUnknown).
3. `health.mark_pods_not_ready` marks its Pods as not ready, so that Services stop sending them traffic.
4. `taints` adds node.kubernetes.io/unreachable with NoSchedule immediately, and with NoExecute at the rate that
   `zones` allows. If no Node is ready, the control plane is probably partitioned, and NoExecute is not used.
5. The `taint_eviction` controller deletes the Pods when their tolerationSeconds (usually 300) expire, or
   immediately if they do not tolerate the taint.
6. A deleted Pod stays until its kubelet stops it. If an administrator adds the node.kubernetes.io/out-of-service
   taint, `pod_gc` removes the Pod instead.
7. If the Node object is deleted, `pod_gc` removes its Pods and `node_ipam` releases its subnet.

When the Node sends heartbeats again, the taints are removed and the kubelet restores the Pods' status.
`labels` reads a Node's zone, and maintains its deprecated platform labels.
"""
