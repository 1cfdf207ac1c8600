"""The scheduler's memory and work for one Pod do not depend on the number of other Pods."""

import asyncio

import msgspec
import orjson

from kubus.actors.scheduler.actor import MAX_CONCURRENT_STATUS_UPDATES, SchedulerActor
from kubus.actors.scheduler.cache import pod_index
from kubus.actors.scheduler.decisions import UNSCHEDULABLE, NotScheduledDecision
from kubus.actors.scheduler.pod_info.cached_pod import CachedPod, compact_pod
from kubus.actors.scheduler.pod_info.pod_affinity import PodSelector, parse_pod_affinity, pod_selector
from kubus.api.client.shared_values import MAX_SHARED_VALUE_BYTES
from kubus.api.selectors import from_labels
from kubus.runtime.actor import Setup
from tests.actors.scheduler.objects import Object, pod

NO_AFFINITY = parse_pod_affinity({}, "default")


def cached_replica(name: str, **spec) -> Object:
    token = f"kube-api-access-{name}"
    container = {"name": "a", "image": "app", "volumeMounts": [{"name": token}], "env": [{"name": "A"}]}
    conditions = [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": "True"}]
    replica = {
        "metadata": {"name": name, "labels": {"app": "web"}, "annotations": {"a": "b"}},
        "spec": {"nodeName": "n1", "containers": [container], "volumes": [{"name": token, "projected": {}}], **spec},
        "status": {"conditions": conditions, "containerStatuses": [{"name": "a", "containerID": name}]},
    }
    return compact_pod(msgspec.json.decode(orjson.dumps(replica), type=CachedPod))


def test_cached_replicas_keep_only_scheduling_fields_and_share_their_values():
    first, second = cached_replica("first"), cached_replica("second")
    assert first["metadata"] == {"name": "first", "labels": {"app": "web"}}
    assert first["spec"] == {"nodeName": "n1", "containers": [{"name": "a", "image": "app"}]}
    assert first["status"] == {"containerStatuses": [{"name": "a"}]}
    for part, field in (("metadata", "labels"), ("spec", "containers"), ("status", "containerStatuses")):
        assert first[part][field] is second[part][field]


def test_large_values_are_not_kept_in_the_shared_table():
    large = {"key": "v" * MAX_SHARED_VALUE_BYTES}
    first, second = (cached_replica(name, nodeSelector=large)["spec"]["nodeSelector"] for name in "ab")
    assert first == second == large and first is not second


def count(index: pod_index.PodIndex, app: str) -> list[int]:
    return index.count_matching_pods((pod_selector(from_labels({"app": app}), frozenset({"default"})),)).tolist()


def test_another_replica_evaluates_no_selector(monkeypatch):
    index = pod_index.PodIndex(2)
    for app in "abc":
        count(index, app)
    index.add(0, "default", {"app": "a"}, NO_AFFINITY, False)
    monkeypatch.delattr(PodSelector, "matches_pod")
    index.add(1, "default", {"app": "a"}, NO_AFFINITY, False)
    assert [count(index, app) for app in "abc"] == [[1, 1], [0, 0], [0, 0]]


def test_evicted_and_invalidated_selector_counts_are_released_and_recomputed(monkeypatch):
    monkeypatch.setattr(pod_index, "MAX_CACHED_SELECTOR_COUNTS", 1)
    index = pod_index.PodIndex(2)
    index.add(0, "default", {"app": "a"}, NO_AFFINITY, False)
    (group,) = index._groups.values()
    assert count(index, "a") == [1, 0] and count(index, "b") == [0, 0]
    assert not group.counts
    index.add(1, "default", {"app": "a"}, NO_AFFINITY, False)
    assert count(index, "a") == [1, 1]
    index.set_namespace("default", {"team": "a"})
    assert not group.counts
    for row in (0, 1):
        assert count(index, "a") == [1 - row, 1]
        index.remove(row, "default", {"app": "a"}, NO_AFFINITY, False)
    index.add(0, "default", {"app": "a"}, NO_AFFINITY, False)
    assert count(index, "a") == [1, 0]


def test_unschedulable_pods_share_a_few_tasks_that_report_the_latest_decisions(tmp_path):
    names = [f"p{number}" for number in range(10 * MAX_CONCURRENT_STATUS_UPDATES)]

    async def scenario():
        settings = {"cluster": {"nodes": {}}, "node": {"roles": []}}
        actor = SchedulerActor(Setup("scheduler@m1", "scheduler", "m1", settings, tmp_path, tmp_path, []))
        reported = []

        async def report(decision):
            reported.append((decision.key, decision.message))

        actor._report_unschedulable = report
        before = asyncio.all_tasks()
        for message in ("outdated", "latest"):
            for name in names:
                actor._start_report(NotScheduledDecision(name, pod(name), UNSCHEDULABLE, message))
        tasks = asyncio.all_tasks() - before
        assert len(tasks) == MAX_CONCURRENT_STATUS_UPDATES
        await asyncio.gather(*tasks)
        assert reported == [(name, "latest") for name in names]
        actor.client.close()

    asyncio.run(scenario())
