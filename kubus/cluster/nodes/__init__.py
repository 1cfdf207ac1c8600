"""Adding and removing nodes while the cluster runs.

local_nodes     creates and removes local nodes, in the supervisor
node_tasks      the slow steps of creation and removal, run in a child process
node_drain      evicts a node's Pods, for `kubus node`
removal         the steps of `kubus node remove` in the Kubernetes API
machines        admits and removes workers on other machines
rejection       finds out on a stopped worker that it was removed
readiness       waits until a new node is Ready
"""
