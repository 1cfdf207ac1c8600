"""No Pod blocks the scheduler, whichever of its fields is large.

KUBUS_LARGE=FIRST:LAST selects other fields to enlarge.
"""

import itertools
import os
import random
from typing import Any

import pytest

from kubus.actors.scheduler.core import SchedulerCore
from tests.actors.scheduler.objects import node, pod
from tests.simulated.large.accepted import accepted
from tests.simulated.large.bounds import SCHEDULER_HELD_S
from tests.simulated.large.objects import SIZE_BYTES, Place, places
from tests.support.speed import Trial, trials

pytestmark = pytest.mark.sweep

SEED = 11
FIRST, LAST = (int(number) for number in os.environ.get("KUBUS_LARGE", "0:16").split(":"))
NODES, PODS = 300, 50
NEVER_LOOKED_AT = ("metadata", "status")

Object = dict[str, Any]


def in_order() -> list[Place]:
    """Return the lists and maps of a Pod's spec. Long strings cost the scheduler nothing."""
    found = [place for place in places("v1", "Pod") if not place.is_leaf and place.path[0] not in NEVER_LOOKED_AT]
    random.Random(SEED).shuffle(found)
    return found


def wanted(place: Place, size_bytes: int) -> Object | None:
    """Return a pending Pod, or None if the API server would reject it."""
    obj = accepted(place, size_bytes)
    if obj is not None:
        obj["spec"].pop("nodeName", None)
    return obj


def filled() -> SchedulerCore:
    core = SchedulerCore(SEED)
    for number in range(NODES):
        core.node_changed(None, node(f"n{number}", labels={"zone": f"z{number % 3}"}), 0.0)
    for number in range(PODS):
        core.pod_changed(f"default/p{number}", None, pod(f"p{number}", labels={"app": "web"}), 0.0)
    assert len(core.schedule(0.0, PODS)) == PODS
    return core


def schedule(core: SchedulerCore, obj: Object, now_s: float, trial: Trial) -> None:
    """Measure a Pod from creation to deletion. The Pod matches no cached Pod."""
    obj["spec"].setdefault("tolerations", []).append({"key": f"at{now_s}", "operator": "Exists"})
    with trial.step():
        core.pod_changed("default/large", None, obj, now_s)
        decisions = core.schedule(now_s, 1)
        core.pod_changed("default/large", obj, None, now_s)
    assert [decision.key for decision in decisions] == ["default/large"]
    assert (getattr(decisions[0], "reason", "") == "SchedulingGated") == bool(obj["spec"].get("schedulingGates"))


@pytest.mark.timeout(600)
def test_large_pods_do_not_block_the_scheduler():
    core, times_s, checked = filled(), itertools.count(1_000.0, 1_000.0), []
    for place in in_order()[FIRST:LAST]:
        for trial in trials(SIZE_BYTES, SCHEDULER_HELD_S, what=place):
            if (obj := wanted(place, trial.size)) is None:
                break
            schedule(core, obj, next(times_s), trial)
        else:
            checked.append(place)
    assert checked, "the API server rejects all selected Pods"
