"""The supervisor's state machine, which turns events into actions without performing any I/O.

A child process first starts after all children in its `after` list have become ready. It is stopped after all children
that depend on it. Only a crashed child is restarted, so its peers must recover by themselves. A child never has two
processes, because a new fork is requested only after the previous process has exited.
"""

from collections.abc import Iterable, Sequence
from enum import Enum

from msgspec.structs import replace

from kubus.runtime.supervisor.child import ALIVE_PHASES, ChildPhase, SupervisedChild
from kubus.runtime.supervisor.events import (
    Action,
    AddChildren,
    AllStopped,
    AnnounceLifecycleChange,
    ChildRemoved,
    Event,
    Exited,
    Forked,
    ForkFailed,
    ForkServerLost,
    ForkServerReady,
    HoldReleased,
    HoldRenewed,
    HoldRequested,
    KilledOnRequest,
    KillForkServer,
    ProbeResult,
    RemoveChildren,
    RestartRequested,
    StartForkServer,
    StartRequested,
    StopRequested,
    TimerFired,
)
from kubus.runtime.supervisor.holds import Holds
from kubus.runtime.supervisor.spec import ChildSpec, RestartPolicy, check_specs

FORK_SERVER_NAME = "warm-parent"  # the fork server's name in announcements
FORK_SERVER_START_TIMEOUT_S = 120.0  # until the fork server is ready; imports can take 30 s on slow machines


class ForkServerPhase(Enum):
    """The phase of the fork server."""

    DOWN = "down"
    STARTING = "starting"
    READY = "ready"
    BACKOFF = "backoff"


class SupervisorStateMachine:
    """The state of all supervised processes and of the fork server. Only the `handle` method modifies it."""

    def __init__(self, specs: Iterable[ChildSpec], policy: RestartPolicy | None = None):
        self.policy = policy or RestartPolicy()
        self.children: dict[str, SupervisedChild] = {}
        self.parent = ForkServerPhase.DOWN
        self.stopping = False
        self.holds = Holds()
        self.parent_crashes: list[float] = []
        self._parent_wake_at: float | None = None
        self._reported_stopped = False
        self._dependents: dict[str, list[SupervisedChild]] = {}
        self._removing: set[str] = set()
        self._last_incarnation = 0  # of removed children, so that their late events never match a new child
        self._add_children(list(specs))

    def handle(self, event: Event, now: float) -> list[Action]:
        """Process one event and return the actions to perform, in order."""
        return self._dispatch_event(event, now) + self._apply_holds(now) + self._next_actions(now)

    def next_timer_at(self) -> float | None:
        """Return the time at which the next TimerFired event is due, or None."""
        times = [self._parent_wake_at, self.holds.next_expiry_at()]
        can_fork = self.parent is ForkServerPhase.READY and not self.stopping  # otherwise a due restart stays due
        for child in self.children.values():
            times.append(child.probe_at)
            if child.phase in ALIVE_PHASES or can_fork:
                times.append(child.wake_at)
        due = [time for time in times if time is not None]
        return min(due, default=None)

    def _dispatch_event(self, event: Event, now: float) -> list[Action]:
        match event:
            case StartRequested():
                return self._start_fork_server(now)
            case ForkServerReady():
                self.parent = ForkServerPhase.READY
                self._parent_wake_at = None
                return [AnnounceLifecycleChange(FORK_SERVER_NAME, "serving")]
            case ForkServerLost(reason):
                return self._on_fork_server_lost(reason, now)
            case RestartRequested(name):
                stays_down = self.stopping or name in self._removing or self.children[name].hold
                return [] if stays_down else self.children[name].stop(now, again=True)
            case KilledOnRequest(name):
                self.children[name].is_killed = True
                return []
            case AddChildren(specs):
                self._add_children(specs)
                return []
            case RemoveChildren(names):
                self._removing |= names & self.children.keys()
                return []
            case StopRequested():
                self.stopping = True
                self._parent_wake_at = None
                return self.holds.release(*self.holds.active)  # a child may need a paused one to stop gracefully
            case HoldRequested() | HoldRenewed() | HoldReleased():
                return self._handle_hold_event(event, now)
            case TimerFired():
                return self._on_timer(now)
            case _:
                return self._handle_child_event(event, now)

    def _handle_hold_event(self, event: HoldRequested | HoldRenewed | HoldReleased, now: float) -> list[Action]:
        match event:
            case HoldRequested(hold):
                return [] if self.stopping else self.holds.place(hold, now)
            case HoldRenewed(hold_id):
                self.holds.renew(hold_id, now)
                return []
            case HoldReleased(hold_id):
                return self.holds.release(hold_id)

    def _apply_holds(self, now: float) -> list[Action]:
        holds = self.holds.strongest_by_child()
        affected = [child for name, child in self.children.items() if child.hold or name in holds]
        return [action for child in affected for action in child.apply_hold(holds.get(child.name), now)]

    def _handle_child_event(self, event: Event, now: float) -> list[Action]:
        match event:
            case Forked(name, incarnation, pid):
                child = self.children[name]
                assert child.incarnation == incarnation and child.pid == 0, f"a second process was forked for {name}"
                return child.on_forked(pid, now)
            case ForkFailed(name, _, reason):
                return self.children[name].on_exited(f"fork failed: {reason}", now)
            case Exited(name, pid, code, signal, failure_reason, cause):
                child = self.children[name]
                if pid != child.pid:
                    return []
                if failure_reason:
                    return child.on_permanent_failure(failure_reason, now)
                return child.on_exited(f"signal {signal}" if signal else f"exit code {code}", now, cause)
            case ProbeResult(name, incarnation):
                probed = self.children.get(name)  # None if it has been removed
                return probed.on_probe_result(event, now) if probed and incarnation == probed.incarnation else []
            case _:
                raise AssertionError(f"unknown supervisor event: {event!r}")

    def _add_children(self, specs: Sequence[ChildSpec]) -> None:
        check_specs([*(child.spec for child in self.children.values()), *specs])
        for spec in specs:
            self.children[spec.name] = SupervisedChild(spec, self.policy, self._last_incarnation)
            self._dependents[spec.name] = []
        for spec in specs:
            for needed in spec.after:
                self._dependents[needed].append(self.children[spec.name])

    def _start_fork_server(self, now: float) -> list[Action]:
        self.parent = ForkServerPhase.STARTING
        self._parent_wake_at = now + FORK_SERVER_START_TIMEOUT_S
        return [StartForkServer()]

    def _check_fork_server_timer(self, now: float) -> list[Action]:
        if self._parent_wake_at is None or now < self._parent_wake_at:
            return []
        if self.parent is ForkServerPhase.BACKOFF:
            return self._start_fork_server(now)
        self._parent_wake_at = now + FORK_SERVER_START_TIMEOUT_S
        return [KillForkServer("timed out waiting for the fork server to start")]

    def _on_fork_server_lost(self, reason: str, now: float) -> list[Action]:
        actions: list[Action] = [AnnounceLifecycleChange(FORK_SERVER_NAME, "exited", reason)]
        for child in self.children.values():
            if child.phase in ALIVE_PHASES:
                actions += child.on_fork_server_lost()
        self.parent = ForkServerPhase.DOWN
        if self.stopping:
            return actions
        recent = [time for time in self.parent_crashes if time >= now - self.policy.window_s]
        self.parent_crashes = [*recent, now][-self.policy.intensity - 1 :]
        backoff_s = self.policy.backoff_s(len(self.parent_crashes))
        if backoff_s == 0.0:
            return actions + self._start_fork_server(now)
        self.parent = ForkServerPhase.BACKOFF
        self._parent_wake_at = now + backoff_s
        return actions

    def _on_timer(self, now: float) -> list[Action]:
        actions = self._check_fork_server_timer(now) + self.holds.expire(now)
        for child in self.children.values():
            if child.probe_at is not None and now >= child.probe_at:
                actions += child.start_health_check()
            if child.wake_at is not None and now >= child.wake_at and child.phase in ALIVE_PHASES:
                actions += child.on_deadline_missed(now)
        return actions

    def _next_actions(self, now: float) -> list[Action]:
        """Return the actions that start or stop the child processes whose dependencies now allow it."""
        if self.stopping:
            return self._next_stop_actions(now)
        actions = self._next_removal_actions(now)
        if self.parent is not ForkServerPhase.READY:
            return actions
        for child in self.children.values():
            if self._can_start(child, now):
                actions += child.fork(now)
        return actions

    def _next_removal_actions(self, now: float) -> list[Action]:
        """Return the actions that stop the child processes being removed, dependents first. Forget stopped ones."""
        actions: list[Action] = []
        for name in [name for name in reversed(self.children) if name in self._removing]:
            child = self.children[name]
            if any(dependent.name in self._removing for dependent in self._dependents[name]):
                continue
            actions += child.stop(now, again=False)
            if child.phase is ChildPhase.STOPPED:
                self._remove_child(child)
                actions.append(ChildRemoved(name))
        return actions

    def _remove_child(self, child: SupervisedChild) -> None:
        self._removing.discard(child.name)
        self._last_incarnation = max(self._last_incarnation, child.incarnation)
        del self.children[child.name]
        for dependent in self._dependents.pop(child.name):  # such as a kubelet whose API server is now elsewhere
            dependent.spec = replace(
                dependent.spec, after=tuple(name for name in dependent.spec.after if name != child.name)
            )
        for needed in child.spec.after:
            self._dependents[needed].remove(child)

    def _can_start(self, child: SupervisedChild, now: float) -> bool:
        if child.phase is ChildPhase.WAITING:
            return not child.hold and all(self.children[needed].has_served for needed in child.spec.after)
        return (
            child.phase in (ChildPhase.BACKOFF, ChildPhase.FAILED)
            and child.wake_at is not None
            and now >= child.wake_at
        )

    def _next_stop_actions(self, now: float) -> list[Action]:
        actions: list[Action] = []
        progress = True
        while progress:  # a child that is not running stops immediately, which may unblock its dependencies
            progress = False
            for child in reversed(self.children.values()):
                if child.phase in (ChildPhase.STOPPING, ChildPhase.STOPPED):
                    child.again = False
                    continue
                if all(later.phase is ChildPhase.STOPPED for later in self._dependents[child.name]):
                    actions += child.stop(now, again=False)
                    progress = True
        if not self._reported_stopped and all(child.phase is ChildPhase.STOPPED for child in self.children.values()):
            self._reported_stopped = True
            actions.append(AllStopped())
        return actions
