"""Kubernetes helpers that all components share. This package contains no actors and does not depend on any role.

client/                            API client over the bus, leader election, Event recording
messages, state_messages           the API server's bus messages, and those of the state actor that this package uses
errors                             API errors and their `Status` objects
quorum                             whether the datastore has a quorum, and which members it misses
features/                          Kubernetes versions and feature gates
meta, names, selectors, quantity   object metadata, name validation, label and field selectors, quantities
durations, integers                Go durations, such as 1h30m, and integers in text
monitoring/                        the metrics endpoints of components, and their addresses
objects/                           the rules about Pods and other kinds, each defined once for all roles
config, addresses, cluster_dns     the cluster config and the listen addresses of its servers
addons, corefile/                  the objects that stand for built-in add-ons, and CoreDNS' config format
name_servers                       the upstream servers in the ConfigMap kube-dns
pod_reports                        what a node's components have observed about a Pod
scheduler_profiles                 reading a KubeSchedulerConfiguration
simulated_nodes                    the distribution of simulated nodes over kubelet processes
patterns, loop_budget              user-supplied regular expressions, and the time limit on the event loop
supervisor_messages                the supervisor's bus methods for adding and removing nodes
machine/                           the host's kernel, DNS configuration and data directory
token_keys, shared_keys            token signing keys, and the key files that control-plane nodes share
authorities, certificate_fields    the renewal of a CA, and a light reader of certificates
etcd/, spdy/, protobuf/            protocols that more than one component uses
"""
