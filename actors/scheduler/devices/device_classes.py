"""An index of DeviceClasses by name and by the extended resource that they provide (KEP-5004).

A Pod requests a class by its extendedResourceName, or by DEVICE_CLASS_RESOURCE_PREFIX plus the class name. If several
classes have the same extendedResourceName, the newest wins, and ties go to the first by name.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.resource_v1 import DeviceClass

DEVICE_CLASS_RESOURCE_PREFIX = "deviceclass.resource.kubernetes.io/"


class DeviceClasses:
    def __init__(self) -> None:
        self._classes: dict[str, DeviceClass] = {}
        self._naming: dict[str, set[str]] = {}  # resource -> classes

    def __len__(self) -> int:
        return len(self._classes)

    def get(self, name: str) -> DeviceClass | None:
        return self._classes.get(name)

    def on_class_changed(self, name: str, device_class: DeviceClass | None) -> None:
        before = _extended_resource_name(self._classes.pop(name, None))
        if before:
            self._naming[before].discard(name)
            if not self._naming[before]:
                del self._naming[before]
        if device_class is not None:
            self._classes[name] = device_class
            if resource := _extended_resource_name(device_class):
                self._naming.setdefault(resource, set()).add(name)

    def class_for_resource(self, resource: str) -> str | None:
        """Return the name of the DeviceClass that provides an extended resource, or None."""
        if resource.startswith(DEVICE_CLASS_RESOURCE_PREFIX):
            name = resource.removeprefix(DEVICE_CLASS_RESOURCE_PREFIX)
            return name if name in self._classes else None
        names = sorted(self._naming.get(resource, ()))
        return max(names, key=self._creation_timestamp, default=None)

    def _creation_timestamp(self, name: str) -> str:
        created: str = self._classes[name]["metadata"].get("creationTimestamp") or ""
        return created


def _extended_resource_name(device_class: DeviceClass | None) -> str:
    return ((device_class or {}).get("spec") or {}).get("extendedResourceName") or ""
