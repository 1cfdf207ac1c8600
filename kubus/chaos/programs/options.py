"""The options of a chaos test, and the checks of them that need no cluster."""

import math

from kubus.actors.controller_manager.messages import MAX_LAG_S
from kubus.chaos.faults import (
    DISRUPTIONS,
    CustomFault,
    InvalidFaultsError,
    Promise,
    ScheduledFault,
    waived_promises,
)
from kubus.chaos.observing.settings import RecordingSettings
from kubus.chaos.planning.fault_names import KINDS_BY_NAME
from kubus.chaos.planning.plan import FAILOVER_DURATION_RANGE_S, FAULT_KINDS, TARGETS, Aim
from kubus.chaos.programs.actions import Action, replace_blocks

DEFAULT_DURATION_S = 30.0
# Programs could give their actions these names before the built-in faults existed, so an action takes precedence.
_NAMES_THAT_ACTIONS_MAY_TAKE = {"lose-messages", "slow-disk"}
_RESERVED_NAMES = {*FAULT_KINDS, *KINDS_BY_NAME} - _NAMES_THAT_ACTIONS_MAY_TAKE


class ChaosOptions(RecordingSettings, frozen=True):
    """The options of a seeded or replayed test: those of its recording, and those that shape its schedule.

    `faults` lists the fault kinds and failpoint names from which faults are chosen at random; None selects the default
    kinds. If `steps` is set, that fault schedule is replayed instead.
    """

    seed: int
    duration_s: float
    faults: tuple[str, ...] | None
    steps: tuple[ScheduledFault, ...] | None = None
    shrink: bool = False  # reduce a failed run to the fewest faults that reproduce the failure
    peers: str = ""  # a label selector; faults of packets affect only those between `pods` and these Pods
    targets: tuple[str, ...] = ()  # the parts of `pods` from which each fault chooses one
    fault_duration_s: float | tuple[float, float] | None = None
    repeat: int = 1  # how often the schedule runs
    skipped: tuple[str, ...] = ()  # the faults of a manifest that are not among `steps`, each with the reason
    untested: tuple[str, ...] = ()  # the default faults that cannot work here, each with the reason
    no_power_loss: str = ""  # why the default power losses are missing from `steps`
    actions: tuple[Action, ...] = ()  # further kinds of fault, or the code of the custom faults among `steps`
    ports: tuple[int, ...] = ()  # if set, faults of packets affect only these
    overlap: bool = False  # whether a second fault strikes during each that leaves the containers running
    endpoint_lag_s: float | None = None  # replaces that of each rollout, scale-down, drain and action
    # Whether the default faults of a store include those of all members. None includes them as far as they can work.
    thorough: bool | None = None

    def validate(self) -> None:
        """Raises InvalidFaultsError, InvalidProbeError, or TypeError for a function with a wrong signature."""
        super().validate()
        self._validate_actions()
        self._validate_traffic()
        self._validate_thorough()
        is_replay, unknown = self.steps is not None, [each for each in self.targets if each not in TARGETS]
        is_aimed = self.targets or self.fault_duration_s is not None
        needs_leader = "leader" in self.targets or any(step.strikes_leader for step in self.steps or ())
        for is_wrong, message in (
            (unknown, f"unknown target {next(iter(unknown), '')!r}; choose from {', '.join(TARGETS)}"),
            ((self.overlap or self.ports) and not self.pods, "overlap and ports need a seeded run with selected Pods"),
            (not all(type(port) is int and 0 < port < 2**16 for port in self.ports), "a port must be from 1 to 65535"),
            (self.peers and not self.pods, "peers need a selector for Pods"),
            (is_replay and self.pods, "replayed faults keep their targets, so you cannot select Pods"),
            (is_replay and is_aimed, "replayed faults keep their targets and durations"),
            (not (is_replay or self.pods) and (self.targets or self.leader), "a target needs a selector for Pods"),
            (needs_leader and not self.leader, "a fault strikes the leader; name it with a label or a function"),
            (not isinstance(self.repeat, int) or self.repeat < 1, f"repeat must be at least 1, not {self.repeat!r}"),
        ):
            if is_wrong:
                raise InvalidFaultsError(message)

    def _selectors(self) -> list[str]:
        return [*super()._selectors(), self.peers]

    def _validate_thorough(self) -> None:
        if self.thorough and not self.has_final_restarts:
            raise InvalidFaultsError(
                "a thorough test needs a selector for Pods and a workload with a read, and chooses its own faults; "
                "it cannot be a replay, or have named faults, actions, peers, a URL or leader as its only target"
            )

    def _validate_traffic(self) -> None:
        if self.endpoint_lag_s is not None and not 0 <= self.endpoint_lag_s <= MAX_LAG_S:
            raise InvalidFaultsError(f"the endpoint lag must be between 0 and {MAX_LAG_S:g} s")
        is_aimed = self.targets or self.leader or self.fault_duration_s is not None
        if is_aimed and (
            self.disrupts_once or (self.faults and DISRUPTIONS.keys() >= set(self.faults) and not self.actions)
        ):
            raise InvalidFaultsError("a rollout, scale-down or drain has no target, leader or duration")
        if self.ports and self.disrupts_once:
            raise InvalidFaultsError("ports select the packets of network faults; put the service's port into the URL")

    def _validate_actions(self) -> None:
        by_name: dict[str, Action] = {}
        for action in self.actions:
            is_built_in = self.steps is None and action.name in _RESERVED_NAMES
            if is_built_in or by_name.setdefault(action.name, action) != action:
                raise InvalidFaultsError(f"two faults are named {action.name!r}; give your action another name")
        steps = replace_blocks(self.steps or (), self.actions)
        needed = {step.fault.name for step in steps if isinstance(step.fault, CustomFault)}
        if missing := sorted(needed - by_name.keys()):
            raise InvalidFaultsError(f"a timeline has no code for the step {missing[0]!r}; pass an action of that name")

    def describe_unused(self) -> list[str]:
        unused = super().describe_unused()
        if self.steps is not None and self.faults is not None:
            unused.append("faults has no effect with steps, which are the faults")
        if self.disrupts_once and self.duration_s != DEFAULT_DURATION_S:
            unused.append("the duration has no effect, because each fault runs once; repeat the run instead")
        return unused

    @property
    def disrupts_once(self) -> bool:
        """Whether the run sends traffic through one rollout, scale-down or drain after the other, without a seed."""
        has_other_faults = self.steps is not None or self.actions or self.actors or self.peers
        is_routine = self.faults != () and DISRUPTIONS.keys() >= set(self.faults or ())
        return self.traffic is not None and is_routine and not (has_other_faults or self.overlap)

    @property
    def has_default_workload_faults(self) -> bool:
        has_chosen = self.faults is not None or self.steps is not None or self.actions or self.peers
        return self.has_members and bool(self.pods) and not (has_chosen or self.disrupts_once)

    @property
    def has_final_restarts(self) -> bool:
        """They strike every Pod, so a test that is restricted to the leader has none."""
        has_reads = self.workload is not None and self.workload.read is not None
        return self.has_default_workload_faults and has_reads and set(self.targets) != {"leader"}

    @property
    def waived(self) -> list[str]:
        names = super().waived
        return list(dict.fromkeys([*names, "crash-of-all"])) if self.thorough is False else names

    @property
    def promises(self) -> set[Promise]:
        return set(Promise) - waived_promises(self.waived)

    @property
    def expects_changes(self) -> bool:
        return bool(self.actions or self.traffic)  # traffic can move an autoscaler

    @property
    def has_application(self) -> bool:
        return self.has_members or bool(self.traffic)

    def aim(self) -> Aim:
        """Return the targets and durations of faults, with their defaults. Raises InvalidFaultsError."""
        targets = self.targets or (("leader",) if self.leader else ("one",) if self.has_members and self.pods else ())
        given = self.fault_duration_s
        match (given, given) if isinstance(given, int | float) else given:
            case None:
                return Aim(targets, FAILOVER_DURATION_RANGE_S if targets or self.has_members else None)
            case [int() | float() as shortest_s, int() | float() as longest_s] if (
                0.1 <= shortest_s <= longest_s < math.inf
            ):
                return Aim(targets, (shortest_s, longest_s))
        raise InvalidFaultsError(f"a fault's duration must be at least 0.1 s, or a range of such, not {given!r}")
