"""The scheduler's view of the cluster, stored in arrays with one row per node.

cache               the Pods on each node, both assumed and confirmed
arrays, node_info   node state; `labels`, `host_ports`, `pod_index` and `topology` are parts of it
"""
