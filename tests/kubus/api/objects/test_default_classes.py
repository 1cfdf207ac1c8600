"""The choice among several default classes."""

from kubus.api.objects.default_classes import default_class_name


def storage_class(name, day, annotation="storageclass.kubernetes.io/is-default-class", value="true"):
    created = f"2030-01-0{day}T00:00:00Z"
    return {"metadata": {"name": name, "creationTimestamp": created, "annotations": {annotation: value}}}


def test_the_newest_default_wins_and_then_the_first_by_name():
    classes = [storage_class("a", 1), storage_class("c", 2), storage_class("b", 2), storage_class("d", 3, value="no")]
    assert default_class_name("StorageClass", classes) == "b"


def test_each_kind_has_its_own_annotations():
    classes = [storage_class("a", 1, "storageclass.beta.kubernetes.io/is-default-class")]
    assert [default_class_name(kind, classes) for kind in ("StorageClass", "IngressClass")] == ["a", ""]
