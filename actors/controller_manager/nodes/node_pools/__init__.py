"""The node pool controller, which scales pools of Nodes and replaces Nodes that have failed.

1. `sizes` compares a pool's count or bounds with its Nodes, and creates or deletes Node objects.
2. A new Node has the label kubus.io/pool and the finalizer kubus.io/machine, but no machine yet.
   `machine_lifecycle` and `machines` request one from the local supervisor or the pool's hook.
3. `replacement` selects Nodes that have not been Ready for replace_after_s, which are deleted and replaced. This
   happens only while more than half of all Nodes are Ready, because the controller itself may be partitioned.
4. The finalizer keeps a deleted Node until its Pods are evicted and its machine is removed. A Node that is not Ready
   is not drained.
5. For a pool with bounds, `demand` computes how many Nodes the pending Pods need and which Nodes are
   idle (`scale_down`).
6. `controller` stops a hook from destroying a machine that holds the only copy of a volume.

All durable state is in the Node objects, so a new leader can continue from them.
"""
