"""Decides whether an object works, and why not. `wait`, chaos tests, traces and the dashboard all ask here.

`rules.diagnose(object, facts)` is a pure function. If it needs a fact that it was not given, such as a Pod's Events, it
raises an error with the query. `reader.Diagnostician` answers the query and calls the function again. The rules thus
read like ordinary code, and only what they use is fetched.

model, facts, resources    the result with its chain of causes, and what the rules know about the cluster
rules                      the entry point, deletions and custom resources
workloads, jobs, services  the rules for the kinds that depend on Pods; `ownership` finds their Pods
controllers                what a controller reports: refused requests and lost Pods
waits                      what a controller waits for
pods, scheduling           the rules for a Pod and its node
containers, probes         the rules for a container, including the evidence that it stays up
images                     what a node has in place of an image that cannot be pulled
references                 the rules for the ConfigMaps, Secrets and claims that a Pod needs
observations               what a Pod's kubelet has seen: steps, probe results, sockets and limits
traffic, policies          follows a failing program's packets and lookups to a NetworkPolicy or a Service
notes                      what looks wrong about an object that works
log_errors, settings       the error in a program's output, and the variables and settings that it refers to
mounts                     the state of a mount that agrees with the error
reader, listings           fetches facts and logs from the API server, or takes them from lists
problems, drops            lists everything that does not work, and the Ready Pods whose packets are dropped
custom_actors              lists the custom actors that keep crashing, or whose reconcile keeps raising
port_conflicts             lists the Services and Pods that have lost a port to a program or another cluster
inspections                asks an actor for its state, and reports its silence
redaction, secret_values   keep the values of Secrets out of diagnoses and reports
secret_versions            the values that Secrets no longer have
"""
