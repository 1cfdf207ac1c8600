"""The control loops for volume binding, in-use protection and generic ephemeral volumes.

The binder's keys are `claim NAMESPACE/NAME`, `volume NAME` and `class`. It has one worker, because concurrent claims
could be matched to the same volume.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    Failure,
    RequeueAfter,
    Wait,
    as_blocker,
    remove_finalizer,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.volumes.local_volumes.state import has_real_kubelet
from kubus.actors.controller_manager.volumes.persistent_volume import protection, provisioner
from kubus.actors.controller_manager.volumes.persistent_volume.claims import (
    ClaimContext,
    create_ephemeral_claims,
    has_ephemeral_volumes,
    reconcile_claim,
)
from kubus.actors.controller_manager.volumes.persistent_volume.volumes import mark_volume_failed, reconcile_volume
from kubus.actors.kubelet.messages import RemoveVolumeRequest
from kubus.api.addons import LOCAL_PATH, addon_of
from kubus.api.client.list_watch import LIST_PAGE
from kubus.api.meta import has_true_condition, key_of, split_key
from kubus.api.objects.default_classes import default_class_name
from kubus.api.objects.local_volumes import BUILTIN_PROVISIONERS, KIND_PROVISIONER
from kubus.api.objects.node_selector import matches_selector
from kubus.api.objects.volume_matching import (
    BIND_COMPLETED,
    CLAIMS,
    CLASSES,
    VOLUMES,
    annotations,
    claim_key,
    claim_keys_of_pod,
    claims_of_pod,
    is_bound_to,
    matching_volumes,
    node_affinity_of,
    selected_node,
    storage_class_name,
)
from kubus.bus import RemoteError
from kubus.runtime.cluster_time import Pace
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment
    from kubus.api_types.core_v1 import Node, PersistentVolume, PersistentVolumeClaim, Pod
    from kubus.api_types.storage_v1 import StorageClass

CLAIM, VOLUME, CLASS = "claim ", "volume ", "class"
LOCAL_PATH_KEY = f"{LOCAL_PATH.namespace}/{LOCAL_PATH.name}"
NODE_WAIT_S = 10.0  # between checks whether the node of a released hostPath volume is ready again
BY_CLASS, BY_CLAIM, BY_VOLUME, BY_NODE = "storage class", "claim", "named volume", "selected node"
BY_AWAITED_RELEASE = "namespace of a protected terminating claim"
MAX_RELEASES = 500  # in one reconcile; their watch events trigger the next one
UNCACHED_POD_POLL_S = 5.0  # a Pod that comes and goes during a gap in the watch causes no event


def index_pods_by_claim(controller: Controller, pods: Informer[Pod]) -> None:
    controller.caches.index(pods, BY_CLAIM, claim_keys_of_pod)


def _is_unclaimed(volume: PersistentVolume) -> bool:
    return not volume["spec"].get("claimRef")


def _is_unschedulable(pod: Pod | None) -> bool:
    return pod is not None and not pod["spec"].get("nodeName") and bool((pod.get("status") or {}).get("conditions"))


class PersistentVolumeBinder(Controller):
    name = "persistentvolume-binder"
    workers = 1

    def register_watches(self) -> None:
        self.claims = self.watch(ResourceName["PersistentVolumeClaim"](CLAIMS), self._keys_affected_by_claim)
        self.volumes = self.watch(ResourceName["PersistentVolume"](VOLUMES), self._keys_affected_by_volume)
        self.classes = self.watch(ResourceName["StorageClass"](CLASSES), self._keys_affected_by_class)
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        self.deployments = self.watch(ResourceName["Deployment"]("deployments.apps"), self._keys_affected_by_addon)
        index_pods_by_claim(self, self.pods)
        self.caches.index(self.volumes, BY_CLASS, lambda volume: (storage_class_name(volume),))
        self.caches.index(self.volumes, BY_CLAIM, lambda volume: (claim_key(volume),))
        self.caches.index(self.claims, BY_CLASS, lambda claim: (storage_class_name(claim),))
        self.caches.index(self.claims, BY_VOLUME, lambda claim: (claim["spec"].get("volumeName") or "",))
        self.caches.index(self.claims, BY_NODE, lambda claim: (selected_node(claim),))

    async def on_caches_synced(self) -> None:
        self.queue.add(CLASS)

    def is_addon_work(self, key: str) -> bool:
        return key == CLASS

    def object_of_key(self, key: str) -> PersistentVolumeClaim | PersistentVolume | None:
        return self.claims.get(key.removeprefix(CLAIM)) or self.volumes.get(key.removeprefix(VOLUME))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if key == CLASS:
            config, classes = self.context.config, {key_of(each): each for each in self.classes.list()}
            binding_mode = config.volume_binding_mode or "Immediate"
            return provisioner.reconcile_classes(classes, binding_mode, config.default_storage_class or "")
        if key.startswith(CLAIM):
            claim = self.claims.get(key.removeprefix(CLAIM))
            return [] if claim is None else reconcile_claim(claim, self._build_claim_context(claim))
        volume = self.volumes.get(key.removeprefix(VOLUME))
        if volume is None:
            return []
        directory, actions = reconcile_volume(volume, self.claims.get(claim_key(volume)))
        if directory is None:
            return actions
        return await self._remove_host_path(volume, directory) or actions

    async def _remove_host_path(self, volume: PersistentVolume, directory: Path) -> list[Action]:
        """Remove the directory of a user-created hostPath volume.

        The directory is removed on the nodes in the volume's node affinity, or else on this machine, as in Kubernetes.
        Return [] on success, otherwise the actions to run instead of deleting the PersistentVolume.
        """
        kubelets, affinity = self.context.kubelets, node_affinity_of(volume)
        nodes = {key_of(node): node for node in self.nodes.list() if has_real_kubelet(node)}
        if affinity:
            names = [name for name, node in nodes.items() if matches_selector(affinity, node)]
        elif self.context.config.private_host_paths:  # each node has its own copy
            names = list(nodes)
        else:
            names = sorted(
                filter(kubelets.is_on_this_machine, nodes),
                key=lambda name: not has_true_condition(nodes[name], "Ready"),
            )[:1]
        if nodes and not names:
            return mark_volume_failed(
                volume, "VolumeFailedDelete", f"no node is known to have {directory}; remove it by hand"
            )
        if not all(has_true_condition(nodes[name], "Ready") for name in names):
            return [RequeueAfter(NODE_WAIT_S, Pace.POLL)]
        for name in names:
            self.context.fence()
            try:
                await kubelets.request(name, RemoveVolumeRequest(str(directory)))
            except RemoteError as error:
                return mark_volume_failed(volume, "VolumeFailedDelete", error.message)
        return []

    def _candidate_volumes(self, claim: PersistentVolumeClaim) -> list[PersistentVolume]:
        if name := claim["spec"].get("volumeName"):
            return [named] if (named := self.volumes.get(name)) else []
        reserved = self.volumes.by_index(BY_CLAIM, key_of(claim))
        if any(is_bound_to(volume, claim) for volume in matching_volumes(claim, reserved)):
            return reserved
        unclaimed = filter(_is_unclaimed, self.volumes.by_index(BY_CLASS, storage_class_name(claim)))
        # Until the cache shows that a volume was given to another claim, each claim would choose it and get a conflict.
        written = self.expectations.awaited_objects
        return [*reserved, *(volume for volume in unclaimed if (VOLUMES, key_of(volume)) not in written)]

    def _build_claim_context(self, claim: PersistentVolumeClaim) -> ClaimContext:
        pods = self.pods.by_index(BY_CLAIM, key_of(claim))
        addon = self.deployments.get(LOCAL_PATH_KEY)
        aliases = (KIND_PROVISIONER,) if addon is not None and addon_of(addon) else ()
        return ClaimContext(
            volumes=self._candidate_volumes(claim),
            storage_class=self.classes.get(storage_class_name(claim)),
            default_class=default_class_name("StorageClass", self.classes.list()),
            node=self.nodes.get(selected_node(claim)),
            data_dir=Path(self.context.data_dir),
            pending_pods=tuple(sorted(pod["metadata"]["name"] for pod in pods if not pod["spec"].get("nodeName"))),
            provisioners=(*BUILTIN_PROVISIONERS, *aliases),
            volume_type=self.context.config.volume_type or "local",
            virtual_disks=bool(self.context.config.virtual_disks),
        )

    def _keys_affected_by_claim(
        self, key: str, old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None
    ) -> Iterable[str]:
        named = {item["spec"]["volumeName"] for item in (old, new) if item and item["spec"].get("volumeName")}
        named |= {item["metadata"]["name"] for item in self.volumes.by_index(BY_CLAIM, key)}
        return [CLAIM + key, *(VOLUME + name for name in sorted(named))]

    def _keys_affected_by_volume(
        self, key: str, old: PersistentVolume | None, new: PersistentVolume | None
    ) -> Iterable[str]:
        """Return the keys of a changed PersistentVolume and of the PVCs that are, or could be, bound to it."""
        keys = [VOLUME + key, *(CLAIM + key_of(claim) for claim in self.claims.by_index(BY_VOLUME, key))]
        keys += [CLAIM + name for item in (old, new) if item is not None and (name := claim_key(item))]
        if new is not None and not claim_key(new):
            keys += self._unbound_claim_keys(storage_class_name(new))
        return dict.fromkeys(keys)

    def _keys_affected_by_class(self, key: str, old: StorageClass | None, new: StorageClass | None) -> Iterable[str]:
        return [*self._unbound_claim_keys(key), *self._unbound_claim_keys("")] if new is not None else ()

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        """Return the keys of a Pod's PVCs if the Pod started or stopped waiting, so that their Events are updated."""
        pod = new or old
        if pod is None or _is_unschedulable(old) == _is_unschedulable(new) or pod["spec"].get("nodeName"):
            return ()
        return [CLAIM + name for name in claim_keys_of_pod(pod)]

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        """Return the keys of the PVCs whose selected-node annotation names a Node that was deleted."""
        return [CLAIM + key_of(claim) for claim in self.claims.by_index(BY_NODE, key)] if new is None else ()

    def _keys_affected_by_addon(self, key: str, old: Deployment | None, new: Deployment | None) -> Iterable[str]:
        classes = self.classes.list() if key == LOCAL_PATH_KEY else ()
        names = (key_of(each) for each in classes if each["provisioner"] == KIND_PROVISIONER)
        return [claim for name in names for claim in self._unbound_claim_keys(name)]

    def _unbound_claim_keys(self, storage_class: str) -> list[str]:
        claims = self.claims.by_index(BY_CLASS, storage_class)
        return [CLAIM + key_of(claim) for claim in claims if BIND_COMPLETED not in annotations(claim)]


class PvcProtectionController(Controller):
    """A claim's key adds its finalizer. A namespace's key releases its terminating claims, with one list of Pods."""

    name = "persistentvolumeclaim-protection"
    workers = 2
    throttles_slow_keys = True

    def register_watches(self) -> None:
        self.claims = self.watch(ResourceName["PersistentVolumeClaim"](CLAIMS), self._keys_affected_by_claim)
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        index_pods_by_claim(self, self.pods)
        self.caches.index(self.claims, BY_AWAITED_RELEASE, _namespaces_awaiting_release)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if "/" not in key:
            return await self._release_unused_claims(key)
        claim = self.claims.get(key)
        if claim is None:
            return []
        return protection.reconcile_finalizer(CLAIMS, claim, protection.CLAIM_FINALIZER, in_use=True)

    async def _release_unused_claims(self, namespace: str) -> list[Action]:
        """The cache can lack a Pod or its binding, so only the API server can confirm that a claim is unused."""
        unused: dict[str, PersistentVolumeClaim] = {}
        waits: list[Action] = []
        for claim in self.claims.by_index(BY_AWAITED_RELEASE, namespace):
            users = (pod for pod in self.pods.by_index(BY_CLAIM, key_of(claim)) if protection.holds_claim(pod, claim))
            if user := next(users, None):
                waits.append(Wait.of(claim, "a Pod still uses the claim", as_blocker("Pod", user)))
            else:
                unused[key_of(claim)] = claim
                if len(unused) == MAX_RELEASES:
                    break
        requeue: list[Action] = []
        token = ""
        while unused:
            page = await self.api.list(ResourceName["Pod"]("pods"), namespace, limit=LIST_PAGE, continue_token=token)
            for pod in page.get("items") or ():
                for key in claim_keys_of_pod(pod):
                    if key in unused and protection.holds_claim(pod, unused[key]):
                        del unused[key]
                        requeue = [RequeueAfter(UNCACHED_POD_POLL_S, Pace.POLL)]
            if not (token := page["metadata"].get("continue", "")):
                break
        releases = tuple(remove_finalizer(CLAIMS, claim, protection.CLAIM_FINALIZER) for claim in unused.values())
        return [Batch(releases, tolerant=True), *waits, *requeue] if releases else [*waits, *requeue]

    def _keys_affected_by_claim(
        self, key: str, old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None
    ) -> Iterable[str]:
        return [key, *_namespaces_awaiting_release(old, new)]

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        """An update can also release a claim: the Pod has shut down, or a relist found a new Pod with its name."""
        return _namespaces_awaiting_release(*map(self.claims.get, claim_keys_of_pod(old))) if old else ()


def _namespaces_awaiting_release(*claims: PersistentVolumeClaim | None) -> list[str]:
    return [claim["metadata"]["namespace"] for claim in claims if claim and protection.awaits_release(claim)]


class PvProtectionController(Controller):
    name = "persistentvolume-protection"
    workers = 2

    def register_watches(self) -> None:
        self.volumes = self.watch(ResourceName["PersistentVolume"](VOLUMES))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        volume = self.volumes.get(key)
        if volume is None:
            return []
        in_use = protection.is_volume_in_use(volume)
        return protection.reconcile_finalizer(VOLUMES, volume, protection.VOLUME_FINALIZER, in_use)


class EphemeralVolumeController(Controller):
    name = "ephemeral-volume"
    workers = 2

    def register_watches(self) -> None:
        self.pods = self.watch(
            ResourceName["Pod"]("pods"), lambda key, old, new: (key,) if new and has_ephemeral_volumes(new) else ()
        )
        self.claims = self.watch(
            ResourceName["PersistentVolumeClaim"](CLAIMS),
            lambda key, old, new: self._keys_affected_by_claim(key) if new is None else (),
        )
        index_pods_by_claim(self, self.pods)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        pod = self.pods.get(key)
        if pod is None:
            return []
        namespace, _ = split_key(key)
        found = {name: self.claims.get(f"{namespace}/{name}") for name in claims_of_pod(pod)}
        return create_ephemeral_claims(pod, {name: claim for name, claim in found.items() if claim is not None})

    def _keys_affected_by_claim(self, key: str) -> list[str]:
        return [key_of(pod) for pod in self.pods.by_index(BY_CLAIM, key) if has_ephemeral_volumes(pod)]
