"""The garbage collector after the deletion of a CRD."""

from kubus.actors.controller_manager.garbage_collector.controller import REDISCOVERY_INTERVAL_S, GarbageCollector
from tests.judges.conformance.pods import Space

CRDS, CRD = "apiextensions.k8s.io/v1/customresourcedefinitions", "widgets.example.com"
CONFIG_MAPS = "configmaps"


def test_a_deleted_kind_is_known_only_while_an_object_names_it_as_its_owner(space: Space, whole: Space):
    def is_known() -> bool:
        cluster.advance(2 * REDISCOVERY_INTERVAL_S)
        controllers = cluster.actors["controller-manager@m1"]._runner._controllers
        (collector,) = (each for each in controllers if isinstance(each, GarbageCollector))
        return ("example.com", "Widget") in collector._kinds

    cluster, kind = space.api.cluster, {"apiVersion": "example.com/v1", "kind": "Widget"}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}}
    whole.create(CRDS, {"metadata": {"name": CRD}, "spec": spec | {"versions": [version]}})
    assert is_known()
    widget = space.create("example.com/v1/widgets", kind | {"metadata": {"name": "owner"}})
    owners = [kind | {"name": "owner", "uid": widget["metadata"]["uid"]}]
    space.create(CONFIG_MAPS, {"metadata": {"name": "held", "ownerReferences": owners, "finalizers": ["a.b/c"]}})

    whole.delete(CRDS, CRD)
    assert is_known()
    assert "deletionTimestamp" in space.get(CONFIG_MAPS, "held")["metadata"]
    space.patch(CONFIG_MAPS, "held", {"metadata": {"finalizers": None}})
    assert not is_known()
