"""The supervisor's decisions: scripts of events and the actions they must lead to, and a world of random crashes."""

import random
import signal

import pytest

from kubus.runtime.supervisor.child import ChildPhase
from kubus.runtime.supervisor.core import FORK_SERVER_START_TIMEOUT_S, ForkServerPhase, SupervisorStateMachine
from kubus.runtime.supervisor.events import (
    AddChildren,
    AllStopped,
    AnnounceLifecycleChange,
    ChildRemoved,
    Exited,
    ForkChild,
    Forked,
    ForkFailed,
    ForkServerLost,
    ForkServerReady,
    KilledOnRequest,
    KillForkServer,
    ProbeChild,
    ProbeResult,
    RemoveChildren,
    RestartRequested,
    SignalChild,
    StartForkServer,
    StartRequested,
    StopRequested,
    TimerFired,
)
from kubus.runtime.supervisor.process import CpuTime
from kubus.runtime.supervisor.spec import ActorLaunchSpec, ChildSpec, RestartPolicy, SpecError

POLICY = RestartPolicy()


def spec(name, *after, **kinds):
    return ChildSpec(name, name, "m1", ActorLaunchSpec(f"x:{name}"), after, **kinds)


def without_talk(actions):
    return [action for action in actions if not isinstance(action, AnnounceLifecycleChange)]


def announcements(actions, name):
    return [action.what for action in actions if isinstance(action, AnnounceLifecycleChange) and action.name == name]


class Script:
    """A core whose time the test moves; `do` returns what it wants done."""

    def __init__(self, *specs, policy=POLICY):
        self.now = 100.0
        self.core = SupervisorStateMachine(specs, policy)

    def do(self, event, after_s=0.0):
        self.now += after_s
        return self.core.handle(event, self.now)

    def up(self, *names):
        """Bring up the parent and these children, in this order."""
        self.do(StartRequested())
        self.do(ForkServerReady())
        for pid, name in enumerate(names, start=1000):
            self.do(Forked(name, 1, pid))
            self.do(ProbeResult(name, 1, "serving"))


def test_children_start_after_their_dependencies_serve():
    script = Script(spec("state"), spec("api", "state"), spec("sched", "api"), spec("containerd"))
    assert without_talk(script.do(StartRequested())) == [StartForkServer()]
    assert without_talk(script.do(ForkServerReady())) == [ForkChild("state", 1), ForkChild("containerd", 1)]
    assert without_talk(script.do(Forked("state", 1, 11))) == []
    assert without_talk(script.do(TimerFired())) == [ProbeChild("state", 1)]
    assert without_talk(script.do(ProbeResult("state", 1, "starting"))) == []
    assert without_talk(script.do(TimerFired(), POLICY.start_probe_s)) == [ProbeChild("state", 1)]
    assert without_talk(script.do(ProbeResult("state", 1, "serving"))) == [ForkChild("api", 1)]
    script.do(Forked("api", 1, 12))
    assert without_talk(script.do(ProbeResult("api", 1, "serving"))) == [ForkChild("sched", 1)]


def test_children_are_added_and_removed_while_others_run():
    script = Script(spec("state"))
    script.up("state")
    assert without_talk(script.do(AddChildren((spec("containerd"), spec("kubelet", "state", "containerd"))))) == [
        ForkChild("containerd", 1)
    ]
    script.do(Forked("containerd", 1, 20))
    script.do(ProbeResult("containerd", 1, "serving"))
    script.do(Forked("kubelet", 1, 21))
    leaving = script.do(RemoveChildren(frozenset({"containerd", "kubelet"})))
    assert without_talk(leaving) == [SignalChild("kubelet", 21, signal.SIGTERM)]
    assert without_talk(script.do(RestartRequested("kubelet"))) == []  # too late
    ended = script.do(Exited("kubelet", 21, 0, 0))
    assert without_talk(ended) == [ChildRemoved("kubelet"), SignalChild("containerd", 20, signal.SIGTERM)]
    assert without_talk(script.do(Exited("containerd", 20, 0, 0))) == [ChildRemoved("containerd")]
    assert list(script.core.children) == ["state"]
    assert without_talk(script.do(ProbeResult("kubelet", 1, "serving"))) == []  # an answer that was on its way
    assert without_talk(script.do(AddChildren((spec("kubelet", "state"),)))) == [ForkChild("kubelet", 2)]
    with pytest.raises(SpecError, match="the same name"):
        script.do(AddChildren((spec("state"),)))


def test_a_child_that_remains_no_longer_waits_for_a_removed_one():
    script = Script(spec("state"), spec("kubelet", "state"))
    script.up("state", "kubelet")
    script.do(RemoveChildren(frozenset({"state"})))
    assert without_talk(script.do(Exited("state", 1000, 0, 0))) == [ChildRemoved("state")]
    assert without_talk(script.do(Exited("kubelet", 1001, 1, 0))) == [ForkChild("kubelet", 2)]


def test_child_in_backoff_is_removed_immediately():
    script = Script(spec("state"), spec("kubelet", "state"))
    script.up("state", "kubelet")
    script.do(ForkServerLost("killed"))
    assert without_talk(script.do(RemoveChildren(frozenset({"kubelet", "nobody"})))) == [ChildRemoved("kubelet")]


def test_first_restart_is_immediate_and_later_ones_back_off():
    script = Script(spec("a"))
    script.up("a")
    assert without_talk(script.do(Exited("a", 1000, 1, 0))) == [ForkChild("a", 2)]
    delays = []
    for life in range(2, 11):
        script.do(Forked("a", life, 2000 + life))
        script.do(Exited("a", 2000 + life, 0, 9))
        delays.append(script.core.next_timer_at() - script.now)
        assert without_talk(script.do(TimerFired(), delays[-1])) == [ForkChild("a", life + 1)]
    assert delays == pytest.approx([0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 10.0, 10.0])
    assert script.core.children["a"].restarts == 10


def test_one_crash_too_many_marks_a_child_failed_and_retries_slowly_while_the_rest_runs():
    script = Script(spec("a"), spec("b"), policy=RestartPolicy(intensity=2))
    script.up("a", "b")
    script.do(Exited("a", 1000, 1, 0))
    script.do(ForkFailed("a", 2, "no memory"))
    script.do(TimerFired(), 0.1)
    script.do(Forked("a", 3, 3000))
    actions = script.do(Exited("a", 3000, 1, 0))
    assert announcements(actions, "a") == ["exited", "failed"]
    assert script.core.children["a"].health == "failed"
    assert script.core.children["b"].health == "serving"
    assert without_talk(script.do(TimerFired(), POLICY.failed_retry_s)) == [ProbeChild("b", 1), ForkChild("a", 4)]
    script.do(Forked("a", 4, 4000))
    assert announcements(script.do(Exited("a", 4000, 1, 0)), "a") == [
        "exited",
        "failed",
    ]  # one chance, not another series


def test_failed_child_recovers_after_serving_for_a_full_window():
    script = Script(spec("a"), policy=RestartPolicy(intensity=0))
    script.up("a")
    script.do(Exited("a", 1000, 1, 0))
    script.do(TimerFired(), POLICY.failed_retry_s)
    script.do(Forked("a", 2, 2000))
    script.do(ProbeResult("a", 2, "serving"))
    assert script.core.children["a"].gave_up
    script.do(Exited("a", 2000, 1, 0), POLICY.window_s)
    assert script.core.children["a"].phase is ChildPhase.FAILED  # intensity 0 bears nothing, but it counts anew
    assert script.core.children["a"].restarts == 2


def test_a_child_that_is_not_serving_in_time_is_killed_and_started_again():
    script = Script(spec("a", start_deadline_s=5.0))
    script.do(StartRequested())
    script.do(ForkServerReady())
    script.do(Forked("a", 1, 11))
    script.do(ProbeResult("a", 1, "starting"))
    assert SignalChild("a", 11, signal.SIGKILL) in script.do(TimerFired(), 5.0)
    assert without_talk(script.do(Exited("a", 11, -9, 9))) == [ForkChild("a", 2)]
    assert "not serving after 5 s" in script.core.children["a"].reason


def test_unresponsive_child_is_unhealthy_and_killed_at_the_threshold():
    script = Script(spec("a"), policy=RestartPolicy(health_failures=3))
    script.up("a")
    assert announcements(script.do(ProbeResult("a", 1, "", "no answer")), "a") == ["unhealthy"]
    assert script.core.children["a"].health == "unhealthy"
    assert without_talk(script.do(ProbeResult("a", 1, "", "no answer"))) == []
    assert without_talk(script.do(ProbeResult("a", 1, "", "no answer"))) == [SignalChild("a", 1000, signal.SIGKILL)]
    assert without_talk(script.do(Exited("a", 1000, -9, 9))) == [ForkChild("a", 2)]


def silent(cpu_of, policy=POLICY):
    """Return how long a child is unresponsive until it is killed. `cpu_of` returns its CPU time."""
    script = Script(spec("a"), policy=policy)
    script.up("a")
    script.do(ProbeResult("a", 1, "serving", cpu=cpu_of(0)))
    for silence_s in range(4, 1000, 4):
        if without_talk(script.do(ProbeResult("a", 1, "", "no answer", cpu_of(silence_s)), 4.0)):
            return silence_s
    return None


def test_hung_child_is_killed_but_cpu_starved_child_is_not():
    assert silent(lambda _: None) == 20  # the CPU time is unavailable
    assert silent(lambda after_s: CpuTime(5.0, 7.0)) == 20  # it waits for what never comes, or was stopped
    assert silent(lambda after_s: CpuTime(5.0 + after_s, 7.0)) == 20  # an endless loop
    assert silent(lambda after_s: CpuTime(5.0 + 0.2 * after_s, 7.0 + 0.8 * after_s)) == 20  # the same at a load of ten
    assert silent(lambda after_s: CpuTime(5.0 + 0.05 * after_s, 7.0 + 0.95 * after_s)) == 60  # ... and of forty
    assert silent(lambda after_s: CpuTime(5.0, 7.0 + after_s)) is None


def test_cpu_starved_child_is_unhealthy_with_a_reason():
    script = Script(spec("a"), policy=RestartPolicy(health_failures=1))
    script.up("a")
    script.do(ProbeResult("a", 1, "serving", cpu=CpuTime(1.0, 1.0)))
    assert announcements(script.do(ProbeResult("a", 1, "", "no answer", CpuTime(1.1, 4.9)), 4.0), "a") == ["unhealthy"]
    child = script.core.children["a"]
    assert (child.health, child.reason) == ("unhealthy", "starved of CPU and not responding: no answer")


def test_child_that_responds_again_is_not_killed():
    script = Script(spec("a"), policy=RestartPolicy(health_failures=2))
    script.up("a")
    script.do(ProbeResult("a", 1, "", "no answer"))
    assert announcements(script.do(ProbeResult("a", 1, "serving")), "a") == ["serving"]
    assert without_talk(script.do(ProbeResult("a", 1, "", "no answer"))) == []


def test_probe_results_of_an_old_incarnation_are_ignored():
    script = Script(spec("a"))
    script.up("a")
    script.do(Exited("a", 1000, 1, 0))
    script.do(Forked("a", 2, 2000))
    assert script.do(ProbeResult("a", 1, "serving")) == []
    assert script.do(Exited("a", 1000, 1, 0)) == []
    assert script.core.children["a"].phase is ChildPhase.STARTING


def test_stop_sends_sigterm_in_reverse_order_then_sigkill():
    script = Script(spec("state"), spec("api", "state"), spec("sched", "api", stop_deadline_s=3.0))
    script.up("state", "api", "sched")
    assert without_talk(script.do(StopRequested())) == [SignalChild("sched", 1002, signal.SIGTERM)]
    assert without_talk(script.do(TimerFired(), 3.0))[-1] == SignalChild("sched", 1002, signal.SIGKILL)
    assert without_talk(script.do(Exited("sched", 1002, -9, 9))) == [SignalChild("api", 1001, signal.SIGTERM)]
    assert without_talk(script.do(Exited("api", 1001, 0, 0))) == [SignalChild("state", 1000, signal.SIGTERM)]
    assert without_talk(script.do(Exited("state", 1000, 0, 0))) == [AllStopped()]


def test_stop_before_start_completes_immediately():
    script = Script(spec("state"), spec("api", "state"))
    script.do(StartRequested())
    assert without_talk(script.do(StopRequested())) == [AllStopped()]


def test_child_being_forked_is_stopped_once_it_has_a_pid():
    script = Script(spec("a"))
    script.do(StartRequested())
    script.do(ForkServerReady())
    assert without_talk(script.do(StopRequested())) == []
    assert without_talk(script.do(Forked("a", 1, 11))) == [SignalChild("a", 11, signal.SIGTERM)]
    assert without_talk(script.do(Exited("a", 11, 0, 0))) == [AllStopped()]


def test_requested_restart_is_graceful_and_not_a_crash():
    script = Script(spec("a"), spec("b", "a"))
    script.up("a", "b")
    assert without_talk(script.do(RestartRequested("a"))) == [SignalChild("a", 1000, signal.SIGTERM)]
    assert without_talk(script.do(Exited("a", 1000, 0, 0))) == [ForkChild("a", 2)]
    child = script.core.children["a"]
    assert (child.restarts, len(child.crashes)) == (1, 0)


def test_child_killed_on_request_restarts_without_backoff():
    script = Script(spec("a"), policy=RestartPolicy(intensity=1))
    script.up("a")
    for life in range(2, 9):
        script.do(KilledOnRequest("a"))
        assert without_talk(script.do(Exited("a", 998 + life, 0, 9))) == [ForkChild("a", life)]
        script.do(Forked("a", life, 999 + life))
    child = script.core.children["a"]
    assert (child.restarts, len(child.crashes)) == (7, 0)
    script.do(Exited("a", 1007, 0, 9))
    assert len(child.crashes) == 1


def test_a_restart_on_request_forgets_the_crashes_before_it():
    script = Script(spec("a"), policy=RestartPolicy(intensity=0))
    script.up("a")
    assert announcements(script.do(Exited("a", 1000, 1, 0)), "a") == ["exited", "failed"]
    assert without_talk(script.do(RestartRequested("a"))) == [ForkChild("a", 2)]
    child = script.core.children["a"]
    assert (child.gave_up, len(child.crashes)) == (False, 0)


def test_children_restart_after_the_fork_server_dies():
    script = Script(spec("a"), spec("b", "a"), spec("c"))
    script.up("a", "b")
    script.do(Forked("c", 1, 1002))
    actions = script.do(ForkServerLost("signal 9"))
    assert without_talk(actions) == [StartForkServer()]
    assert script.core.next_timer_at() is not None
    assert without_talk(script.do(ForkServerReady())) == [ForkChild("a", 2), ForkChild("b", 2), ForkChild("c", 2)]
    assert all(not child.crashes for child in script.core.children.values())


def test_hung_fork_server_is_killed():
    script = Script(spec("a", start_deadline_s=5.0))
    script.do(StartRequested())
    assert without_talk(script.do(TimerFired(), FORK_SERVER_START_TIMEOUT_S)) == [
        KillForkServer("timed out waiting for the fork server to start")
    ]
    script.do(ForkServerReady())
    assert without_talk(script.do(TimerFired(), 5.0)) == [KillForkServer("timed out forking a")]
    assert without_talk(script.do(TimerFired())) == []


def test_crashing_fork_server_restarts_with_backoff():
    script = Script(spec("a"))
    script.do(StartRequested())
    assert without_talk(script.do(ForkServerLost("exit code 1"))) == [StartForkServer()]
    assert without_talk(script.do(ForkServerLost("exit code 1"))) == []
    assert script.core.parent is ForkServerPhase.BACKOFF
    assert without_talk(script.do(TimerFired(), 0.1)) == [StartForkServer()]


@pytest.mark.parametrize(
    "specs",
    [(spec("a"), spec("a")), (spec("a", "b"),), (spec("a", "b"), spec("b", "a"))],
    ids=["twice", "gone", "circle"],
)
def test_inconsistent_specs_are_rejected(specs):
    with pytest.raises(SpecError):
        SupervisorStateMachine(specs)


class World:
    """A seeded simulation of processes and a fork server, which checks the supervisor's invariants."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.now = 0.0
        self.specs = [
            spec("state"),
            spec("api", "state"),
            spec("sched", "api"),
            spec("kubelet", "api", "cri"),
            spec("cri"),
        ]
        self.core = SupervisorStateMachine(self.specs)
        self.pending = []  # (time, order, event)
        self.order = 0
        self.next_pid = 1
        self.alive = {}  # pid -> name
        self.serves_at = {}  # pid -> time
        self.deaf = set()  # pids that ignore TERM
        self.parent_up = False
        self.faulty = True
        self.done = False
        self.served = set()

    def later(self, delay_s, event):
        self.order += 1
        self.pending.append((self.now + delay_s, self.order, event))

    def handle(self, event):
        for action in self.core.handle(event, self.now):
            self.act(action)
        self.check()

    def act(self, action):
        match action:
            case StartForkServer():
                assert not self.parent_up
                self.parent_up = True
                self.later(self.random.uniform(0, 1), ForkServerReady())
            case KillForkServer():
                self.lose_parent()
            case ForkChild(name, incarnation):
                self.fork(name, incarnation)
            case SignalChild(name, pid, number):
                assert self.alive.get(pid) == name, "a signal to a process that is not there"
                if number == signal.SIGKILL or pid not in self.deaf:
                    self.later(self.random.uniform(0, 0.5), ("die", pid, number))
            case ProbeChild(name, incarnation):
                self.probe(name, incarnation)
            case AllStopped():
                assert not self.alive
                self.done = True

    def fork(self, name, incarnation):
        assert self.parent_up
        assert name not in self.alive.values(), f"two lives of {name}"
        assert self.served.issuperset(self.core.children[name].spec.after)
        if self.faulty and self.random.random() < 0.1:
            self.later(0.01, ForkFailed(name, incarnation, "by the seed"))
            return
        pid, self.next_pid = self.next_pid, self.next_pid + 1
        self.alive[pid] = name
        self.serves_at[pid] = self.now + self.random.uniform(0, 2)
        if self.faulty and self.random.random() < 0.1:
            self.deaf.add(pid)
        self.later(0.01, Forked(name, incarnation, pid))
        if self.faulty and self.random.random() < 0.5:
            self.later(self.random.uniform(0.01, 30), ("die", pid, 9))

    def probe(self, name, incarnation):
        pid = self.core.children[name].pid
        fine = self.alive.get(pid) == name and self.serves_at[pid] <= self.now
        if self.faulty and self.random.random() < 0.1:
            fine = False
        if fine:
            self.served.add(name)
        self.later(self.random.uniform(0, 0.1), ProbeResult(name, incarnation, "serving" if fine else "", "no answer"))

    def lose_parent(self):
        self.parent_up = False
        self.alive.clear()
        self.pending = [
            entry
            for entry in self.pending
            if not isinstance(entry[2], (Forked, ForkFailed, Exited, ForkServerReady, tuple))
        ]
        self.handle(ForkServerLost("by the seed"))

    def step(self, until):
        """Let the next thing happen; return False when nothing does before `until`."""
        wake = self.core.next_timer_at()
        if wake is not None:
            wake = max(wake, self.now)
        at = min([entry[0] for entry in self.pending] + ([wake] if wake is not None else []), default=until)
        if at >= until:
            self.now = until
            return False
        self.now = at
        due = min(self.pending, default=None)
        if due is None or due[0] > at:
            self.handle(TimerFired())
            return True
        self.pending.remove(due)
        if isinstance(due[2], tuple):
            _, pid, number = due[2]
            if pid in self.alive:
                self.handle(Exited(self.alive.pop(pid), pid, -number, number))
        else:
            self.handle(due[2])
        return True

    def check(self):
        for pid, name in self.alive.items():
            child = self.core.children[name]
            assert child.pid in (0, pid)
        for child in self.core.children.values():
            assert child.wake_at is None or child.wake_at > self.now - 60.0

    def run(self, seconds):
        until = self.now + seconds
        steps = 0
        while self.step(until):
            steps += 1
            assert steps < 200 * seconds, "the core spins"


@pytest.mark.parametrize("seed", range(60))
def test_children_recover_from_arbitrary_crashes_and_all_stop(seed):
    world = World(seed)
    world.handle(StartRequested())
    for _ in range(world.random.randrange(4)):
        world.run(world.random.uniform(1, 40))
        if world.parent_up and world.random.random() < 0.7:
            world.lose_parent()
    world.run(40)
    world.faulty = False
    world.deaf.clear()
    world.run(200)
    assert {child.health for child in world.core.children.values()} == {"serving"}
    assert sorted(world.alive.values()) == sorted(world.core.children)
    world.deaf = {pid for pid in world.alive if world.random.random() < 0.3}
    world.handle(StopRequested())
    world.run(60)
    assert world.done
    assert not world.alive


def test_child_that_cannot_serve_fails_immediately_with_its_reason():
    core = SupervisorStateMachine([spec("a")])
    core.handle(StartRequested(), 0.0)
    core.handle(ForkServerReady(), 0.0)
    core.handle(Forked("a", 1, 10), 0.0)
    actions = core.handle(Exited("a", 10, 78, 0, "the log is damaged"), 0.1)
    assert (
        AnnounceLifecycleChange("a", "failed", f"the log is damaged; next try in {core.policy.failed_retry_s:g} s")
        in actions
    )
    assert core.children["a"].phase is ChildPhase.FAILED
    assert core.handle(TimerFired(), 0.2 + core.policy.failed_retry_s)[0] == ForkChild("a", 2)


def test_start_deadline_waits_for_a_child_that_is_starved_of_cpu():
    script = Script(spec("a", start_deadline_s=5.0))
    for event in (StartRequested(), ForkServerReady(), Forked("a", 1, 11)):
        script.do(event)
    script.do(ProbeResult("a", 1, "starting", cpu=CpuTime(0.1, 3.8)), 4.0)
    assert SignalChild("a", 11, signal.SIGKILL) not in script.do(TimerFired(), 1.0)
    script.do(ProbeResult("a", 1, "starting", cpu=CpuTime(0.1, 3.8)), 5.0)
    assert SignalChild("a", 11, signal.SIGKILL) in script.do(TimerFired())


def test_starved_program_is_measured_from_its_first_failed_check():
    script = Script(spec("a"))
    script.up("a")
    for check in range(20):
        assert without_talk(script.do(ProbeResult("a", 1, "", "", CpuTime(50.0, 3.9 * check)), 4.0)) == []
