"""The public Python client. Each operation is written once, as a coroutine of `AsyncCluster`.

cluster         `Cluster`, the synchronous form, and `connect`
async_cluster   `AsyncCluster`, which adds objects, Pods, images and chaos to the bus-level connection
objects         its methods that read, write and wait for objects
faults          its methods that inject faults
deferred        the modules that only some methods need, imported on first use
api             the API client that queues requests and issues warnings
no_quorum       the errors that name the missing members of the datastore
updates         the retry of `update`
deletions       the objects of a manifest, for `delete`
watch           a watch that resumes after a failover
wait_loop       `wait` and its verdict
waiting         the conditions of `wait`
tasks           the Jobs and Pods whose end `wait` waits for
resource_names  resolves names such as `deploy` through API discovery
pod_access      logs, exec and port forwarding
commands        runs kubus, kubectl and other programs against a cluster
failure_report  describes the cluster after a timeout or a failed test
"""
