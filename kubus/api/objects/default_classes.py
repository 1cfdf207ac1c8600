"""Find the default StorageClass or IngressClass."""

from collections.abc import Iterable

from kubus.runtime.objects import ReadOnlyObject

DEFAULT_STORAGE_CLASS_ANNOTATION = "storageclass.kubernetes.io/is-default-class"
DEFAULT_INGRESS_CLASS_ANNOTATION = "ingressclass.kubernetes.io/is-default-class"
_ANNOTATIONS = {
    "StorageClass": (DEFAULT_STORAGE_CLASS_ANNOTATION, "storageclass.beta.kubernetes.io/is-default-class"),
    "IngressClass": (DEFAULT_INGRESS_CLASS_ANNOTATION,),
}


def is_default_class(kind: str, obj: ReadOnlyObject) -> bool:
    annotations = obj["metadata"].get("annotations") or {}
    return any(annotations.get(key) == "true" for key in _ANNOTATIONS[kind])


def default_class_name(kind: str, classes: Iterable[ReadOnlyObject]) -> str:
    """Return the name of the default class, or "". Of several, the newest wins, and then the first by name."""
    defaults = sorted(
        (obj["metadata"] for obj in classes if is_default_class(kind, obj)), key=lambda meta: meta["name"]
    )
    return max(defaults, key=lambda meta: meta.get("creationTimestamp") or "")["name"] if defaults else ""
