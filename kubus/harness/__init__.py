"""Temporary clusters, for the pytest plugin, fault exploration and `kubus doctor`.

cluster           a running cluster with its Kubernetes API
wait_loop         `wait` and its verdict
waiting           the conditions of `wait`
uptime            the evidence that a ready Pod stays up
resource_names    resolves names such as `deploy` through API discovery
pod_access        logs, exec and port forwarding
failure_report    describes the cluster in the report of a failed test
redaction         keeps Secret values out of test output
clean_state       resets the running cluster between tests
launched_cluster  starts and purges a cluster through the command line
network           a network namespace for a cluster that runs containers
pull_proxy        lets the nodes in that namespace pull images
"""
