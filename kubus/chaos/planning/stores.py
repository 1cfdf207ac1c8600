"""The steps that a default test of a store adds around its seeded faults.

Each waits for the recovery from the previous one, so their times give only their order.
"""

import itertools
from collections.abc import Collection, Sequence

from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import DropPackets, PauseContainers, PowerLoss
from kubus.chaos.faults import CrashPods, DeletePods, PodFault, PodSelection, Promise, ScheduledFault
from kubus.chaos.faults.pod_selection import shuffle
from kubus.chaos.planning.plan import MIN_WORK_TIME_S, append_step

# The graceful restarts shorten a longer grace period to this. That is safe for an application that survives a crash,
# and one that ignores SIGTERM would otherwise add minutes to each test.
MAX_GRACE_PERIOD_S = 10
POWER_OFF_S = 1.0  # the harm is done at once, and the time only has to separate the halt from the next start
MAX_STRUCK_MEMBERS = 5  # by a fault that takes each member in turn; a larger store would be tested for too long
ELECTION_LIMIT_S = 30.0  # of a partition that normally ends sooner, with the crash after the election
STEP_INTERVAL_S = 0.1


def move_crashes_ahead(steps: Sequence[ScheduledFault]) -> list[ScheduledFault]:
    """Let no crash follow the last other fault, because it would heal a member before the watch for a relapse.

    The final restarts bring further crashes. One is needed before that watch, for the relapses that a crash causes.
    """
    last = max((number for number, step in enumerate(steps) if not step.may_restart_pods), default=len(steps) - 1)
    kept, crashes = list(steps[: last + 1]), steps[last + 1 :]
    if not crashes or any(step.may_restart_pods for step in kept):
        return kept
    return append_step([*kept[:-1], replace(crashes[0], at_s=kept[-1].at_s)], kept[-1])


def strike_each_member(
    steps: Sequence[ScheduledFault], pod_count: int, effect: type[DropPackets | PauseContainers], for_s: float
) -> list[ScheduledFault]:
    """Repeat the last fault with this effect, if it strikes one member at random, until it has struck every member.

    That includes the leader, which stays in office until it is struck. A crash can move it, so the count begins anew.
    """
    since_crash = list(itertools.takewhile(lambda step: not step.may_restart_pods, reversed(steps)))
    faults = [
        fault
        for step in since_crash
        if isinstance(fault := step.fault, PodFault) and isinstance(fault.effect, effect) and fault.pods.count == 1
    ]
    struck = {shuffle(range(pod_count), fault.pods.seed)[0] for fault in faults}
    spared = [member for member in range(pod_count) if faults and member not in struck]
    further = [
        replace(faults[0], pods=replace(faults[0].pods, seed=_seed_that_puts(member, 0, pod_count)), for_s=for_s)
        for member in spared[: max(MAX_STRUCK_MEMBERS - len(struck), 0)]
    ]
    return _extend(steps, [ScheduledFault(0, fault, after_recovery=True) for fault in further])


def add_final_restarts(
    steps: Sequence[ScheduledFault], pods: PodSelection, promise: Promise | None = None
) -> list[ScheduledFault]:
    """End with two crashes of each Pod in a row, a graceful restart of each, and a last crash of each.

    Otherwise, most writes would follow the last kill, and the final reads would be answered from memory. A graceful
    stop saves that memory, and so repairs what a recovery has left wrong. The crashes that would show it come first.
    """
    each = replace(pods, part="each")
    crash = ScheduledFault(0, PodFault(each, CrashPods()), promise=promise)
    aimed, restart = replace(crash, aims_at_files=True), PodFault(each, DeletePods(MAX_GRACE_PERIOD_S))
    return _extend(steps, [replace(aimed, strikes=2), replace(aimed, fault=restart), crash])


def add_stronger_faults(
    seed: int,
    steps: Sequence[ScheduledFault],
    pods: PodSelection,
    pod_count: int,
    promises: Collection[Promise],
) -> list[ScheduledFault]:
    """Surround the faults of one member with those of all members, as far as the store `promises` to survive them.

    The strongest fault comes first, because it shows the most bugs. It comes again at the end, when the store has
    enough data to have flushed and compacted. A fault that strikes twice also meets what the recovery has left.
    """
    opening: list[ScheduledFault] = []
    ending: list[ScheduledFault] = []
    if Promise.CRASH_OF_ALL in promises and pod_count > 1:
        crash = ScheduledFault(0, PodFault(pods, CrashPods()), after_recovery=True, promise=Promise.CRASH_OF_ALL)
        opening = [crash]
        ending = [*_crash_majorities(seed, pods, pod_count), crash, crash]
    if Promise.POWER_LOSS in promises:
        busy = ScheduledFault(0, power_loss_of(pods), after_recovery=True, promise=Promise.POWER_LOSS)
        torn, quiet = replace(busy, fault=power_loss_of(pods, torn=True)), replace(busy, is_quiet=True)
        opening = [busy, torn, quiet]
        ending += [replace(busy, fault=power_loss_of(pods, stalled=True)), torn, quiet]
    delay_s = len(opening) * STEP_INTERVAL_S
    opening = [replace(step, at_s=round(MIN_WORK_TIME_S + n * STEP_INTERVAL_S, 1)) for n, step in enumerate(opening)]
    return _extend([*opening, *(replace(step, at_s=round(step.at_s + delay_s, 2)) for step in steps)], ending)


def _crash_majorities(seed: int, pods: PodSelection, pod_count: int) -> list[ScheduledFault]:
    """Isolate each member, and crash a majority of the others as soon as they have elected a leader.

    They must remember that election when the former leader returns. A pause would not do, because the paused member
    would learn of it from the messages that have waited for it. Two Pods have no lesser majority than all.
    """
    steps, peers, promise = [], PodSelection(pods.namespaces, part="others"), Promise.CRASH_OF_ALL
    for member in shuffle(range(pod_count), seed)[:MAX_STRUCK_MEMBERS] if pod_count > 2 else ():
        one = replace(pods, count=1, seed=_seed_that_puts(member, 0, pod_count))
        others = replace(pods, part="majority", seed=_seed_that_puts(member, -1, pod_count))
        partition = PodFault(one, DropPackets(), ELECTION_LIMIT_S, peers, direction="both")
        crash = PodFault(others, CrashPods())
        steps.append(ScheduledFault(0, partition, after_recovery=True, promise=promise))
        steps.append(ScheduledFault(0, crash, overlaps=True, promise=promise, at_next_write=True))
    return steps


def _seed_that_puts(member: int, position: int, pod_count: int) -> int:
    """Return the seed of a selection that chooses this member first (0) or last (-1)."""
    return next(seed for seed in itertools.count() if shuffle(range(pod_count), seed)[position] == member)


def power_loss_of(pods: PodSelection, *, torn: bool = False, stalled: bool = False) -> PodFault:
    return PodFault(pods, PowerLoss(torn=torn, stalled=stalled), POWER_OFF_S)


def _extend(steps: Sequence[ScheduledFault], further: Sequence[ScheduledFault]) -> list[ScheduledFault]:
    end_s = max(step.at_s + step.fault.for_s for step in steps)
    return [*steps, *(replace(step, at_s=round(end_s + STEP_INTERVAL_S * n, 2)) for n, step in enumerate(further, 1))]
