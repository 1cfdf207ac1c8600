"""Workloads: their arguments, their plans, and their clients against members that are files."""

import asyncio
import os
import re
import signal
import socket
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from kubus import History, Member, NotSteady, Workload
from kubus.actors.kubelet.faults.messages import PowerLoss
from kubus.chaos.checks.observations import FAULT_REVERTED, RESTART_EVENT, Event, WorkloadRecord
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import CrashPods, PodFault, PodSelection
from kubus.chaos.faults.pods import FaultProof
from kubus.chaos.planning.plan import TARGETS, Aim, FaultTargets, generate_schedule
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.replay import plan_replay, replay_options
from kubus.chaos.programs.run import ChaosRunner
from kubus.chaos.programs.scripted import ScriptedSteps
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from kubus.chaos.workload.session import parse_value
from kubus.runtime.process import forking
from tests.kubus.chaos.timelines import timeline
from tests.kubus.chaos.workload_runs import record, shorten_waits, wait_for_operations


def append(member: Member, value: object) -> None:
    with open(member.host, "a") as file:
        file.write(f"{value}\n")


def read_all(member: Member) -> str:
    return Path(member.host).read_text()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"write": lambda value: None}, r"write must be a function of \(db, value\)"),
        ({"model": "register"}, r"write must be a function of \(db, key, value\)"),
        ({"model": "stack"}, "choose from set, register"),
        ({"read": " "}, "the read command is empty"),
        ({"read": 7}, "read must be a function"),
        ({"read": None, "model": "queue"}, "'queue' needs a read"),
        ({"read": None, "checks": ["lost"]}, "'lost' needs a read"),
        ({"routes": "service/db"}, "routes must be a list"),
        ({"routes": ["db"]}, "service/NAME"),
        ({"failures": ["READONLY"]}, "exception classes or exit statuses"),
        ({"checks": ["lots"]}, "unknown check 'lots'"),
        ({"checks": ["linearizable"]}, "'set' does not have the check"),
        ({"members": " "}, "label selector"),
        ({"clients": 0}, "from 1 to"),
        ({"timeout_s": float("nan")}, "greater than 0"),
    ],
)
def test_an_invalid_workload_is_refused(arguments, message):
    with pytest.raises((TypeError, ValueError), match=message):
        Workload(**{"write": append, "read": read_all} | arguments)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"targets": ("primary",)}, "unknown target 'primary'"),
        ({"targets": ("leader",)}, "name it with a label or a function"),
        ({"targets": ("all",), "pods": ""}, "needs a selector"),
        ({"fault_duration_s": (5, 2)}, "duration"),
        ({"repeat": 0}, "at least 1"),
    ],
)
def test_invalid_options_are_refused(arguments, message):
    options = ChaosOptions(0, 1, None, **{"pods": "app=db"} | arguments)
    with pytest.raises(ValueError, match=message):
        options.validate()
        options.aim()


def test_values_are_understood_as_drivers_return_them():
    assert set(map(parse_value, (7, "7\n", b"7", (7,), [(b"7",)], 7.0, Decimal("7.00")))) == {7}
    assert set(map(parse_value, (None, "", b"\n", []))) == {None}
    assert list(map(parse_value, (7.5, (7, 8), True))) == ["7.5", "(7, 8)", "True"]


@pytest.mark.parametrize("target", TARGETS)
def test_aimed_faults_use_every_kind_and_leave_the_clients_connected(target):
    targets = FaultTargets((), pods=("db", "app=db"), is_restricted=True, aim=Aim((target,), (30, 40)), pod_count=3)
    for seed in range(10):
        first, second, *_ = generate_schedule(seed, 60, ["kill", "partition"], targets)
        kill, partition = sorted((first.fault, second.fault), key=lambda fault: fault.for_s)
        assert kill.effect == CrashPods() and 30 <= partition.for_s <= 40 and partition.peers is not None
        assert second.after_recovery and second.at_s > first.at_s + first.fault.for_s


def test_a_replay_needs_the_code_that_a_timeline_cannot_hold():
    recorded = timeline(probe="", workload=WorkloadRecord("set", "shop", "app=db"))
    with pytest.raises(ValueError, match="had a workload"):
        plan_replay(recorded)
    options = plan_replay(recorded, workload=Workload(append, read_all)).options
    assert (options["namespace"], options["workload"].members) == ("shop", "app=db")
    with pytest.raises(ValueError, match="was a function"):
        plan_replay(timeline(probe="<lambda>()"), may_run_command=True)


def test_a_replay_uses_or_refuses_each_argument():
    assert [replay_options(timeline(), ChaosOptions(0, 30.0, None), gap_s, None).gap_s for gap_s in (None, 0)] == [2, 0]
    with pytest.raises(ValueError, match="cannot set seed"):
        replay_options(timeline(), ChaosOptions(5, 30.0, None), None, None)


@pytest.mark.parametrize(("targets", "has_restarts"), [((), True), (("leader", "one"), True), (("leader",), False)])
def test_the_final_restarts_spare_the_pods_that_the_targets_exclude(targets, has_restarts):
    options = ChaosOptions(0, 1, None, pods="app=db", workload=Workload(print, print), leader="a=b", targets=targets)
    runner = SimpleNamespace(_explain_refusal=AsyncMock(return_value=""))
    aimed = FaultTargets((), pods=("db", "app=db"), is_restricted=True, aim=options.aim(), pod_count=3)
    steps = asyncio.run(ChaosRunner._generate_schedule(runner, options, aimed))
    assert options.has_final_restarts == has_restarts
    assert has_restarts or {step.fault.pods.part for step in steps} == {"leader"}


def test_two_pods_have_no_minority():
    targets = FaultTargets((), pods=("db", "app=db"), aim=Aim(("minority",)), pod_count=2)
    with pytest.raises(ValueError, match="at least three Pods"):
        generate_schedule(0, 60, ["kill"], targets)


def test_an_operation_that_began_before_an_event_never_appears_to_follow_it():
    recorder = TimelineRecorder(timeline(), iter([0.0, 1.0004, 0.1 + 0.2]).__next__, print)
    assert (recorder.elapsed_s(), recorder.elapsed_s()) == (1.001, 0.3)


@pytest.mark.processes
class TestClients:
    @pytest.fixture(autouse=True)
    def members(self, tmp_path, monkeypatch):
        shorten_waits(monkeypatch)
        self.file = tmp_path / "values"
        self.running = [Member("a", str(self.file)), Member("b", str(self.file))]

    def run(self, write=append, read=read_all, *, fault=lambda: None, **options) -> Timeline:
        async def step(recording):
            fault()

        return record(Workload(write, read, **{"clients": 1, "rate": 500} | options), lambda: self.running, step)

    def test_a_second_run_ignores_the_data_of_the_first_and_finds_a_loss(self):
        self.file.write_text("unrelated\n")
        assert (run := self.run())
        assert "the application acknowledged" in str(run.result) and run.workload.members == ("a", "b")
        run.events += [Event(0.0, FAULT_REVERTED, "", step) for step in range(3)]
        assert "no fault struck while the application was working" in str(evaluate_timeline(run))
        assert self.run("echo $VALUE >>$HOST", "cat $HOST")
        lossy = self.run(fault=self.file.unlink)
        assert not lossy and not lossy.result
        assert len(lossy.workload.check.lost) >= 40 and "Smallest counterexample (lost)" in str(lossy.result)

    def test_a_write_that_hangs_crashes_or_raises_is_unknown_unless_declared(self):
        def write(member, value):
            if value == 7:
                raise PermissionError("read-only")
            append(member, value)
            if value == 3:
                signal.pause()
            if value == 4:
                os.kill(os.getpid(), signal.SIGKILL)
            return 1 / (value - 5) and value != 6

        assert (run := self.run(write, failures=[PermissionError], timeout_s=2))
        assert {
            each.value: (each.status, each.error)
            for each in History(run.history).writes()
            if each.error and each.value < 9
        } == {
            3: ("unknown", "no result within 2 s"),
            4: ("unknown", "the client's process exited with status -9"),
            5: ("unknown", "ZeroDivisionError: division by zero"),
            6: ("unknown", "write returned False"),
            7: ("failed", "PermissionError: read-only"),
        }

    def test_a_cache_in_an_asynchronous_driver_is_not_linearizable(self):
        async def write(cache, key, value):
            self.file.with_name(str(value)).write_text(str(value))
            self.file.with_name(str(value)).rename(self.file.with_name(key))

        async def read(cache, key):
            return path.read_text() if (path := self.file.with_name(key)).exists() else None

        async def read_cached(cache, key):
            cache[key] = cache.get(key) or await read(cache, key)
            return cache[key]

        assert self.run(write, read, model="register")
        assert "not linearizable" in str(self.run(write, read_cached, model="register", connect=lambda _: {}).result)

    def test_commands_also_run_in_new_interpreters_as_on_macos(self, monkeypatch):
        monkeypatch.setattr(forking, "IS_FORK_SAFE", False)
        assert self.run("echo $VALUE >>$HOST", "cat $HOST", checks=[lambda history: True], failures=[3])

    @pytest.mark.parametrize(("checks", "must_agree"), [((), True), (["lost"], False)])
    def test_a_stuck_replica_is_found_before_a_restart_heals_it(self, checks, must_agree):
        def read(member):
            return read_all(Member("b", str(frozen)) if member.name == "b" and frozen.exists() else member)

        async def step(recording):
            assert await recording.wait_until_caught_up()
            (copy := self.file.with_name("copy")).write_text(self.file.read_text())
            copy.rename(frozen)
            await wait_for_operations(recording, 20)
            assert await recording.wait_until_caught_up() != must_agree
            frozen.unlink()

        frozen = self.file.with_name("frozen")
        run = record(
            Workload(append, read, clients=1, rate=500, checks=checks, recovery_timeout_s=2), lambda: self.running, step
        )
        assert ("a member did not catch up within 2 s: b lacks" in str(run.result)) == must_agree

    def test_the_checks_between_two_promises_find_a_loss_even_if_the_data_returns_later(self):
        async def step(recording):
            assert await recording.check_steps(1, ends_promise=True)
            async with recording.quiet():
                saved = self.file.read_text()
                self.file.write_text("".join(saved.splitlines(keepends=True)[:-1]))
                assert not await recording.check_steps(2, ends_promise=True)
                self.file.write_text(saved)

        run = record(Workload(append, read_all, clients=1, rate=500), lambda: self.running, step)
        assert run.checked_steps == 1 and "lost" in run.result.reasons[0]

    def test_the_verdict_counts_the_writes_after_the_last_restart(self):
        run = self.run()
        ends_s = sorted(each.end_s for each in History(run.history).writes("acknowledged"))
        assert f"{len(ends_s)} of {len(ends_s)} acknowledged writes met no restart" in str(run.result)
        run.events += [Event(at_s, RESTART_EVENT, "", pods=("a",)) for at_s in (0.0, ends_s[-4])]
        assert re.search(rf"\b3 of {len(ends_s)} acknowledged writes met no restart", str(evaluate_timeline(run)))

    def test_the_writers_stop_before_every_second_power_loss_of_a_recording(self):
        async def step(recording):
            script, fault = ScriptedSteps(recording, "default"), PodFault(PodSelection(("default",)), PowerLoss())
            async with script.block(fault, "") as quiet:
                await quiet.prepare_strike()
                await wait_for_operations(recording, 5, ["read"])
                written = self.file.read_text()
                await wait_for_operations(recording, 5, ["read"])
                assert self.file.read_text() == written
                await quiet.prove(FaultProof([], "no power"))
                await wait_for_operations(recording, 5)
            async with script.block(fault, "") as busy:
                await busy.prepare_strike()
                await wait_for_operations(recording, 5)

        run = record(Workload(append, read_all, clients=1, rate=500), lambda: self.running, step)
        assert [each.is_quiet for each in run.steps[-2:]] == [True, False]

    def test_clients_follow_replacements(self):
        def replace_members():
            self.running = [Member(name, str(self.file)) for name in "cd"]

        assert (run := self.run(fault=replace_members))
        assert run.workload.members == ("c", "d")

    def test_a_missing_member_is_inconclusive_and_a_read_only_application_fails(self):
        broken = self.file.with_name("broken")
        run = self.run(lambda *call: not broken.exists() and append(*call), fault=broken.touch, recovery_timeout_s=1)
        assert str(run.result).startswith("failed: no write was acknowledged in 1 s of recovery (a, b: write ret")
        run = self.run(fault=self.running.pop, recovery_timeout_s=2)
        assert str(run.result) == "inconclusive: the end state of b could not be read: the Pod is not running"

    def test_mistakes_in_the_functions_are_found_before_any_fault(self):
        with pytest.raises(NotSteady, match=r"read returned \['x'\], which lacks the integer"):
            self.run(read=lambda member: ["x"], recovery_timeout_s=0.01)
        with pytest.raises(NotSteady, match="first write did not succeed .a, b: exit status 127: .*not found"):
            self.run("no-such-program")
        near, far = socket.socketpair()
        with near, far, pytest.raises(NotSteady, match="must open its own connection"):
            self.run(lambda member, value: near.send(b"x"), recovery_timeout_s=0.01)
