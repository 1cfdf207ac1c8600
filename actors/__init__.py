"""The actors of a cluster. Each one runs as an OS process, and imports only the `messages` module of another one.

apiserver/            serves the Kubernetes API
state/                stores objects, replicated with Raft, in etcd's role
scheduler/            assigns Pods to nodes
controller_manager/   runs the built-in controllers
balancer/             forwards clients to a healthy API server
kubelet/              runs the Pods of a node
proxy/                implements Services and NetworkPolicies with nftables
dns/                  serves cluster DNS
"""
