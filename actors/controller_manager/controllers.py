"""Lists all controllers, and runs them on shared caches while this controller manager is the leader.

All state is rebuilt from the API whenever leadership is acquired, so no controller acts on data from an earlier term.
"""

import asyncio
from itertools import chain
from typing import Any

from kubus.actors.controller_manager.auth.certificates.approver import CsrApprovingController
from kubus.actors.controller_manager.auth.certificates.cleaner import CsrCleanerController
from kubus.actors.controller_manager.auth.certificates.signer_controller import CsrSigningController
from kubus.actors.controller_manager.auth.clusterrole_aggregation import ClusterRoleAggregationController
from kubus.actors.controller_manager.auth.serviceaccount import RootCaPublisher, ServiceAccountController
from kubus.actors.controller_manager.auth.tokens.bootstrap import TokenCleaner
from kubus.actors.controller_manager.auth.tokens.service_account import ServiceAccountTokenController
from kubus.actors.controller_manager.autoscaling.controller import HorizontalPodAutoscalerController
from kubus.actors.controller_manager.control_loop.controller import Controller, ControllerContext
from kubus.actors.controller_manager.control_loop.on_demand import (
    ControllerStartTrigger,
    OnDemandController,
    load_controller_class,
    wait_for_start_trigger,
)
from kubus.actors.controller_manager.disruption.controller import DisruptionController, StaleDisruptionController
from kubus.actors.controller_manager.endpoints.controller import (
    EndpointsController,
    EndpointSliceController,
    EndpointSliceMirroringController,
)
from kubus.actors.controller_manager.garbage_collector.controller import GarbageCollector
from kubus.actors.controller_manager.messages import WaitReport, Waits
from kubus.actors.controller_manager.namespace.controller import NamespaceController
from kubus.actors.controller_manager.nodes.node_ipam import NodeIpamController
from kubus.actors.controller_manager.nodes.node_lifecycle.controller import NodeLifecycleController
from kubus.actors.controller_manager.nodes.pod_gc import PodGcController
from kubus.actors.controller_manager.nodes.taint_eviction import TaintEvictionController
from kubus.actors.controller_manager.resource_quota.controller import ResourceQuotaController
from kubus.actors.controller_manager.volumes.persistent_volume.controller import (
    EphemeralVolumeController,
    PersistentVolumeBinder,
    PvcProtectionController,
    PvProtectionController,
)
from kubus.actors.controller_manager.workloads.cronjob.controller import CronJobController
from kubus.actors.controller_manager.workloads.daemonset.controller import DaemonSetController
from kubus.actors.controller_manager.workloads.deployment.controller import DeploymentController
from kubus.actors.controller_manager.workloads.job.controller import JobController, JobOrphanController
from kubus.actors.controller_manager.workloads.replicaset.controller import (
    ReplicaSetController,
    ReplicationControllerController,
)
from kubus.actors.controller_manager.workloads.statefulset.controller import StatefulSetController
from kubus.actors.controller_manager.workloads.ttl_after_finished import TtlAfterFinishedController
from kubus.api import features
from kubus.api.addons import addon_of
from kubus.api.cluster_dns import followed_service, replaces_builtin_dns
from kubus.api.load_balancer import has_load_balancer
from kubus.api.meta import key_of
from kubus.api.objects import ingress
from kubus.api.objects.device_taints import TAINT_RULES
from kubus.api.objects.leases import CANDIDATES
from kubus.api.objects.node_pools import MACHINE_FINALIZER
from kubus.runtime.clock import wall_clock_jumps
from kubus.runtime.workqueue import WorkQueue

# Controllers that always run. A new cluster needs ServiceAccounts and Pod CIDRs first, then workloads. The garbage
# collector is last because it reuses the caches of all others.
CONTROLLERS: tuple[type[Controller], ...] = (
    ServiceAccountController,
    RootCaPublisher,
    NodeIpamController,
    NodeLifecycleController,
    TaintEvictionController,
    DeploymentController,
    ReplicaSetController,
    ReplicationControllerController,
    StatefulSetController,
    DaemonSetController,
    JobController,
    JobOrphanController,
    CronJobController,
    TtlAfterFinishedController,
    DisruptionController,
    StaleDisruptionController,
    HorizontalPodAutoscalerController,
    EndpointSliceController,
    EndpointsController,
    EndpointSliceMirroringController,
    PersistentVolumeBinder,
    PvcProtectionController,
    PvProtectionController,
    EphemeralVolumeController,
    NamespaceController,
    ClusterRoleAggregationController,
    CsrApprovingController,
    CsrSigningController,
    CsrCleanerController,
    ServiceAccountTokenController,
    TokenCleaner,
    PodGcController,
    ResourceQuotaController,
    GarbageCollector,
)

# Controllers that few clusters need, started on first use.
ON_DEMAND_CONTROLLERS = (
    OnDemandController(
        "kubus.actors.controller_manager.resource_claims.controller:ResourceClaimController",
        (
            ControllerStartTrigger("pods", lambda pod: bool(pod["spec"].get("resourceClaims"))),
            ControllerStartTrigger("resourceclaims.resource.k8s.io"),
        ),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.resource_claims.device_taint_eviction:DeviceTaintEvictionController",
        (
            ControllerStartTrigger("resourceslices.resource.k8s.io"),
            ControllerStartTrigger(TAINT_RULES, gate="DRADeviceTaintRules"),
        ),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.volumes.attach_detach.controller:AttachDetachController",
        (ControllerStartTrigger("persistentvolumes", lambda volume: bool(volume["spec"].get("csi"))),),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.volumes.local_volumes.controller:LocalVolumeController",
        (ControllerStartTrigger("persistentvolumeclaims"), ControllerStartTrigger("persistentvolumes")),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.volumes.unused_claims:UnusedClaimController",
        (ControllerStartTrigger("persistentvolumeclaims", gate="PersistentVolumeClaimUnusedSinceTime"),),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.volumes.attributes_class:AttributesClassProtectionController",
        (ControllerStartTrigger("volumeattributesclasses.storage.k8s.io"),),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.load_balancer.controller:ServiceController",
        (ControllerStartTrigger("services", has_load_balancer),),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.nodes.node_pools.controller:NodePoolController",
        (
            ControllerStartTrigger(
                "nodes", lambda node: MACHINE_FINALIZER in (node["metadata"].get("finalizers") or ())
            ),
        ),
        is_configured=lambda config: bool(config.pools),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.ingress.controller:IngressController",
        (
            ControllerStartTrigger(ingress.RESOURCE),
            # The controller deletes its Service if no Ingress uses it.
            ControllerStartTrigger("services", lambda service: key_of(service) == ingress.KEY),
        ),
        is_supported=lambda config: config.may_have_real_proxy,
    ),
    OnDemandController(
        "kubus.actors.controller_manager.addons.dns_service:DnsServiceController",
        (
            ControllerStartTrigger(
                "services", lambda found: replaces_builtin_dns(found) or bool(followed_service(found))
            ),
        ),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.addons.status:AddonStatusController",
        tuple(
            ControllerStartTrigger(resource, lambda workload: addon_of(workload) is not None)
            for resource in ("deployments.apps", "daemonsets.apps")
        ),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.auth.certificates.trust_bundle_publisher:TrustBundlePublisher",
        (),
        is_configured=lambda config: features.enabled("ClusterTrustBundle"),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.auth.certificates.cleaner:PodCertificateRequestCleaner",
        (ControllerStartTrigger("podcertificaterequests.certificates.k8s.io", gate="PodCertificateRequest"),),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.storage_migration:StorageVersionMigrator",
        (ControllerStartTrigger("storageversionmigrations.storagemigration.k8s.io", gate="StorageVersionMigrator"),),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.leader_election:LeaderElectionController",
        (ControllerStartTrigger(CANDIDATES, gate="CoordinatedLeaderElection"),),
        is_supported=lambda config: features.current().serves("coordination.k8s.io/v1beta1", "leasecandidates"),
    ),
    OnDemandController(
        "kubus.actors.controller_manager.auth.controller_accounts:ControllerAccountController",
        (),
        is_configured=lambda config: bool(config.controllers.use_service_account_credentials),
    ),
)


def controller_names() -> list[str]:
    """Return the names of all controllers. This imports those that start on demand."""
    on_demand = [load_controller_class(controller.target) for controller in ON_DEMAND_CONTROLLERS]
    return [controller.name for controller in (*CONTROLLERS, *on_demand)]


class ControllerRunner:
    def __init__(self, context: ControllerContext, only: list[str] | None = None):
        """Create the controllers that the config does not disable. `only` restricts them further, by name."""
        self._only = only
        self._context = context
        self._caches = context.caches
        self._controllers = [controller(context) for controller in CONTROLLERS if self._is_enabled(controller.name)]

    def _is_enabled(self, name: str) -> bool:
        disabled = self._context.config.controllers.disabled or ()
        return name not in disabled and (self._only is None or name in self._only)

    async def run(self) -> None:
        """Run all controllers until cancelled. If one fails, all of them stop."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._caches.run(), name="caches")
            group.create_task(self._requeue_after_clock_jumps(), name="clock jumps")
            for controller in self._controllers:
                group.create_task(controller.run(), name=controller.name)
            for one in ON_DEMAND_CONTROLLERS:
                if one.is_supported(self._context.config):
                    group.create_task(self._run_on_demand_controller(one), name=one.target)

    async def _run_on_demand_controller(self, one: OnDemandController) -> None:
        if self._only is not None:
            if load_controller_class(one.target).name not in self._only:
                return
            for trigger in one.triggers:  # no other controller may cache the full objects that a predicate needs
                if not trigger.gate:
                    self._caches.informer(trigger.resource)
        if not one.is_configured(self._context.config):
            await wait_for_start_trigger(one.triggers, self._caches)
        controller = load_controller_class(one.target)(self._context)
        self._controllers.append(controller)
        await controller.run()

    async def _requeue_after_clock_jumps(self) -> None:
        """Requeue CronJobs and other objects with wall-clock deadlines whenever the system clock jumps."""
        async for _ in wall_clock_jumps(self._context.clock):
            for controller in self._controllers:
                controller.queue.add_delayed_keys_now()

    def set_paused(self, names: set[str]) -> None:
        """Pause the named controllers, and resume all others."""
        for controller in self._controllers:
            controller.queue.set_paused(controller.name in names)

    def waits(self) -> Waits:
        by_uid: dict[str, list[WaitReport]] = {}
        for controller in self._controllers:
            for wait in chain.from_iterable(controller.waits.values()):
                by_uid.setdefault(wait.uid, []).append(WaitReport(wait.reason, wait.blocker))
        return Waits(by_uid)

    def queues(self) -> dict[str, WorkQueue]:
        return {controller.name: controller.queue for controller in self._controllers}

    def inspect(self) -> dict[str, Any]:
        return {
            "controllers": {controller.name: controller.inspect() for controller in self._controllers},
            "caches": self._caches.inspect(),
        }
