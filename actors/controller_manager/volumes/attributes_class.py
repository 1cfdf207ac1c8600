"""Keeps a VolumeAttributesClass from being deleted while a PersistentVolumeClaim or PersistentVolume uses it."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.volumes.persistent_volume.protection import reconcile_finalizer
from kubus.api.meta import Object
from kubus.api.objects.volume_matching import CLAIMS, VOLUMES
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from kubus.api_types.storage_v1 import VolumeAttributesClass

ATTRIBUTES_CLASSES = "volumeattributesclasses.storage.k8s.io"
FINALIZER = "kubernetes.io/vac-protection"
BY_ATTRIBUTES_CLASS = "attributes class"


def attributes_class_names(obj: ReadOnlyObject | None) -> set[str]:
    """Return the desired, current and target VolumeAttributesClass names of a claim or volume."""
    if obj is None:
        return set()
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    names = (
        spec.get("volumeAttributesClassName"),
        status.get("currentVolumeAttributesClassName"),
        (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName"),
    )
    return {name for name in names if name}


class AttributesClassProtectionController(Controller):
    name = "volumeattributesclass-protection"
    workers = 2

    def register_watches(self) -> None:
        self.classes: Informer[VolumeAttributesClass] = self.watch(
            ResourceName["VolumeAttributesClass"](ATTRIBUTES_CLASSES)
        )
        self.users = [self.watch(resource, self._keys_affected_by_pv_or_pvc) for resource in (CLAIMS, VOLUMES)]
        for informer in self.users:
            self.caches.index(informer, BY_ATTRIBUTES_CLASS, attributes_class_names)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        found = self.classes.get(key)
        if found is None:
            return []
        in_use = any(informer.by_index(BY_ATTRIBUTES_CLASS, key) for informer in self.users)
        return reconcile_finalizer(ATTRIBUTES_CLASSES, found, FINALIZER, in_use)

    def _keys_affected_by_pv_or_pvc(
        self,
        key: str,
        old: Object | None,
        new: Object | None,
    ) -> Iterable[str]:
        return attributes_class_names(old) - attributes_class_names(new)
