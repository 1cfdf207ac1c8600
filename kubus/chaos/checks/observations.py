"""The data that is recorded during a chaos test. Times are in seconds from the start of the test."""

from operator import attrgetter
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from kubus.bus.address import role_of
from kubus.chaos.faults import RECOVERY_TIMEOUT_S, ApplicationFault, ScheduledFault, fault_targets
from kubus.chaos.faults.facts import (
    StrikeFacts,
)
from kubus.chaos.history.behavior import Behavior
from kubus.chaos.history.checks import Judgement
from kubus.chaos.history.operations import Operation
from kubus.chaos.web.records import TrafficRecord
from kubus.verdict import Verdict

# The event types in a fault's lifecycle.
FAULT_INJECTED, FAULT_VERIFIED, UNPROVED, FAULT_REVERTED = "struck", "proved", "unproved", "undone"
SHRINK_ATTEMPT_EVENT = "trying"  # a smaller set of faults is tried while shrinking
CLEANUP_FAILED_EVENT = "left"  # cleanup failed
ACTOR_EVENT = "actor"  # a lifecycle event from the supervisor
PROBE_EVENT = "probe"  # the probe has begun to fail, or succeeds again
OMITTED_EVENT = "omitted"  # a machine that the run cannot reach; shown, and not recorded
WARNING_EVENT = "warning"  # the run cannot pass; shown, and not recorded
WAITING_EVENT = "waiting"  # a phase begins that can take long; shown as progress, and not recorded
OPERATIONS_EVENT = "clients"  # the counts of the workload's operations; also only progress
REPETITION_EVENT = "repeated"  # one of several runs of a schedule has ended; also only progress
RESTART_EVENT = "restart"  # a member of the application has restarted, or was replaced


STOPPED_EXIT_CODES = (0, 137, 143)  # of a container that a fault or a probe has stopped with SIGKILL or SIGTERM
RECENT_WORK_S = 1.0  # an actor is still considered to be working for this long after a write or a call


def extend_limit_s(usual_s: float, recovery_timeout_s: float) -> float:
    """Return the limit of another wait for the application, which grows if the user has allowed a slow recovery."""
    return recovery_timeout_s if recovery_timeout_s > RECOVERY_TIMEOUT_S else usual_s


class Event(msgspec.Struct, frozen=True, omit_defaults=True):
    """An event that was recorded during a chaos test. `step` is the index of the related fault, or -1 if none."""

    at_s: float
    what: str
    text: str
    step: int = -1
    pods: tuple[str, ...] = ()  # the names of the Pods in which a fault was proved, or that have restarted
    facts: StrikeFacts | None = None  # of a proof, if it has any
    stops_faults: bool = False  # whether an unproved step was omitted, with all later ones


class Outage(msgspec.Struct):
    """An interval in which the probe got no answer. `error` describes the last attempt, with its output."""

    start_s: float
    end_s: float
    error: str

    @property
    def length_s(self) -> float:
        return round(self.end_s - self.start_s, 3)


class ContainerCrash(msgspec.Struct, frozen=True):
    """A container of the application that has exited, with the end of its log. `at_s` is when that was noticed."""

    pod: str
    container: str
    at_s: float
    exit_code: int
    reason: str
    log: str

    @property
    def is_error(self) -> bool:
        """Whether the program has failed, and was not stopped or lost by its node."""
        return self.reason == "OOMKilled" or (self.exit_code not in STOPPED_EXIT_CODES and self.reason != "Unknown")


class CustomActorRecord(msgspec.Struct):
    """What a custom actor has done during the test, and its condition at the end."""

    name: str
    is_selected: bool  # otherwise, it only has to recover from the faults that happen to strike it
    has_served: bool = False
    writes: int = 0
    calls: int = 0
    last_work_s: float | None = None
    crashes: int = 0  # exits that no fault has caused
    down: str = ""  # its health and the reason, unless it is serving
    access_problems: list[str] = []
    failing_keys: list[str] = []
    output: str = ""  # the end of its log
    stuck_keys: list[str] = []  # in a deadlock, or over a limit that the user has stated
    unfinished_keys: list[str] = []  # other work that has outlasted the test
    is_struck_by_block: bool = False

    @property
    def is_judged(self) -> bool:
        """Whether a crash, a failing key or stuck work fails the test."""
        return self.is_selected or self.is_struck_by_block

    @property
    def role(self) -> str:
        return role_of(self.name)


class WorkloadRecord(msgspec.Struct):
    """The workload of a test, and the result of its checks."""

    model: str
    namespace: str = ""
    selector: str = ""  # of its members; empty for Kubus' own datastore
    members: tuple[str, ...] = ()  # at the end
    check: Judgement = Judgement()
    unavailable: str = ""  # what has not worked again as it did before the faults
    unexplained: str = ""  # a lasting slowdown, or errors of members that had also refused before or are new
    baseline: list[Behavior] = []  # how each member and route answered before the faults
    has_read: bool = True
    checks: list[str] = []  # the built-in ones that it has


class Observations(msgspec.Struct):
    """The data that decides whether a chaos test passed. A field is None if it was not checked or was unreadable."""

    seed: int
    duration_s: float
    steps: list[ScheduledFault]
    probe: str = ""  # the user's probe command or URL, or the name of a function with "()"
    gap_s: float = 0.0  # the longest allowed outage of the probe
    began: str = ""
    events: list[Event] = []
    acknowledged: list[str] = []  # names of objects whose creation succeeded
    found: list[str] | None = None  # names of the objects that exist at the end
    rollouts: int = 0  # number of rollouts started
    behind: str | None = None  # why the last rollout did not converge; empty if it did
    answers: list[float] = []  # times of successful probes
    watched_s: float = 0.0  # time at which probing stopped
    left: str = ""  # describes resources that could not be cleaned up
    outages: list[Outage] = []
    slowest_probe_s: float = 0.0  # the longest duration of a successful probe
    unreplaced: str = ""  # describes Pods that were not replaced, or did not become ready again
    probe_timeout_s: float | None = None  # None in the timelines of earlier releases
    actors: list[str] = []  # the names or roles that the user has selected
    omitted_probe: str = ""  # the recorded command or function that a replay did not run
    custom_actors: list[CustomActorRecord] = []
    result: Verdict | None = None
    applications: list[str] = []  # the owners of the Pods under test, such as "StatefulSet default/db"
    leader: str = ""  # its label selector; a function cannot be recorded
    repeats: list[str] = []  # the outcome of each run, if the schedule has run several times
    workload: WorkloadRecord | None = None
    history: list[Operation] = []
    recovery_timeout_s: float = RECOVERY_TIMEOUT_S  # for each wait until the application works again
    given_recovery_timeout_s: float | None = None  # the option, which a replay keeps
    retired: list[str] = []  # the names of the Pods that were removed on purpose, as by scaling down
    crashes: list[ContainerCrash] = []
    skipped: list[str] = []  # what was asked for and is missing from the test, each with the reason
    notes: list[str] = []  # the conditions on which the result depends
    is_scripted: bool = False  # whether the user's code has taken the steps, and not a schedule
    pods: tuple[str, str] | None = None  # the namespace and label selector of the Pods under test
    interrupted: str = ""  # why the test ended before its final checks
    traffic: TrafficRecord | None = None
    degraded_probe: str = ""  # how the probe works worse at the end than before the faults
    # A set's reads before the final ones, as differences. They leave `history` at the end of the test, because
    # programs take each read in it for the whole set.
    set_reads: list[Operation] = []
    # For each Pod of the test's rollouts, when it was first seen, and when it was first seen running
    pod_starts: list[tuple[float, float]] | None = None
    unbegun: list[str] = []  # the faults that the user's code has built during a recording, and has not entered
    untested: list[str] = []  # what a pass does not cover, each with the way to test it
    load: list[tuple[float, float]] = []  # times, each with the machine's runnable threads for each core
    checked_steps: int = 0  # how many of the first steps were followed by checks that all held
    waived: list[str] = []  # the names of the promises that the store does not make
    no_power_loss: str = ""  # why a default test of a store could not cut the power
    simulated_pods: list[str] = []  # the names of the application's Pods that run no program

    def proofs(self) -> dict[int, Event]:
        """Return the proof of each step that has one. A step that strikes Pods in turn has an event for each."""
        proofs: dict[int, Event] = {}
        for event in (each for each in self.events if each.what == FAULT_VERIFIED):
            if (first := proofs.setdefault(event.step, event)) is not event:
                proofs[event.step] = replace(first, text=f"{first.text}; {event.text}", pods=first.pods + event.pods)
        return proofs

    def strike_facts(self) -> list[StrikeFacts]:
        return [event.facts for event in self.events if event.facts]

    def lasting_cluster_faults(self) -> dict[int, float]:
        """Return the planned steps that have struck Kubus itself for a period, with the times of their proofs."""
        return {
            number: proof.at_s
            for number, proof in self.proofs().items()
            if (step := self.steps[number]).fault.for_s and not (step.block or isinstance(step.fault, ApplicationFault))
        }

    def pod_start_delays_s(self) -> dict[int, float | None]:
        """Return for each of these steps how soon a Pod was both created and started during it, or None if none was."""
        if self.pod_starts is None:
            return {}
        ends_s = {event.step: event.at_s for event in self.events if event.what == FAULT_REVERTED}
        delays_s = {}
        for step, began_s in self.lasting_cluster_faults().items():
            end_s = min(began_s + self.steps[step].fault.for_s, ends_s.get(step, self.watched_s))
            starts_s = [
                running_s for created_s, running_s in self.pod_starts if began_s <= created_s and running_s <= end_s
            ]
            delays_s[step] = min(starts_s) - began_s if starts_s else None
        return delays_s

    def all_operations(self) -> list[Operation]:
        return sorted([*self.history, *self.set_reads], key=attrgetter("start_s"))

    @property
    def selected_roles(self) -> list[str]:
        """The roles of the custom actors that are the subjects of the test."""
        return list(dict.fromkeys(actor.role for actor in self.custom_actors if actor.is_selected))

    def faults_during_work(self, role: str) -> list[str]:
        """Return the faults that have struck the selected actors of a role before their work had ended."""
        actors = [actor for actor in self.custom_actors if actor.role == role and actor.is_selected]
        names = [actor.name for actor in actors]
        work_times_s = [actor.last_work_s for actor in actors if actor.last_work_s is not None]
        faults = [
            self.steps[event.step].fault
            for event in self.events
            if event.what == FAULT_VERIFIED and any(event.at_s <= time_s + RECENT_WORK_S for time_s in work_times_s)
        ]
        return [str(fault) for fault in faults if {role, *names}.intersection(fault_targets(fault, names))]


class Account(NamedTuple):
    """What one part of a recording contributes to the verdict."""

    work: tuple[str, ...] = ()  # phrases that complete a sentence about the subject, such as "kept 12 writes"
    failures: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()  # what was skipped or not judged, and could hide a failure
    notes: tuple[str, ...] = ()  # what was skipped or not judged, and is only shown
    untested: tuple[str, ...] = ()  # what a pass does not cover

    def plus(self, other: Account) -> Account:
        return Account(*(own + added for own, added in zip(self, other, strict=True)))
