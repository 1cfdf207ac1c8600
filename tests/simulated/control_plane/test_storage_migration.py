"""StorageVersionMigrations of custom resources, checked against the contents of the datastore."""

import pytest

from kubus.actors.controller_manager import storage_migration
from kubus.api.meta import Object, true_conditions
from tests.judges.conformance.access import Refused
from tests.judges.conformance.pods import Space
from tests.simulated.control_plane.support import condition
from tests.simulated.upstream_changes.probes import changes_in

CRDS, CRD = "apiextensions.k8s.io/v1/customresourcedefinitions", "widgets.example.com"
MIGRATIONS = "storagemigration.k8s.io/v1/storageversionmigrations"


def versions(stored: str) -> list[Object]:
    schema = {"openAPIV3Schema": {"type": "object"}}
    return [{"name": name, "served": True, "storage": name == stored, "schema": schema} for name in ("v1", "v2")]


@pytest.fixture
def whole(newest, monkeypatch: pytest.MonkeyPatch) -> Space:
    """A cluster with three Widgets that are stored as v1, although the storage version is now v2."""
    for limit in ("LIST_PAGE", "PATCHES_PER_RECONCILE", "DISCOVERY_GRACE_S"):
        monkeypatch.setattr(storage_migration, limit, 2)
    space, whole = newest
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}}
    whole.create(CRDS, {"metadata": {"name": CRD}, "spec": spec | {"versions": versions("v1")}})
    whole.settle()
    for name in "abc":
        space.create(
            "example.com/v1/widgets", {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}}
        )
    whole.patch(CRDS, CRD, {"spec": {"versions": versions("v2")}})
    return whole


def migrate(whole: Space, plural: str = "widgets", group: str = "example.com") -> Object:
    whole.create(MIGRATIONS, {"metadata": {"name": plural}, "spec": {"resource": {"group": group, "resource": plural}}})
    whole.api.cluster.advance(5)
    return whole.get(MIGRATIONS, plural)


def test_migration_rewrites_all_objects_and_prunes_the_stored_versions(whole: Space):
    migration = migrate(whole)
    assert true_conditions(migration) == {"Succeeded"}
    assert condition(migration, "Succeeded")["message"] == "Migration completed"
    stored = {change.key: change.new for change in whole.api.cluster.feed.changes if "/widgets/" in change.key}
    assert [widget["apiVersion"] for widget in stored.values()] == ["example.com/v2"] * 3
    crd = whole.get(CRDS, CRD)
    assert crd["status"]["storedVersions"] == ["v2"]
    assert condition(crd, "StorageMigrating").items() >= {("status", "False"), ("observedGeneration", 2)}
    with pytest.raises(Refused, match="Success condition cannot be set to false"):
        whole.patch(MIGRATIONS, "widgets", {"status": {"conditions": None}}, "status")
    assert true_conditions(migrate(whole, "configmaps", "")) == {"Succeeded"}
    assert condition(migrate(whole, "gadgets"), "Failed")["message"] == "resource not found"


def test_rejected_object_fails_the_migration_and_keeps_the_stored_versions(whole: Space):
    rule = {"apiGroups": ["example.com"], "apiVersions": ["*"], "resources": ["widgets"], "operations": ["UPDATE"]}
    policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "request.name != 'a'"}]}
    binding = {"policyName": "p", "validationActions": ["Deny"]}
    for plural, spec in (("policies", policy), ("policybindings", binding)):
        whole.create(
            f"admissionregistration.k8s.io/v1/validatingadmission{plural}", {"metadata": {"name": "p"}, "spec": spec}
        )
    message = condition(migrate(whole), "Failed")["message"]
    assert message.startswith('1/3 not yet migrated. migration encountered unhandled error: widgets.example.com "a"')
    crd = whole.get(CRDS, CRD)
    assert (crd["status"]["storedVersions"], condition(crd, "StorageMigrating")["reason"]) == (
        ["v1", "v2"],
        "MigrationFailed",
    )


def test_transient_error_is_reported_with_the_progress_and_retried(whole: Space):
    rule = {"apiGroups": ["example.com"], "apiVersions": ["*"], "resources": ["widgets"], "operations": ["UPDATE"]}
    hook = {"name": "absent.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "rules": [rule]}
    hook["clientConfig"] = {"service": {"namespace": "default", "name": "absent"}}
    hook["matchConditions"] = [{"name": "a", "expression": "request.name == 'a'"}]
    hooks = "admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    whole.create(hooks, {"metadata": {"name": "absent"}, "webhooks": [hook]})
    message = condition(migrate(whole), "Running")["message"]
    assert message.startswith("The migration is running, 1/3 objects not yet migrated; transient error: Internal error")
    whole.delete(hooks, "absent")
    whole.api.cluster.advance(30)
    assert true_conditions(whole.get(MIGRATIONS, "widgets")) == {"Succeeded"}


@changes_in("1.37", before="", after="Migration completed")
def test_message_of_a_successful_migration():
    migration = {"metadata": {"name": "a", "uid": "u", "resourceVersion": "1", "generation": 1}}
    (write,) = storage_migration.finish_migration(migration, None, "", 0)
    return condition(write.patch, "Succeeded").get("message", "")


def test_crd_that_changed_during_the_migration_keeps_its_stored_versions():
    started = {"type": "StorageMigrating", "status": "True", "observedGeneration": 2}
    crd = {
        "metadata": {"name": CRD, "uid": "u", "resourceVersion": "1", "generation": 3},
        "spec": {"versions": versions("v1")},
        "status": {"conditions": [started], "storedVersions": ["v1", "v2"]},
    }
    (write,) = storage_migration.release_crd(crd, "Succeeded", 0)
    assert write.patch["status"]["storedVersions"] == ["v1", "v2"]
    assert storage_migration.release_crd(crd | {"status": write.patch["status"]}, "Succeeded", 0) == []


def test_migration_fails_if_its_crd_is_gone(whole: Space):
    whole.delete(CRDS, CRD)
    assert true_conditions(migrate(whole)) == {"Failed"}
    assert true_conditions(migrate(whole, "configmaps", "")) == {"Succeeded"}
