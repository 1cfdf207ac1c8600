"""No Pod blocks the scheduler, whichever of its fields is large.

KUBUS_LARGE=FIRST:LAST selects other fields to enlarge.
"""

import copy
import math
import os
import random
from typing import Any

import pytest

from kubus.actors.scheduler.core import SchedulerCore
from tests.actors.scheduler.objects import node, pod
from tests.large.accepted import accepted
from tests.large.bounds import SCHEDULER_HELD_S
from tests.large.objects import Place, places
from tests.stalls import measured

SEED, ATTEMPTS = 11, 5
FIRST, LAST = (int(number) for number in os.environ.get("KUBUS_LARGE", "0:16").split(":"))
NODES, PODS = 300, 50
PARTS = 4  # tests, because validating all Pods in one would exceed its time limit on a loaded machine
NEVER_LOOKED_AT = ("metadata", "status")

Object = dict[str, Any]


def in_order() -> list[Place]:
    """Return the lists and maps of a Pod's spec. Long strings cost the scheduler nothing."""
    found = [place for place in places("v1", "Pod") if not place.is_leaf and place.path[0] not in NEVER_LOOKED_AT]
    random.Random(SEED).shuffle(found)
    return found


def wanted(place: Place) -> Object | None:
    """Return a pending Pod, or None if the API server would reject it."""
    obj = accepted(place)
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


def held_s(core: SchedulerCore, obj: Object, now_s: float) -> float:
    """Return the event loop time of a Pod from creation to deletion. The Pod matches no cached Pod."""
    obj["spec"].setdefault("tolerations", []).append({"key": f"at{now_s}", "operator": "Exists"})
    with measured() as work:
        core.pod_changed("default/large", None, obj, now_s)
        core.schedule(now_s, 1)
        core.pod_changed("default/large", obj, None, now_s)
    return work.cpu_s


def held_at_least_s(core: SchedulerCore, obj: Object, now_s: float) -> float:
    """Return the minimum of several measurements if the first seems too long, because load can inflate any one."""
    least_s = math.inf
    for attempt in range(ATTEMPTS):
        least_s = min(least_s, held_s(core, copy.deepcopy(obj), now_s + attempt))
        if least_s <= SCHEDULER_HELD_S:
            break
    return least_s


@pytest.mark.parametrize("part", range(PARTS))
def test_large_pods_do_not_block_the_scheduler(part: int):
    core, slow, tried = filled(), [], 0
    for number, place in list(enumerate(in_order()))[FIRST:LAST][part::PARTS]:
        if (obj := wanted(place)) is None:
            continue
        tried += 1
        took_s = held_at_least_s(core, obj, 1_000.0 * number)
        if took_s > SCHEDULER_HELD_S:
            slow.append(f"{number} {place} took {took_s:.3f} s")
    assert slow == [] and (tried or "KUBUS_LARGE" in os.environ)
