"""Faults of actors as blocks, on three control-plane nodes with real processes."""

import asyncio
import datetime
import itertools
import json
import signal
import subprocess
import sys
import time

import pytest

import kubus
from kubus.api.meta import parse_time
from kubus.bus import BlockingClient, Refused
from kubus.bus.link_faults import LinkFault
from kubus.runtime.messages import SetLinkFaultsRequest
from kubus.runtime.supervisor.messages import HoldRequest
from kubus.testing.cluster import Cluster
from kubus.testing.resets import ClusterManager
from tests.processes.python.workloads import workload
from tests.support import installed
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

MASTER = {"roles": ["state", "apiserver", "scheduler", "controller-manager"]}
CONFIG = {"nodes": {"m1": MASTER, "m2": MASTER, "m3": MASTER, "w1": {"roles": ["kubelet"]}}}
HOLDER = """
import kubus, sys
from kubus.chaos.faults import injector, processes
injector.LEASE_S = processes.LEASE_S = 4.0
cluster = kubus.connect()
with cluster.isolate("m3"), cluster.keep_down("kubelet"), cluster.pause("scheduler@m1"):
    print("held", flush=True)
    sys.stdin.read()
"""
ACTOR_HOLDER = """
import kubus, sys
cluster = kubus.connect()
with cluster.shift_clock("apiserver", 7200), cluster.disk_full("m3"):
    with cluster.crash_at("m2", "state.persisted", skip=10**6):
        print("held", flush=True)
        sys.stdin.read()
"""
_numbers = itertools.count()


@pytest.fixture(scope="module")
def cluster():
    with Cluster(real=False, config=CONFIG) as cluster:
        yield cluster


def write(cluster, **options):
    note = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"note-{next(_numbers)}"}}
    return cluster.create(note, **options)


def not_serving(cluster) -> dict[str, str]:
    return {name: actor.health for name, actor in cluster.status().items() if actor.health != "serving"}


def revision(cluster, member: str) -> int:
    return cluster.call(member, "control.inspect")["state"]["revision"]


def test_a_partition_outlasts_a_restart_and_its_end_waits_for_the_member(cluster):
    old = cluster.leader("state")
    with cluster.isolate(old.node) as proof:
        assert old in proof.actors and "messages are dropped" in proof.evidence
        assert cluster.leader("state") != old
        written = int(write(cluster)["metadata"]["resourceVersion"])
        assert cluster.kill(old)
        cluster.crash(old)
        with pytest.raises((kubus.Unavailable, kubus.DeadlineExceeded)):
            write(cluster.through(old.node), timeout_s=2)
        assert revision(cluster, old) < written and not not_serving(cluster)
    assert revision(cluster, old) >= written
    write(cluster.through(old.node))


@pytest.mark.parametrize("node", ["m1", "m2", "m3"])
def test_the_client_avoids_an_api_server_that_is_cut_off(cluster, node):
    with cluster.partition_actors(f"apiserver@{node}", "state"):
        write(cluster)


@pytest.mark.parametrize("method", ["kubectl", "run"])
def test_a_command_cannot_be_sent_through_one_node(cluster, method):
    with pytest.raises(ValueError, match="would not use only apiserver@m2"):
        getattr(cluster.through("m2"), method)("version")


def test_status_names_partitions_and_delays(cluster):
    def faults() -> list[str]:
        command = installed.command("status", "--data-dir", str(cluster.data_dir))
        lines = subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
        return [line.removeprefix("injected fault: ") for line in lines if line.startswith("injected fault: ")]

    with cluster.isolate("w1"), cluster.delay_messages("scheduler@m1", "apiserver@m1", delay_ms=5, direction="to"):
        assert faults() == [
            "messages between kubelet@w1 and all other actors are dropped",
            "messages from scheduler@m1 to apiserver@m1 are delayed by 5 ms",
        ]
    assert faults() == []


def test_a_leader_that_is_cut_off_does_not_count(cluster):
    old = cluster.leader("scheduler")
    with cluster.isolate(old):
        assert cluster.leader("scheduler") != old


def test_blocks_nest_and_end_after_an_error(cluster):
    before = cluster.status()
    with pytest.raises(LookupError), cluster.pause("scheduler"):
        paused = {f"scheduler@m{number}": "paused" for number in (1, 2, 3)}
        with cluster.keep_down("w1"):
            with cluster.keep_down("kubelet"), cluster.pause(["scheduler@m1"]):
                pass
            assert not_serving(cluster) == paused | {"kubelet@w1": "stopped"}
        assert not_serving(cluster) == paused
        raise LookupError
    assert not not_serving(cluster)
    assert [name for name, actor in cluster.status().items() if actor.pid != before[name].pid] == ["kubelet@w1"]


def test_clock_shifts_add_up(cluster):
    def hours_ahead() -> int:
        created = datetime.datetime.fromisoformat(write(cluster.through("m2"))["metadata"]["creationTimestamp"])
        return round((created - datetime.datetime.now(datetime.UTC)).total_seconds() / 3600)

    with cluster.shift_clock("apiserver@m2", 3600):
        with cluster.shift_clock("apiserver", 7200):
            assert hours_ahead() == 3
        assert hours_ahead() == 1
    assert hours_ahead() == 0


def test_a_full_disk_lasts_until_the_outer_block_ends(cluster):
    with cluster.disk_full("m3"):
        with cluster.disk_full("state@m3") as proof:
            assert "NOSPACE" in proof.evidence
        assert cluster.call("state@m3", "control.inspect")["state"]["alarms"]
    assert not cluster.call("state@m3", "control.inspect")["state"]["alarms"]


def test_a_failpoint_crashes_its_actor_once(cluster):
    restarts = cluster.status()["state@m2"].restarts
    with cluster.crash_at("m2", "state.persisted"):
        write(cluster)
    write(cluster)
    assert cluster.status()["state@m2"].restarts == restarts + 1 and not not_serving(cluster)


def test_the_asyncio_form_delays_messages(cluster):
    async def scenario():
        now_s = asyncio.get_running_loop().time
        async with cluster.connect_async() as client:
            node = (await client.leader("state")).node
            async with client.delay_messages(f"apiserver@{node}", "state", delay_ms=200):
                began_s = now_s()
                await write(client.through(node))
                assert now_s() - began_s >= 0.39

    asyncio.run(scenario())


def test_faults_end_when_their_holder_dies(cluster):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", HOLDER], env=cluster.environment(), **pipes) as holder:
        assert holder.stdout.readline() == b"held\n" and len(not_serving(cluster)) == 2
        holder.kill()
    eventually(lambda: not not_serving(cluster), "the end of the faults")
    write(cluster.through("m3"), timeout_s=30)


def test_a_fault_that_ends_early_is_an_error(cluster):
    with pytest.raises(kubus.NoEffectError, match="ended early"), cluster.isolate("w1"):
        cluster.call("supervisor", "supervisor.release", id=cluster.full_status().supervisor.holds[0].id)


def test_the_fixture_undoes_what_a_test_has_left(cluster, pytestconfig):
    block = cluster.isolate("m1")
    block.__enter__()
    cluster.call("supervisor", "supervisor.hold", id="another process", names=["kubelet@w1"])
    cluster.kill("scheduler@m2", "STOP")
    clusters = ClusterManager(pytestconfig)
    clusters.cluster = cluster
    assert clusters.get_clean_cluster() is cluster
    assert not not_serving(cluster) and not any(actor.is_paused for actor in cluster.status().values())
    write(cluster.through("m1"))


def test_the_reset_undoes_what_actors_apply_themselves(cluster):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", ACTOR_HOLDER], env=cluster.environment(), **pipes) as holder:
        assert holder.stdout.readline() == b"held\n"
        kinds = [hold.fault.kind for hold in cluster.full_status(memory=False).supervisor.holds]
        assert kinds == ["clock", "disk-full", "failpoint"]
        for node in ("m1", "m2", "m3"):
            cluster.call(f"controller-manager@{node}", "pause", controller="deployment")
        cluster.call("kubelet", "control.failpoint", name="kubelet.sandbox-made")
        holder.kill()
    restarts = cluster.status()["kubelet@w1"].restarts
    cluster.clean()
    assert not cluster.call("state@m3", "control.inspect")["state"]["alarms"]
    assert parse_time(write(cluster)["metadata"]["creationTimestamp"]) <= time.time()
    cluster.kubectl("create", "deployment", "web", "--image=nginx")
    cluster.wait("deployments.apps", "web")
    assert cluster.status()["kubelet@w1"].restarts == restarts


def test_the_reset_leaves_what_was_paused_or_armed_before_keep(cluster):
    def call_managers(method, controller):
        for node in ("m1", "m2", "m3"):
            cluster.call(f"controller-manager@{node}", method, controller=controller)

    def created_pods():
        """Tell by their effect which of the two controllers work."""
        cluster.apply([workload("Deployment", "deployment"), workload("DaemonSet", "daemonset")])
        cluster.settle()
        return {pod["metadata"]["name"].partition("-")[0] for pod in cluster.objects("pods")}

    def is_clock_shifted():
        return parse_time(write(cluster.through("m1"))["metadata"]["creationTimestamp"]) < time.time() - 3600

    cluster.clean()
    call_managers("pause", "deployment")
    cluster.call("apiserver@m1", "control.clock", wall_shift_s=-7200)
    cluster.keep()
    call_managers("pause", "daemonset")
    assert not created_pods()
    for _ in range(2):  # the paused controller has a queue that never empties
        cluster.clean()
        assert created_pods() == {"daemonset"} and is_clock_shifted()
    call_managers("resume", "deployment")
    cluster.call("apiserver@m1", "control.clock", wall_shift_s=0)
    cluster.clean()
    call_managers("pause", "deployment")  # this pause is not the one that was kept
    cluster.clean()
    assert created_pods() == {"deployment", "daemonset"} and not is_clock_shifted()
    cluster.clean()


def test_the_reset_leaves_a_kept_failpoint_and_a_kept_fault_of_a_user(cluster):
    def is_blocked():
        return cluster.call("apiserver@m1", "apiserver.recording")["blocked"]

    cluster.call("apiserver@m1", "apiserver.record", user="someone")
    cluster.call("apiserver@m1", "apiserver.inject", blocked=True)
    cluster.call("kubelet", "control.failpoint", name="kubelet.sandbox-made", action="crash")
    cluster.keep()
    cluster.clean()
    assert is_blocked()
    cluster.call("apiserver@m1", "apiserver.inject", blocked=True)
    cluster.clean()
    assert not is_blocked()
    cluster.call("apiserver@m1", "apiserver.record", user="")
    restarts = cluster.status()["kubelet@w1"].restarts
    cluster.apply(workload("DaemonSet"))
    eventually(lambda: cluster.status()["kubelet@w1"].restarts > restarts, "the kubelet crashes at the failpoint")
    cluster.wait("daemonset/web")
    cluster.clean()


def test_a_slow_disk_delays_each_write(cluster):
    with cluster.delay_disk("state", delay_ms=300):
        began_s = time.monotonic()
        write(cluster)
        assert time.monotonic() - began_s >= 0.3
    assert not cluster.call("state@m1", "control.undo_faults")["had_faults"]


def test_the_command_holds_a_partition_until_it_is_interrupted(cluster):
    command = installed.command("actor", "isolate", "m2", "--peer", "w1", "--direction", "to")
    with subprocess.Popen(command, env=cluster.environment(), stdout=subprocess.PIPE, text=True) as process:
        try:
            assert "Press Ctrl-C" in process.stdout.readline()
            (fault,) = json.loads(cluster.run("kubus", "status", "-o", "json"))["faults"]
        finally:
            process.send_signal(signal.SIGTERM)
        assert process.stdout.read() == "The partition has ended.\n"
    assert fault["description"] == "messages from m2 to kubelet@w1 are dropped"
    assert process.returncode == 0 and not cluster.full_status(memory=False).supervisor.holds


def test_restart_and_logs_take_all_replicas_of_a_role(cluster):
    before, replicas = cluster.status(), {"scheduler@m1", "scheduler@m2", "scheduler@m3"}
    cluster.run("kubus", "restart", "scheduler")
    assert {name for name, actor in cluster.status().items() if actor.pid != before[name].pid} == replicas
    entries = list(map(json.loads, cluster.run("kubus", "logs", "scheduler").splitlines()))
    assert {entry["actor"] for entry in entries} == replicas
    assert entries == sorted(entries, key=lambda entry: entry["timestamp"])


def test_only_an_administrator_can_set_a_fault(cluster):
    fault = LinkFault(("state@m1",))
    requests = {"supervisor": HoldRequest("id", links=fault), "state@m1": SetLinkFaultsRequest({"id": fault})}
    with BlockingClient("kubelet@w1") as kubelet:
        for name, request in requests.items():
            with pytest.raises(Refused, match="may not call"):
                kubelet.request(cluster._names.control(name), request)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda cluster: cluster.isolate("m9"), "no actor, role or node 'm9'"),
        (lambda cluster: cluster.keep_down(""), "no actor, role or node ''"),
        (lambda cluster: cluster.pause([]), "a target must be"),
        (lambda cluster: cluster.isolate(["m1", "m2", "m3", "w1"]), "no other actor"),
        (lambda cluster: cluster.partition_actors("m1", "m2", direction="out"), "to, from or both"),
        (lambda cluster: cluster.delay_messages("m1", delay_ms=0), "greater than 0"),
        (lambda cluster: cluster.lose_messages("m1", percent=100), "less than 100"),
        (lambda cluster: cluster.delay_disk("m1", delay_ms=6000), "at most 5000"),
        (lambda cluster: cluster.delay_disk("m1", delay_ms=10**400), "at most 5000"),
        (lambda cluster: cluster.delay_messages("m1", delay_ms=10**400), "at most"),
        (lambda cluster: cluster.delay_disk("w1", delay_ms=5), "only the disk of a state actor"),
        (lambda cluster: cluster.shift_clock("m1", float("nan")), "seconds must be"),
        (lambda cluster: cluster.disk_full("w1"), "only the disk of a state actor"),
        (lambda cluster: cluster.crash_at("state", "persisted"), "available: state.before_persist"),
        (lambda cluster: cluster.cut_link("w1"), r"isolate\(\) works on any node"),
        (lambda cluster: cluster.node_down("w1"), r"keep_down\(\) works on any node"),
        (lambda cluster: cluster.slow_link("state", kbit_s=64), "no node 'state'"),
        (lambda cluster: cluster.leader("kubelet"), "elects no leader"),
        (lambda cluster: cluster.leader("etcd"), "choose from state"),
        (lambda cluster: cluster.through("w1"), "choose from m1, m2, m3"),
    ],
)
def test_mistakes_are_refused_and_leave_nothing(cluster, call, message):
    with pytest.raises(ValueError, match=message), call(cluster):
        pass
    assert not cluster.full_status(memory=False).supervisor.holds
