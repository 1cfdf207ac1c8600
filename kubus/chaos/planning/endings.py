"""The steps that follow the seeded faults in a default test of a store, and in a thorough one.

Each waits for the recovery from the previous one, so the times of the restarts give only their order.
"""

import itertools
from collections.abc import Sequence

from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import PowerLoss
from kubus.chaos.faults import CrashPods, DeletePods, PodFault, PodSelection, Promise, ScheduledFault
from kubus.chaos.faults.pod_selection import shuffle
from kubus.chaos.planning.plan import append_step

# The graceful restarts shorten a longer grace period to this. That is safe for an application that survives a crash,
# and one that ignores SIGTERM would otherwise add minutes to each test.
MAX_GRACE_PERIOD_S = 10
POWER_OFF_S = 1.0  # the harm is done at once, and the time only has to separate the halt from the next start


def move_crashes_ahead(steps: Sequence[ScheduledFault]) -> list[ScheduledFault]:
    """Let no crash follow the last other fault, because it would heal a member before the watch for a relapse.

    The final restarts bring further crashes. One is needed before that watch, for the relapses that a crash causes.
    """
    last = max((number for number, step in enumerate(steps) if not step.may_restart_pods), default=len(steps) - 1)
    kept, crashes = list(steps[: last + 1]), steps[last + 1 :]
    if not crashes or any(step.may_restart_pods for step in kept):
        return kept
    return append_step([*kept[:-1], replace(crashes[0], at_s=kept[-1].at_s)], kept[-1])


def add_pauses(steps: Sequence[ScheduledFault], pause: ScheduledFault, pod_count: int) -> list[ScheduledFault]:
    """Append the pause. Two members have different roles, and a short test, so each of them gets it."""
    steps, fault = append_step(steps, pause), pause.fault
    if not (pod_count == 2 and isinstance(fault, PodFault) and fault.pods.count == 1):
        return steps
    chosen = shuffle(range(2), fault.pods.seed)
    seed = next(each for each in itertools.count() if shuffle(range(2), each) != chosen)
    return append_step(steps, replace(pause, fault=replace(fault, pods=replace(fault.pods, seed=seed))))


def add_final_restarts(
    steps: Sequence[ScheduledFault], pods: PodSelection, *, aims_at_files: bool = False
) -> list[ScheduledFault]:
    """End with two crashes of each Pod in a row, a graceful restart of each, and a last crash of each.

    Otherwise, most writes would follow the last kill, and the final reads would be answered from memory. A graceful
    stop saves that memory, and so repairs what a recovery has left wrong. The crashes that would show it come first.
    """
    each = replace(pods, part="each")
    crash, restart = PodFault(each, CrashPods()), PodFault(each, DeletePods(MAX_GRACE_PERIOD_S))
    aimed = ScheduledFault(0, crash, aims_at_files=aims_at_files)
    return _extend(steps, [replace(aimed, strikes=2), replace(aimed, fault=restart), ScheduledFault(0, crash)])


def add_further_promises(
    seed: int, steps: Sequence[ScheduledFault], pods: PodSelection, pod_count: int, *, can_lose_power: bool
) -> list[ScheduledFault]:
    """Let the default steps test the first promise, and add those that only some stores promise to survive.

    Each fault strikes at least twice. The first strike meets a store that has run for a while, and a later one meets
    what the recovery has left.
    """
    majorities = [replace(pods, part="majority", seed=each) for each in _seeds_of_majorities(seed, pod_count)]
    groups = [*majorities, pods, pods] if pod_count > 1 else []
    further = [
        ScheduledFault(0, PodFault(group, CrashPods()), after_recovery=True, promise=Promise.CRASH_OF_ALL)
        for group in groups
    ]
    if can_lose_power:
        busy = ScheduledFault(0, power_loss_of(pods), after_recovery=True, promise=Promise.POWER_LOSS)
        further += [busy, replace(busy, is_quiet=True), busy]
    return _extend([replace(step, promise=Promise.ONE_CRASH) for step in steps], further)


def _seeds_of_majorities(seed: int, pod_count: int) -> list[int]:
    """Return two seeds, the second of which chooses a Pod that the first spares. Two Pods have no lesser majority."""
    if pod_count < 3:
        return []
    spared = shuffle(range(pod_count), seed)[-1]
    return [seed, next(each for each in itertools.count(seed) if shuffle(range(pod_count), each)[0] == spared)]


def power_loss_of(pods: PodSelection) -> PodFault:
    return PodFault(pods, PowerLoss(), POWER_OFF_S)


def _extend(steps: Sequence[ScheduledFault], further: Sequence[ScheduledFault]) -> list[ScheduledFault]:
    end_s = max(step.at_s + step.fault.for_s for step in steps)
    return [*steps, *(replace(step, at_s=round(end_s + 0.1 * number, 1)) for number, step in enumerate(further, 1))]
