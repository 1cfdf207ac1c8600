"""The API resources that the rules read, with the types of their objects."""

from typing import TYPE_CHECKING

from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types import (
        apiextensions_v1,
        apps_v1,
        autoscaling_v2,
        batch_v1,
        core_v1,
        discovery_v1,
        networking_v1,
        policy_v1,
        storage_v1,
    )

AUTOSCALERS: ResourceName[autoscaling_v2.HorizontalPodAutoscaler] = ResourceName(
    "horizontalpodautoscalers.autoscaling/v2"  # only this version has conditions
)
BUDGETS: ResourceName[policy_v1.PodDisruptionBudget] = ResourceName("poddisruptionbudgets.policy")
CLAIMS: ResourceName[core_v1.PersistentVolumeClaim] = ResourceName("persistentvolumeclaims")
CRDS: ResourceName[apiextensions_v1.CustomResourceDefinition] = ResourceName(
    "customresourcedefinitions.apiextensions.k8s.io"
)
ENDPOINT_SLICES: ResourceName[discovery_v1.EndpointSlice] = ResourceName("endpointslices.discovery.k8s.io")
EVENTS: ResourceName[core_v1.Event] = ResourceName("events")
JOBS: ResourceName[batch_v1.Job] = ResourceName("jobs.batch")
NETWORK_POLICIES: ResourceName[networking_v1.NetworkPolicy] = ResourceName("networkpolicies.networking.k8s.io")
NODES: ResourceName[core_v1.Node] = ResourceName("nodes")
PODS: ResourceName[core_v1.Pod] = ResourceName("pods")
REPLICA_SETS: ResourceName[apps_v1.ReplicaSet] = ResourceName("replicasets.apps")
SERVICES: ResourceName[core_v1.Service] = ResourceName("services")
STORAGE_CLASSES: ResourceName[storage_v1.StorageClass] = ResourceName("storageclasses.storage.k8s.io")
VOLUMES: ResourceName[core_v1.PersistentVolume] = ResourceName("persistentvolumes")
