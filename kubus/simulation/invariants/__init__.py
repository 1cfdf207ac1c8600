"""Checks the invariants of Kubernetes against the stream of committed changes.

The checks share no code with the controllers, the scheduler or the kubelet. They demand only what Kubernetes itself
guarantees, and each docstring gives the reason for what its check tolerates.

checker         passes each change to the checks of its resource
violation       the exception for a broken invariant
history         the stored objects, and the earlier versions that a cache may still hold
fields          reads fields of objects
lifecycle       metadata, garbage collection and namespace deletion
pods            binding, phases and node capacity
allocations     Pod IPs, Pod CIDRs, cluster IPs, node ports and volumes
replicas        the Pods of ReplicaSets and DaemonSets
rollouts        the surge and unavailability budgets of Deployments
stateful_sets   identity and order of the Pods of StatefulSets
jobs            the accounting of Jobs
disruptions     PodDisruptionBudgets
live_actors     Raft, leader election and running containers
members         changes of the datastore's membership, and the answers to the commands that ask for them
convergence     lists what is not yet as specified
"""

from kubus.simulation.invariants.checker import Invariants
from kubus.simulation.invariants.violation import Violation

__all__ = ["Invariants", "Violation"]
