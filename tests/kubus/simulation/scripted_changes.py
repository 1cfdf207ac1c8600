"""Feeds the invariant checks with changes that a test writes by hand, including those that no API server accepts."""

import pytest

from kubus.api.meta import owner_reference
from kubus.simulation.changes import Change
from kubus.simulation.invariants import Invariants, Violation
from kubus.simulation.invariants.fields import CONTROLLERS_ONLY
from kubus.simulation.invariants.history import CALM_LAG_S

GROUPS = {"Job": "batch/", "PodDisruptionBudget": "policy/", "EndpointSlice": "discovery.k8s.io/"}
GROUPS |= dict.fromkeys(("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet"), "apps/")
TERMINATING = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


def violates(invariant, detail=""):
    return pytest.raises(Violation, match=f"^{invariant}: .*{detail}")


def merged(obj, patch):
    if not isinstance(patch, dict):
        return patch
    result = (obj or {}) | {name: merged((obj or {}).get(name), value) for name, value in patch.items()}
    return {name: value for name, value in result.items() if value is not None}


class ScriptedChanges:
    """Objects are addressed by name. By default, every cache has seen a change before the next one happens."""

    def __init__(self):
        self.invariants = Invariants(is_calm=True)
        self.objects = {}
        self._revision = 0

    def begin_faults(self):
        self.create("ConfigMap", "last-calm-change")
        self.invariants.is_calm = False

    def create(self, kind, name, owner=None, **fields):
        metadata = {"name": name, "uid": f"{name}.{self._revision}", "generation": 1}
        metadata["annotations"] = {CONTROLLERS_ONLY: "true"} if owner else {}
        metadata["ownerReferences"] = [owner_reference(self.objects[owner])] if owner else []
        if kind not in ("Node", "Namespace", "PersistentVolume"):
            metadata["namespace"] = "default"
        self._commit(name, merged({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": {}}, fields))

    def run_pod(self, name, owner=None, **fields):
        self.create("Pod", name, owner, **merged({"spec": {"nodeName": "w1"}, "status": READY}, fields))

    def patch(self, name, **fields):
        generation = self.objects[name]["metadata"]["generation"] + ("spec" in fields)
        self._commit(name, merged(merged(self.objects[name], {"metadata": {"generation": generation}}), fields))

    def remove(self, name):
        self._commit(name, None)

    def uid(self, name):
        return self.objects[name]["metadata"]["uid"]

    def _commit(self, name, new):
        old, self.objects[name] = self.objects.get(name), new
        kind, namespace = (new or old)["kind"], ("default/" if "namespace" in (new or old)["metadata"] else "")
        key = f"/registry/{GROUPS.get(kind, '')}{kind.lower()}s/{namespace}{name}"
        self._revision += 1
        self.invariants.observe(Change(self._revision, self._revision * 2 * CALM_LAG_S, key, old, new))
