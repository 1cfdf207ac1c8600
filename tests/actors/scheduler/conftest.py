"""Gives the scheduler core Pods in their cached form, so that a test fails if that form lacks a field that is read."""

import msgspec
import pytest

from kubus.actors.scheduler.core import SchedulerCore
from kubus.actors.scheduler.pod_info.cached_pod import CachedPod, compact_pod


@pytest.fixture(autouse=True)
def _cached_pods(monkeypatch):
    pod_changed = SchedulerCore.pod_changed

    def cached(pod):
        return pod and compact_pod(msgspec.convert(pod, CachedPod))

    def cached_pod_changed(core, key, old, new, now_s):
        pod_changed(core, key, *((old, new) if core.has_custom_plugins else (cached(old), cached(new))), now_s)

    monkeypatch.setattr(SchedulerCore, "pod_changed", cached_pod_changed)
