"""The writes that reset a cluster to its state before a test."""

import asyncio
import json
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from kubus.actors.state.messages import KeyValue
from kubus.api.meta import parse_time
from kubus.bus import DeadlineExceeded
from kubus.harness import clean_state
from kubus.harness.clean_state import CleanState, diff_from_baseline

PODS, SETS, MAPS = "/registry/pods/default/", "/registry/apps/replicasets/default/", "/registry/configmaps/default/"


def stored(name: str, revision: int, created: int = 0, owner: str = "", **fields) -> KeyValue:
    metadata = {"resourceVersion": "", "name": name.rpartition("/")[2], "uid": f"uid of {name}", "generation": revision}
    if owner:
        metadata["ownerReferences"] = [{"uid": f"uid of {owner}"}]
    content = {"kind": "K", "apiVersion": "v1", "metadata": metadata | fields.pop("metadata", {}), **fields}
    return KeyValue(name.encode(), json.dumps(content).encode(), created or revision, revision, 1)


def objects(*found: KeyValue) -> dict[bytes, KeyValue]:
    return {each.key: each for each in found}


def written(clean: KeyValue, *now: KeyValue) -> dict | None:
    value = diff_from_baseline(objects(clean), objects(*now)).written.get(clean.key)
    return json.loads(value) if value is not None else None


def test_new_objects_are_deleted_with_owners_and_namespaces_first():
    old, new = (
        stored(MAPS + "a", 3),
        [stored(f"{PODS}p", 9), stored("/registry/namespaces/n", 7), stored(SETS + "s", 8)],
    )
    found = diff_from_baseline(objects(old), objects(old, *new))
    assert found.gone == [new[1].key, new[2].key, new[0].key]
    assert (found.pods, found.written) == ({f"uid of {PODS}p"}, {})


def test_dependents_of_a_remaining_object_are_left_to_its_controller():
    owner, pod = stored(SETS + "s", 3), stored(PODS + "old", 4, owner=SETS + "s")
    successor = stored(PODS + "new", 9, owner=SETS + "s")
    assert not diff_from_baseline(objects(owner, pod), objects(owner, successor))


def test_a_changed_object_gets_its_content_back_and_keeps_uid_and_status():
    clean, now = stored(MAPS + "a", 3, data={"x": "1"}, status="old"), stored(MAPS + "a", 8, created=3, status="new")
    found = written(clean, now)
    assert (found["data"], found["status"], found["metadata"]["uid"]) == ({"x": "1"}, "new", f"uid of {MAPS}a")
    assert found["metadata"]["generation"] == 9, "so that controllers look again"


def test_deleted_object_is_recreated_with_a_new_uid():
    """The garbage collector knows that the old UID is gone, and would delete its dependents."""
    found = written(stored(MAPS + "a", 3, data={"x": "1"}))
    assert found["data"] == {"x": "1"} and found["metadata"]["uid"] != f"uid of {MAPS}a"


@pytest.mark.parametrize(
    ("clean", "now"),
    [
        (stored("/registry/nodes/w1", 3, status="old"), stored("/registry/nodes/w1", 9, created=3, status="new")),
        (stored("/registry/coordination.k8s.io/leases/a/b", 3, spec=1), None),
        (None, stored("/registry/coordination.k8s.io/leases/kube-system/x", 3)),
    ],
)
def test_status_and_leases_are_left_alone(clean, now):
    assert not diff_from_baseline(objects(clean) if clean else {}, objects(now) if now else {})


def test_many_writes_are_split_into_transactions():
    found = diff_from_baseline({}, objects(*(stored(f"{MAPS}{number}", number + 1) for number in range(250))))
    assert [len(txn.success) for txn in found.txns()] == [100, 100, 50]


class Asking(CleanState):
    """A fake client that returns fixed kubelet responses."""

    def __init__(self, kubelet: dict[str, int]) -> None:
        self._kubelet = kubelet
        self._directory: Any = SimpleNamespace(of_role=lambda role: ["kubelet@w1"] if role == "kubelet" else [])

    async def _inspect_actor(self, name: str) -> dict[str, Any]:
        return self._kubelet


@pytest.mark.parametrize(("kubelet", "settled"), [({"pods": 2, "ended": 2}, True), ({"pods": 2, "ended": 1}, False)])
def test_reset_waits_for_pods_to_stop_but_not_for_their_records(kubelet, settled):
    assert asyncio.run(Asking(kubelet)._why_not_idle({})) == ("" if settled else "the kubelets run 1 Pods instead of 0")


def test_keep_names_the_actor_that_it_has_waited_for(monkeypatch):
    state = Asking({})
    monkeypatch.setattr(clean_state, "RESET_TIMEOUT_S", 0)
    monkeypatch.setattr(state, "read_objects", AsyncMock(return_value={}))
    monkeypatch.setattr(state, "_inspect_actor", AsyncMock(side_effect=DeadlineExceeded("no response")))
    with pytest.raises(clean_state.ResetTimeoutError, match="kubelet@w1 does not respond, and may be paused"):
        asyncio.run(state.keep())


@pytest.mark.parametrize(
    "fields",
    [
        {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}},
        {"metadata": {"namespace": "ending"}},
        {"metadata": {"labels": {"endpoints.kubernetes.io/managed-by": "endpoint-controller"}}},
    ],
)
def test_an_object_that_a_controller_would_delete_or_create_is_not_restored(fields):
    namespace = stored("/registry/namespaces/ending", 2, metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"})
    assert not diff_from_baseline(objects(namespace, stored(MAPS + "a", 3, **fields)), {})


def test_a_suspended_job_is_restored_although_it_has_a_ttl():
    job = stored(MAPS + "a", 3, apiVersion="batch/v1", spec={"ttlSecondsAfterFinished": 0, "suspend": True})
    assert list(diff_from_baseline(objects(job), {}).written) == [job.key]


@pytest.mark.parametrize(
    ("status", "is_present", "elapsed_s", "is_restored"),
    [
        ({}, False, 59, True),
        ({}, False, 60, False),
        ({}, True, 60, True),
        ({"completionTime": "2026-01-01T00:00:30Z"}, False, 89, True),
        ({"completionTime": "2026-01-01T00:00:30Z"}, False, 90, False),
    ],
)
def test_a_job_is_restored_unless_it_can_have_expired(status, is_present, elapsed_s, is_restored):
    created = "2026-01-01T00:00:00Z"
    fields = {"apiVersion": "batch/v1", "metadata": {"creationTimestamp": created}, "status": status}
    job = stored(MAPS + "a", 3, spec={"ttlSecondsAfterFinished": 60}, **fields)
    changed = objects(stored(MAPS + "a", 4, spec={}, **fields)) if is_present else {}
    found = diff_from_baseline(objects(job), changed, cluster_time_s=parse_time(created) + elapsed_s)
    assert list(found.written) == ([job.key] if is_restored else [])
