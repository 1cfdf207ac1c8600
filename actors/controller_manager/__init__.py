"""The controller manager runs all controllers in one process per control-plane node. Only the leader is active.

`actor` is the entry point and `controllers` lists the controllers:

    workloads/           Deployments, ReplicaSets, StatefulSets, DaemonSets, Jobs, CronJobs
    nodes/               Node lifecycle, taint eviction, Pod CIDRs, node pools, Pod garbage collection
    autoscaling/         HorizontalPodAutoscalers
    disruption/          PodDisruptionBudgets
    endpoints/           EndpointSlices and Endpoints
    load_balancer/       addresses for Services of type LoadBalancer
    ingress/             the built-in Ingress controller
    addons/              the handover of cluster DNS, and the status of the workloads that stand for actors
    volumes/             provisioning, binding and attachment of PersistentVolumes
    namespace/           deletion of Namespaces and their content
    garbage_collector/   cascading deletion
    resource_claims/     ResourceClaims for Dynamic Resource Allocation (DRA)
    resource_quota/      ResourceQuota usage
    auth/                ServiceAccounts, tokens, certificates, ClusterRole aggregation
    leader_election      coordinated leader election among LeaseCandidates

Each controller has a pure `reconcile` function that returns actions, which `control_loop/` executes. `objects/` has
shared helpers for Pods, owners and conditions.
"""
