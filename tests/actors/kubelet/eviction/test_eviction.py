"""Tests for eviction thresholds, Pod ranking, garbage collection and admission."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import structlog

from kubus.actors.kubelet.eviction.eviction import (
    CLEANUP_TIMEOUT_S,
    EvictionManager,
    find_exceeded_storage_limit,
    has_ephemeral_storage_limit,
)
from kubus.actors.kubelet.eviction.garbage_collection import (
    ImageGCThresholds,
    bytes_to_free,
    dead_sandboxes,
    is_image_removable,
)
from kubus.actors.kubelet.eviction.ranking import eviction_message, rank_for_eviction
from kubus.actors.kubelet.eviction.thresholds import (
    SIGNAL_MEMORY_AVAILABLE,
    SIGNAL_NODE_FS_AVAILABLE,
    SIGNAL_PID_AVAILABLE,
    PressureTracker,
    SignalValue,
    Threshold,
    observe_signals,
    parse_thresholds,
)
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, Image
from kubus.actors.kubelet.stats.usage import ContainerUsage, DiskUsage, NodeUsage, PodUsage, Usage, UsageSample
from kubus.actors.kubelet.status.container_status import StatusInputs, TerminationReason
from kubus.actors.kubelet.status.pod_status import generate_pod_status
from kubus.api.config import KubeletConfig
from kubus.runtime.clock import ManualClock
from tests.actors.kubelet.sample_pods import NOW_S, container, pod, runtime, sandbox

GIB = 1 << 30


def named(name: str, memory: str = "", priority: int = 0, **spec: Any) -> dict[str, Any]:
    resources = {"resources": {"requests": {"memory": memory}}} if memory else {}
    made = pod(container("c", **resources), priority=priority, **spec)
    made["metadata"] |= {"name": name, "uid": name}
    return made


def usage(name: str, memory_bytes: int = 0, disk_bytes: int = 0, pids: int = 0) -> PodUsage:
    inside = ContainerUsage("c", f"{name}-c", Usage(0, memory_bytes), rootfs_bytes=disk_bytes)
    return PodUsage(name, "default", name, Usage(0, memory_bytes, processes=pids), (inside,))


# -- thresholds


def test_thresholds_are_parsed_from_the_config() -> None:
    usual = {item.signal: item.value for item in parse_thresholds(KubeletConfig())}
    assert (
        usual[SIGNAL_MEMORY_AVAILABLE],
        usual[SIGNAL_NODE_FS_AVAILABLE],
        usual["imagefs.available"],
        usual[SIGNAL_PID_AVAILABLE],
    ) == ("100Mi", "10%", "15%", "5%")
    soft = KubeletConfig(
        eviction_hard={},
        eviction_soft={SIGNAL_MEMORY_AVAILABLE: "1Gi"},
        eviction_soft_grace_period_s={SIGNAL_MEMORY_AVAILABLE: 60},
    )
    assert parse_thresholds(soft) == (Threshold(SIGNAL_MEMORY_AVAILABLE, "1Gi", 60),)
    with pytest.raises(ValueError, match="eviction signal 'memory'"):
        parse_thresholds(KubeletConfig(eviction_hard={"memory": "1"}))


@pytest.mark.parametrize("signal", ["nodefs.available", "imagefs.available"])
@pytest.mark.parametrize(
    ("configured", "free_gib", "capacity_gib", "met_threshold"),
    [(None, 20, 1000, None), (None, 1.9, 1000, "2Gi"), (None, 1.6, 10, None), ("10%", 20, 1000, "100Gi")],
)
def test_default_thresholds_for_disk_space_are_at_most_2_gib(signal, configured, free_gib, capacity_gib, met_threshold):
    config = KubeletConfig(eviction_hard={signal: configured}) if configured else KubeletConfig()
    disk = SignalValue(int(free_gib * 2**30), capacity_gib * 2**30)
    due = PressureTracker(parse_thresholds(config), 0).evaluate({signal: disk}, 0).due
    assert (due and due.format(disk)) == met_threshold


def test_the_recorded_defaults_of_the_earliest_release_are_limited_too():
    recorded = KubeletConfig().eviction_hard
    del recorded["imagefs.inodesFree"]
    tracker = PressureTracker(parse_thresholds(KubeletConfig(eviction_hard=recorded)), 0)
    assert not tracker.is_any_threshold_met({"imagefs.available": SignalValue(20 << 30, 1000 << 30)})


def test_thresholds_are_amounts_or_percentages() -> None:
    assert Threshold(SIGNAL_MEMORY_AVAILABLE, "100Mi").is_met(SignalValue(99 << 20, GIB))
    assert not Threshold(SIGNAL_MEMORY_AVAILABLE, "100Mi").is_met(SignalValue(100 << 20, GIB))
    assert Threshold(SIGNAL_NODE_FS_AVAILABLE, "10%").is_met(SignalValue(9, 100))
    assert Threshold(SIGNAL_NODE_FS_AVAILABLE, "10%", reclaim="5%").is_met(SignalValue(14, 100), with_reclaim=True)


def test_eviction_signals_are_read_from_node_usage() -> None:
    node = NodeUsage(Usage(processes=50), 1, 2, DiskUsage(10, 5, 100, 7), max_pids=60)
    found = observe_signals(node, DiskUsage(20, 3))
    assert found[SIGNAL_PID_AVAILABLE] == SignalValue(10, 60)
    assert found["imagefs.available"] == SignalValue(3, 20)
    assert "imagefs.inodesFree" not in found
    assert SIGNAL_NODE_FS_AVAILABLE not in observe_signals(NodeUsage(), None), "what is not measured signals nothing"


# -- one at a time


class Victim:
    """A fake Pod worker whose termination the test controls."""

    def __init__(self, name: str):
        self.pod, self.uid, self.is_terminating, self.is_terminated = named(name), name, False, False
        self.volumes_removed = False

    def terminate(self, ending: TerminationReason) -> None:
        self.is_terminating = True


class Starved:
    """A fake sampler for a node that has run out of PIDs."""

    def refresh(self) -> None:
        """Every sample is the same."""

    def sample(self) -> UsageSample:
        used = (usage("bomb", pids=90), usage("calm", pids=1))
        return UsageSample(0.0, NodeUsage(Usage(processes=99), max_pids=100), used)


def starved(victims: tuple[Victim, ...], clock: ManualClock) -> EvictionManager:
    config = KubeletConfig(eviction_hard={SIGNAL_PID_AVAILABLE: "10%"})
    unused: Any = None
    driver: Any = SimpleNamespace(images_dir=None)
    log = structlog.get_logger()

    def ignore(*_: str) -> None:
        pass

    workers: Any = lambda: victims  # noqa: E731
    sampler: Any = Starved()
    return EvictionManager(config, workers, sampler, driver, unused, ignore, ignore, clock, log)


def test_next_eviction_waits_for_the_previous_pod() -> None:
    bomb, calm = victims = Victim("bomb"), Victim("calm")
    clock = ManualClock()
    eviction = starved(victims, clock)
    assert asyncio.run(eviction.synchronize()) and bomb.is_terminating and not calm.is_terminating
    assert asyncio.run(eviction.synchronize()) and not calm.is_terminating, "what the first one takes is not free yet"
    bomb.is_terminated = True
    assert asyncio.run(eviction.synchronize()) and not calm.is_terminating, "its volumes are still there"
    bomb.volumes_removed = True
    assert asyncio.run(eviction.synchronize()) and calm.is_terminating
    assert eviction.conditions == {"PIDPressure"}
    assert eviction.evictions == {SIGNAL_PID_AVAILABLE: 2}


def test_stuck_pod_delays_the_next_eviction_until_a_timeout() -> None:
    bomb, calm = victims = Victim("bomb"), Victim("calm")
    clock = ManualClock()
    eviction = starved(victims, clock)
    asyncio.run(eviction.synchronize())
    clock.advance(CLEANUP_TIMEOUT_S)
    assert asyncio.run(eviction.synchronize()) and not calm.is_terminating
    clock.advance(2.0)
    assert asyncio.run(eviction.synchronize()) and calm.is_terminating


@pytest.mark.parametrize(
    ("disk", "pressed"),
    [
        (DiskUsage(100, 16, 100, 6), False),
        (DiskUsage(100, 14, 100, 50), True),  # below the imagefs threshold, above the nodefs one
        (DiskUsage(100, 50, 100, 4), True),
    ],
)
def test_imagefs_thresholds_apply_on_a_shared_file_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, disk: DiskUsage, pressed: bool
) -> None:
    monkeypatch.setattr("kubus.actors.kubelet.eviction.eviction.disk_usage", lambda place: disk)
    sampler: Any = SimpleNamespace(
        sample=lambda: UsageSample(0.0, NodeUsage(Usage(), 1 << 30, 1 << 30, DiskUsage(100, 50)), ())
    )
    unused: Any = None
    eviction = EvictionManager(
        KubeletConfig(), list, sampler, SimpleNamespace(images_dir=tmp_path), unused,  # type: ignore[arg-type]
        lambda *_: None, lambda: None, ManualClock(), structlog.get_logger(),
    )  # fmt: skip
    eviction._evaluate_thresholds()
    assert eviction.conditions == ({"DiskPressure"} if pressed else set())


# -- pressure


def test_pressure_condition_persists_for_the_transition_period() -> None:
    pressure = PressureTracker((Threshold(SIGNAL_MEMORY_AVAILABLE, "10"),), transition_s=300)
    low, well = {SIGNAL_MEMORY_AVAILABLE: SignalValue(5, 100)}, {SIGNAL_MEMORY_AVAILABLE: SignalValue(50, 100)}
    verdict = pressure.evaluate(low, 0.0)
    assert (verdict.conditions, verdict.due) == ({"MemoryPressure"}, Threshold(SIGNAL_MEMORY_AVAILABLE, "10"))
    verdict = pressure.evaluate(well, 299.0)
    assert (verdict.conditions, verdict.due) == ({"MemoryPressure"}, None)
    assert pressure.evaluate(well, 301.0).conditions == set()


def test_soft_threshold_must_be_met_for_its_whole_grace_period() -> None:
    pressure = PressureTracker((Threshold(SIGNAL_MEMORY_AVAILABLE, "10", grace_s=30),), transition_s=0)
    low, well = {SIGNAL_MEMORY_AVAILABLE: SignalValue(5, 100)}, {SIGNAL_MEMORY_AVAILABLE: SignalValue(50, 100)}
    assert pressure.evaluate(low, 0.0).due is None
    assert pressure.evaluate(well, 20.0).due is None
    assert pressure.evaluate(low, 25.0).due is None
    assert pressure.evaluate(low, 54.0).due is None
    assert pressure.evaluate(low, 55.0).due is not None


def test_memory_pressure_is_relieved_before_disk_pressure() -> None:
    disk, memory = Threshold(SIGNAL_NODE_FS_AVAILABLE, "10%"), Threshold(SIGNAL_MEMORY_AVAILABLE, "10%")
    verdict = PressureTracker((disk, memory), 0).evaluate(
        {SIGNAL_NODE_FS_AVAILABLE: SignalValue(1, 100), SIGNAL_MEMORY_AVAILABLE: SignalValue(1, 100)}, 0.0
    )
    assert verdict.due == memory
    assert verdict.conditions == {"DiskPressure", "MemoryPressure"}


# -- ranking


def test_pods_are_ranked_in_eviction_order() -> None:
    within = named("within", "1Gi")
    over = named("over", "1Mi")
    far_over = named("far-over", "1Mi")
    important = named("important", priority=1000)
    critical = named("critical", priority=2_000_001_000)
    usages = {name: usage(name, amount) for name, amount in
              (("within", GIB // 2), ("over", 20 << 20), ("far-over", 60 << 20), ("important", 90 << 20),
               ("critical", GIB))}  # fmt: skip
    order = rank_for_eviction([within, over, far_over, important, critical], usages, "memory")
    assert [item["metadata"]["name"] for item in order] == ["far-over", "over", "important", "within"]
    pids = {"over": usage("over", pids=5), "far-over": usage("far-over", pids=500)}
    assert rank_for_eviction([over, far_over], pids, "pids")[0] is far_over


def test_eviction_message_reports_resource_usage() -> None:
    text = eviction_message(
        Threshold(SIGNAL_MEMORY_AVAILABLE, "100Mi"), SignalValue(80 << 20, GIB), named("p"), usage("p", 60 << 20)
    )
    assert text == (
        "The node was low on resource: memory. Threshold quantity: 100Mi, available: 80Mi. "
        "Container c was using 60Mi, request is 0, has larger consumption of memory. "
    )


def test_evicted_pod_fails_with_a_disruption_condition() -> None:
    ending = TerminationReason("Evicted", "The node was low", 1.0, is_disruption=True)
    status = generate_pod_status(pod(), runtime(), {}, StatusInputs(NOW_S, ending=ending, finished=True))
    assert (status["phase"], status["reason"]) == ("Failed", "Evicted")
    conditions = {item["type"]: item for item in status["conditions"]}
    assert conditions["DisruptionTarget"]["reason"] == "TerminationByKubelet"


# -- limits of pods


def test_exceeded_ephemeral_storage_limits_are_detected() -> None:
    limited = pod(container("c", resources={"limits": {"ephemeral-storage": "10Mi"}}))
    assert has_ephemeral_storage_limit(limited)
    assert not has_ephemeral_storage_limit(pod())
    broken = find_exceeded_storage_limit(limited, usage("p", disk_bytes=11 << 20))
    assert broken is not None and broken.signal == "ephemeralpodfs.limit"
    assert "exceeds the total limit" in broken.message
    assert find_exceeded_storage_limit(limited, usage("p", disk_bytes=9 << 20)) is None
    volumes = [{"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}]
    full = PodUsage("p", "default", "p", Usage(), volumes={"v": 2 << 20})
    broken = find_exceeded_storage_limit(pod(volumes=volumes), full)
    assert broken is not None and broken.signal == "emptydirfs.limit"
    assert 'EmptyDir volume "v" exceeds the limit "1Mi"' in broken.message
    memory = [{"name": "v", "emptyDir": {"sizeLimit": "1Mi", "medium": "Memory"}}]
    assert not has_ephemeral_storage_limit(pod(volumes=memory)), "the kernel bounds those"


# -- garbage collection


def test_image_gc_target_follows_the_thresholds() -> None:
    limits = ImageGCThresholds(85, 80)
    assert bytes_to_free(DiskUsage(100, 20), limits) == 0
    assert bytes_to_free(DiskUsage(100, 10), limits) == 10
    assert bytes_to_free(DiskUsage(), limits) == 0


def test_images_in_use_are_not_removed() -> None:
    free = Image("a", ("docker.io/library/a:1",), (), 1)
    assert is_image_removable(free, {"b"})
    assert not is_image_removable(free, {"a"})
    assert not is_image_removable(Image("k", ("kubus.local/toolbox:latest",), (), 1), set())
    assert not is_image_removable(Image("p", (), (), 1, pinned=True), set())


def test_superseded_sandboxes_are_collected() -> None:
    old, new = sandbox(0, ready=False), sandbox(1)
    assert dead_sandboxes(runtime(sandboxes=(old, new))) == ["s0"]
    assert dead_sandboxes(runtime(sandboxes=(old,))) == []


def test_images_are_collected_although_a_sandbox_cannot_be_removed(monkeypatch):
    for interval in ("SANDBOX_GC_INTERVAL_S", "IMAGE_GC_INTERVAL_S"):
        monkeypatch.setattr(f"{EvictionManager.__module__}.{interval}", 0)
    remove_sandboxes = AsyncMock(side_effect=[ContainerRuntimeError("busy"), asyncio.CancelledError])
    collect_images = AsyncMock(side_effect=ContainerRuntimeError("down"))
    manager = Mock(_clock=ManualClock(), _remove_sandboxes=remove_sandboxes, _garbage_collect_images=collect_images)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(EvictionManager.run_garbage_collection(manager))
    manager._garbage_collect_images.assert_awaited_once()
    events = [call.args for call in manager._record_node_event.call_args_list]
    assert events == [("Warning", "ContainerGCFailed", "busy"), ("Warning", "ImageGCFailed", "down")]
