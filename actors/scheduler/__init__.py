"""The scheduler, which assigns each Pod to a node.

queue                 the scheduling queue; `cluster_events` requeue unschedulable Pods
core                  the scheduling cycle, without I/O
cache/, pod_info/     node state as NumPy arrays, and parsed Pod requirements
filters/, scores/     the filter and score plugins
plans                 filter and score results, cached for Pods with identical requirements
evaluation            uncached results of each plugin, for custom plugins and for explaining a decision
plugin_api            the public classes of custom plugins; `custom_plugins` loads and calls them
preemption/           selection and deletion of lower-priority Pods
claims/, devices/     PersistentVolumeClaims, ResourceClaims and device allocation
metrics               Prometheus metrics
binding               writes Bindings; `diagnosis` builds FailedScheduling messages
"""
