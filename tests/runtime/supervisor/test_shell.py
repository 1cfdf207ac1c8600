"""The supervisor with real processes: detection of kills, cleanup and status."""

import asyncio
import errno
import os
import shutil
import signal
import tempfile
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from kubus.bus import Client, Keyring, RemoteError, ZmqTransport, ipc_endpoint, keys
from kubus.cluster.up import file_repair
from kubus.runtime.messages import InspectRequest
from kubus.runtime.supervisor import journal, process, records
from kubus.runtime.supervisor.datadir import DataDir, DataDirError, DataDirInUseError, lock_holder_pid
from kubus.runtime.supervisor.messages import (
    HoldRequest,
    KillRequest,
    ReleaseRequest,
    RenewRequest,
    RestartRequest,
    StatusRequest,
    StopRequest,
)
from kubus.runtime.supervisor.rundir import find_run_dir, prepare_run_dir
from kubus.runtime.supervisor.shell import ClusterSettings, Supervisor
from kubus.runtime.supervisor.spec import ActorLaunchSpec, ChildSpec, CommandLaunchSpec, RestartPolicy
from tests.support.polling import until
from tests.support.ports import own_ports

ACTORS = """
import asyncio, os
from kubus.runtime.actor import Actor
from kubus.runtime.messages import Inspection, InspectRequest

class Quiet(Actor):
    pass

class Answering(Actor):
    async def start(self):
        self.server.register(InspectRequest, lambda request, context: Inspection({"pid": os.getpid()}))

class Leader(Actor):
    def inspect(self):
        return {"leader": True}

class Broken(Actor):
    async def start(self):
        raise RuntimeError("broken on purpose")

class Blocking(Actor):
    async def start(self):
        os.read(os.pipe()[0], 1)

class Waiting(Actor):
    async def start(self):
        await asyncio.Event().wait()

class Stuck(Actor):
    async def stop(self):
        while True:
            pass
"""
LIMIT_S = 20.0  # for what takes a moment
LISTENER = "import socket,sys,time; s=socket.socket(socket.AF_UNIX); s.bind(sys.argv[1]); s.listen(); time.sleep(600)"


def actor(name, kind="Quiet", *after, **more):
    return ChildSpec(name, name.partition("@")[0], "n", ActorLaunchSpec(f"tiny_supervised:{kind}"), after, **more)


class Running:
    """A supervisor in this test's loop, and a client of its control socket."""

    def __init__(self, data_dir: Path, specs, policy=None):
        self.run_dir = prepare_run_dir(data_dir, [spec.name for spec in specs])
        names = [spec.name for spec in specs]
        cluster = ClusterSettings(data_dir, self.run_dir, names, preload=("kubus.runtime.actor",))
        self.events = []
        self.supervisor = Supervisor(cluster, specs, policy=policy, observer=self.events.append)
        self.task = asyncio.get_running_loop().create_task(self.supervisor.run())
        self.client = Client("cli@test")

    async def send_request(self, request):
        return await self.client.request(ipc_endpoint(self.run_dir, "supervisor", "control"), request)

    async def status(self):
        answer = await self.send_request(StatusRequest())
        return {row.name: row for row in answer.actors}

    async def until(self, healths, within_s=LIMIT_S):
        def has_healths():
            if {name: child.health for name, child in self.supervisor.core.children.items()} == healths:
                return True
            assert not self.task.done(), self.task.result()
            return False

        await until(has_healths, str(healths), within_s, interval_s=0.005)

    def pid(self, name):
        return self.supervisor.core.children[name].pid


@pytest.fixture
def play(tmp_path, monkeypatch):
    (tmp_path / "code").mkdir()
    (tmp_path / "code" / "tiny_supervised.py").write_text(ACTORS)
    monkeypatch.syspath_prepend(str(tmp_path / "code"))
    data_dir = tmp_path / "data"
    (data_dir / "logs").mkdir(parents=True)

    def run(scenario, *specs, policy=None):
        async def main():
            running = Running(data_dir, list(specs), policy)
            try:
                await scenario(running)
            finally:
                pids = [(child.pid, child.started) for child in running.supervisor.records.list_records()]
                running.supervisor.stop()
                await asyncio.wait_for(running.task, 30)
                running.client.close()
                assert all(process.start_time(pid) != started for pid, started in pids)

        asyncio.run(main())

    return run


@pytest.mark.processes
def test_kill_is_detected_immediately_and_status_matches_the_system(play):
    async def scenario(running):
        await running.until({"a@n": "serving", "b@n": "serving"})
        before = await running.status()
        assert before["b@n"].leader is True
        assert before["a@n"].leader is None
        assert before["a@n"].pss_mb > 0
        assert Path(f"/proc/{before['a@n'].pid}/cmdline").read_bytes().rstrip(b"\0") == b"kubus: a@n"
        running.events.clear()
        assert (await running.send_request(KillRequest("a@n"))).pid == before["a@n"].pid
        async with asyncio.timeout(LIMIT_S):
            while running.pid("a@n") in (0, before["a@n"].pid):
                await asyncio.sleep(0.001)
        await running.until({"a@n": "serving", "b@n": "serving"})
        seen = [event.what for event in running.events if event.name == "a@n"]
        assert "exited" in seen and "killed" not in seen, "no health checks had to find it out"
        after = await running.status()
        assert after["a@n"].restarts == 1
        assert after["a@n"].pid != before["a@n"].pid
        assert after["b@n"].pid == before["b@n"].pid

    play(scenario, actor("a@n"), actor("b@n", "Leader", "a@n"))


@pytest.mark.processes
def test_network_listener_added_at_run_time_survives_a_restart(play, tmp_path):
    for name in ("a@n", "cli@b"):
        keys.ensure_key_pair(tmp_path / "keys", name)
    address = f"tcp://127.0.0.1:{own_ports()[0]}"

    async def scenario(running):
        async def answering() -> int:
            return (await other.request(f"{address}/a@n", InspectRequest(), timeout_s=LIMIT_S)).state["pid"]

        other = Client("cli@b", ZmqTransport(Keyring(tmp_path / "keys", "cli@b")))
        await running.until({"a@n": "serving"})
        first = running.pid("a@n")
        await running.supervisor.enable_network_listeners({"a@n": {"work": address}}, tmp_path / "keys")
        assert await answering() == first
        await running.send_request(KillRequest("a@n"))
        async with asyncio.timeout(LIMIT_S):
            while running.pid("a@n") in (0, first):
                await asyncio.sleep(0.005)
        await running.until({"a@n": "serving"})
        assert await answering() == running.pid("a@n")
        other.close()

    play(scenario, actor("a@n", "Answering"))


@pytest.mark.processes
def test_a_cluster_whose_data_dir_was_deleted_can_be_stopped(play):
    async def scenario(running):
        await running.until({"a@n": "serving", "b@n": "serving"})
        shutil.rmtree(running.supervisor.cluster.data_dir)  # the stop follows, and has to end

    play(scenario, actor("a@n"), actor("b@n", "Quiet", "a@n"))


@pytest.mark.processes
def test_a_killed_child_comes_back_while_the_disk_is_full(play, monkeypatch):
    def no_room(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    async def scenario(running):
        await running.until({"a@n": "serving"})
        pid = running.pid("a@n")
        monkeypatch.setattr(records.os, "replace", no_room)
        monkeypatch.setattr(journal.os, "write", no_room)
        os.kill(pid, signal.SIGKILL)
        async with asyncio.timeout(LIMIT_S):
            while running.pid("a@n") in (0, pid):
                await asyncio.sleep(0.005)
        monkeypatch.undo()
        await running.until({"a@n": "serving"})

    play(scenario, actor("a@n"))


@pytest.mark.processes
def test_all_children_restart_when_the_fork_server_is_killed(play):
    async def scenario(running):
        serving = {"a@n": "serving", "c@n": "serving"}
        await running.until(serving)
        before = await running.status()
        os.kill(running.supervisor.link.pid, signal.SIGKILL)
        async with asyncio.timeout(LIMIT_S):
            while {running.pid("a@n"), running.pid("c@n")} & {0, before["a@n"].pid, before["c@n"].pid}:
                await asyncio.sleep(0.005)
        await running.until(serving)
        assert {row.restarts for row in (await running.status()).values()} == {1}

    play(scenario, actor("a@n"), ChildSpec("c@n", "c", "n", CommandLaunchSpec(["sleep", "600"])))


@pytest.mark.processes
def test_external_program_serves_when_its_socket_accepts(play, tmp_path):
    path = str(tmp_path / "s.sock")

    async def scenario(running):
        await running.until({"c@n": "serving"})
        assert Path(path).is_socket()

    play(scenario, ChildSpec("c@n", "c", "n", CommandLaunchSpec(["python3", "-c", LISTENER, path], socket=path)))


@pytest.mark.processes
def test_crash_looping_child_is_marked_failed_without_affecting_others(play):
    async def scenario(running):
        await running.until({"a@n": "serving", "bad@n": "failed"})
        row = (await running.status())["bad@n"]
        assert (row.restarts, row.pid) == (3, 0)
        assert "exit code 70 (RuntimeError('broken on purpose') at tiny_supervised.py:19 in start)" in row.reason

    policy = RestartPolicy(intensity=2, first_backoff_s=0.01)
    play(scenario, actor("a@n"), actor("bad@n", "Broken"), policy=policy)


@pytest.mark.processes
def test_restart_is_graceful_and_unknown_names_are_rejected(play):
    async def scenario(running):
        await running.until({"a@n": "serving"})
        pid = running.pid("a@n")
        await running.send_request(RestartRequest("a@n"))
        async with asyncio.timeout(LIMIT_S):
            while running.pid("a@n") in (0, pid):
                await asyncio.sleep(0.005)
        with pytest.raises(RemoteError, match="no actor z@n on this machine") as refusal:
            await running.send_request(KillRequest("z@n"))
        assert refusal.value.kind == "no_such_child"

    play(scenario, actor("a@n"))


@pytest.mark.processes
def test_a_stuck_child_is_killed_at_the_deadline_of_the_stop(play):
    async def scenario(running):
        await running.until({"a@n": "serving"})
        await running.send_request(StopRequest())
        await asyncio.wait_for(asyncio.shield(running.task), LIMIT_S)
        assert [event.what for event in running.events if event.name == "a@n"][-3:] == ["stopping", "killed", "stopped"]

    play(scenario, actor("a@n", "Stuck", stop_deadline_s=0.5))


@pytest.mark.processes
def test_leftover_processes_are_killed_by_the_next_supervisor(play, tmp_path):
    import subprocess

    left = subprocess.Popen(["sleep", "600"])
    from kubus.runtime.supervisor.records import ChildRecorder

    ChildRecorder(tmp_path / "data").add("containerd@n", left.pid)

    async def scenario(running):
        await running.until({"a@n": "serving"})
        assert left.wait(LIMIT_S) == -signal.SIGKILL

    play(scenario, actor("a@n"))


def test_data_dir_is_locked_by_one_supervisor(tmp_path):
    first = DataDir(tmp_path / "d")
    assert (tmp_path / "d").stat().st_mode & 0o777 == 0o700
    with pytest.raises(DataDirInUseError, match=f"in use by another Kubus .pid {os.getpid()}"):
        DataDir(tmp_path / "d")
    assert lock_holder_pid(tmp_path / "d") == os.getpid()
    first.close()
    assert lock_holder_pid(tmp_path / "d") == 0
    DataDir(tmp_path / "d").close()


def test_unrelated_directory_is_rejected_as_data_dir(tmp_path):
    (tmp_path / "thesis.txt").write_text("mine")
    with pytest.raises(DataDirError, match="neither empty nor"):
        DataDir(tmp_path)
    with pytest.raises(DataDirError, match="Not a directory"):
        DataDir(tmp_path / "thesis.txt" / "d")


def test_sockets_move_to_a_short_directory_when_paths_would_be_too_long(tmp_path, monkeypatch):
    names = ["controller-manager@m1"]
    with tempfile.TemporaryDirectory(prefix="d") as made:
        short = Path(made)
        assert prepare_run_dir(short, names) == find_run_dir(short) == short / "run"
    long = tmp_path / ("d" * 90)
    long.mkdir()
    run_dir = prepare_run_dir(long, names)
    try:
        assert find_run_dir(long) == run_dir != long / "run"
        assert run_dir.stat().st_mode & 0o777 == 0o700
        assert len(f"{run_dir}/controller-manager@m1.control") <= 107
        assert prepare_run_dir(long, names) == run_dir
    finally:
        run_dir.rmdir()


@pytest.mark.processes
def test_hung_actor_logs_its_stack_and_the_status_names_the_line(play):
    async def scenario(running):
        for name, line in (("a@n", 23), ("b@n", 27)):
            child, expected = running.supervisor.core.children[name], f"hung at tiny_supervised.py:{line} in start"
            await until(lambda child=child, expected=expected: expected in child.last_failure, expected, 3 * LIMIT_S)
            assert (await running.status())[name].last_failure
            assert f"line {line} in start" in running.supervisor.cluster.log_path(name).read_text()

    async def after_imports(running):  # the deadline would also limit the fork server's imports
        await running.until({"first@n": "serving"})
        limits = {"start_deadline_s": 1.0, "stop_deadline_s": 0.5}
        running.supervisor.add([actor("a@n", "Blocking", **limits), actor("b@n", "Waiting", **limits)])
        await scenario(running)

    play(after_imports, actor("first@n"))


@pytest.mark.processes
def test_paused_fork_server_is_resumed(play):
    async def scenario(running):
        await running.until({"a@n": "serving"})
        pid = running.pid("a@n")
        os.kill(running.supervisor.link.pid, signal.SIGSTOP)
        os.kill(pid, signal.SIGKILL)
        await until(lambda: running.pid("a@n") not in (0, pid), "a new process", LIMIT_S)

    play(scenario, actor("a@n"), policy=RestartPolicy(health_period_s=0.05))


@pytest.mark.processes
def test_output_after_the_removal_of_the_logs_is_kept(play):
    async def scenario(running):
        await running.until({"a@n": "serving"})
        log, pid = running.supervisor.cluster.log_path("a@n"), running.pid("a@n")
        shutil.rmtree(log.parent)
        await running.send_request(RestartRequest("a@n"))
        await until(lambda: running.pid("a@n") not in (0, pid), "a new process", LIMIT_S)
        await running.until({"a@n": "serving"})
        assert '"stopped"' in log.read_text() and log.with_name("supervisor.log").stat().st_size

    play(scenario, actor("a@n"))


@pytest.mark.processes
def test_removed_sockets_and_lock_come_back(play, monkeypatch):
    monkeypatch.setattr(file_repair, "CHECK_INTERVAL_S", 0.01)

    async def scenario(running):
        await running.until({"a@n": "serving"})
        data_dir, nodes = running.supervisor.cluster.data_dir, Mock(with_containers=list)
        for name in ("kubus-data-dir", "cluster.json"):
            (data_dir / name).touch()
        with closing(DataDir(data_dir)) as locked:
            files = file_repair.FileRepair(locked, Mock(), running.supervisor, nodes)
            files.recreate_records()
            shutil.rmtree(running.run_dir)
            (data_dir / "lock").unlink()
            repairing = asyncio.create_task(files.run(asyncio.create_task(asyncio.sleep(0))))
            await until((running.run_dir / "a@n.work").exists, "the socket", LIMIT_S)
            assert (await running.status())["a@n"].restarts == 1 and lock_holder_pid(data_dir) == os.getpid()
            repairing.cancel()

    play(scenario, actor("a@n"))


@pytest.mark.processes
def test_a_process_does_not_serve_after_a_fatal_signal(play):
    async def scenario(running):
        for number in (signal.SIGKILL, signal.SIGTERM, signal.SIGALRM):
            await running.until({"a@n": "serving"})
            os.kill(running.supervisor.link.pid, signal.SIGSTOP)  # so that the exit goes unnoticed
            await running.send_request(KillRequest("a@n", number))
            health = running.supervisor.core.children["a@n"].health
            os.kill(running.supervisor.link.pid, signal.SIGCONT)
            assert health != "serving"

    play(scenario, actor("a@n"))


@pytest.mark.processes
def test_holds_keep_processes_down_or_paused(play):
    async def scenario(running):
        await running.until({"a@n": "serving", "b@n": "serving"})
        holds = [HoldRequest("down", ("a@n",), "kill", reason="for a test"), HoldRequest("pause", ("b@n",), "pause")]
        for hold in holds:
            await running.send_request(hold)
        await running.until({"a@n": "stopped", "b@n": "paused"})
        await until(lambda: process.is_stopped(running.pid("b@n")), "the pause", LIMIT_S)
        for request, error in [
            (RestartRequest("a@n"), "a@n is stopped: for a test"),
            (KillRequest("b@n", signal.SIGCONT), "b@n is paused: held by pause"),
            (HoldRequest("x", ("a@n", "c@n")), "no actor c@n"),
            (HoldRequest("x", lease_s=float("nan")), "lease_s must be"),
            (RenewRequest("x"), "has expired or was released"),
        ]:
            with pytest.raises(RemoteError, match=error):
                await running.send_request(request)
        assert (await running.send_request(StatusRequest())).supervisor.holds == holds
        await running.send_request(ReleaseRequest("down"))
        await running.send_request(HoldRequest("pause", ("b@n",), "pause", lease_s=0.01))
        await running.until({"a@n": "serving", "b@n": "serving"})
        assert [(row.restarts, row.last_failure) for row in (await running.status()).values()] == [(1, ""), (0, "")]

    play(scenario, actor("a@n"), actor("b@n"))
