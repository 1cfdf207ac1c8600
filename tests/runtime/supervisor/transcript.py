"""Drives the supervisor's state machine, and checks its actions and timers step by step."""

import signal

from kubus.runtime.supervisor import events
from kubus.runtime.supervisor.core import FORK_SERVER_NAME, SupervisorStateMachine
from kubus.runtime.supervisor.events import (
    Exited,
    Forked,
    ForkServerLost,
    ForkServerReady,
    ProbeResult,
    StartRequested,
    StopRequested,
    TimerFired,
)
from kubus.runtime.supervisor.spec import ActorLaunchSpec, ChildSpec, RestartPolicy

# All durations differ, so that the next timer shows which one was used.
POLICY = RestartPolicy(
    intensity=3,
    window_s=60,
    first_backoff_s=0.5,
    failed_retry_s=45,
    start_probe_s=0.25,
    health_period_s=2,
    health_failures=2,
    enough_cpu_s=3,
)
START_DEADLINE_S, STOP_DEADLINE_S = 30, 10
TIMER, STOP, LOST, READY = TimerFired(), StopRequested(), ForkServerLost("signal 9"), ForkServerReady()
SERVER_EXITED, SERVER_SERVING = f"{FORK_SERVER_NAME} exited: signal 9", f"{FORK_SERVER_NAME} serving"
ORPHANED = "exited: terminated because the fork server died"


def spec(name: str, *after: str) -> ChildSpec:
    return ChildSpec(name, name, "m1", ActorLaunchSpec("unused:Actor"), after, START_DEADLINE_S, STOP_DEADLINE_S)


def describe(action: events.Action) -> str:
    match action:
        case events.AnnounceLifecycleChange(name, what, detail):
            return f"{name} {what}" + (detail and f": {detail}")
        case events.ForkChild(name, incarnation):
            return f"fork {name}#{incarnation}"
        case events.ProbeChild(name, incarnation):
            return f"probe {name}#{incarnation}"
        case events.SignalChild(name, pid, number):
            return f"{signal.Signals(number).name} {name} {pid}"
        case events.HoldChanged(hold, what):
            return f"{hold.id} {what}"
    return repr(action)


class Transcript:
    """A supervisor whose first `serving` children have begun to serve at time 0, with PIDs from 11 on."""

    def __init__(self, *specs: ChildSpec, serving: int | None = None) -> None:
        self.core = SupervisorStateMachine(specs, POLICY)
        self.skip(0, StartRequested(), READY)
        for pid, each in enumerate(specs[:serving], 11):
            self.skip(0, Forked(each.name, 1, pid), TIMER, ProbeResult(each.name, 1, "serving"))

    def skip(self, at_s: float, *skipped: events.Event) -> None:
        for event in skipped:
            self.core.handle(event, at_s)

    def __call__(self, at_s: float, event: events.Event, actions: str, timer_s: float | None) -> None:
        assert " | ".join(map(describe, self.core.handle(event, at_s))) == actions
        assert self.core.next_timer_at() == timer_s

    def status(self, name: str = "a") -> tuple[str, int, int, str, str]:
        """Return what `kubus status` shows."""
        child = self.core.children[name]
        return child.health, child.pid, child.restarts, child.reason, child.last_failure

    def crash(self, at_s: float, served_s: float | None = None) -> float:
        """Let the next process of "a" crash, and return the delay until its restart."""
        child = self.core.children["a"]
        if not child.pid:
            self.skip(at_s - (served_s or 0), TIMER)
            self.skip(at_s - (served_s or 0), Forked("a", child.incarnation, 99))
        if served_s is not None:
            self.skip(at_s - served_s, ProbeResult("a", child.incarnation, "serving"))
        self.skip(at_s, Exited("a", child.pid, 1, 0))
        return 0 if child.health == "forking" else self.core.next_timer_at() - at_s
