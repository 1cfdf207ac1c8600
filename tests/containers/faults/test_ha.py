"""Each of three control-plane machines is killed, paused and partitioned in turn, under continuous load.

No acknowledged object is lost, no read is stale, and every client is served again while the fault lasts. The benchmark
also checks that the API is unavailable for at most a second. Clients use the balancer on their own machine, over
encrypted links.
"""

import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from kubus.runtime.messages import ClockRequest, InspectRequest
from tests.containers.faults.api_history import Clients, Door, History
from tests.containers.faults.machines import MASTERS, WORKER, Machines
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.speed import IS_BENCHMARK, check_in_benchmark

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(300)]

UNAVAILABLE_S = 1.0  # at most, whatever happens to one master
PASSED_OVER_S = 1.5  # for one client of an API server that is of no use, on a machine that is busy with other things
LOOK_S, LONG_LOOK_S = 1.6, 2.5  # how long the benchmark observes a fault; longer than each of these limits


@pytest.fixture(scope="module")
def machines() -> Iterator[Machines]:
    need_real()
    made = Machines()
    try:
        made.up()
        yield made
    finally:
        made.forget()


@contextmanager
def clients_of(machines: Machines) -> Iterator[History]:
    """Run clients during the block, and check their history afterwards."""
    clients = Clients(Door(machines.kubeconfig, machines[WORKER].namespace))
    with clients.working() as history:
        wait_until_served(history)
        yield history
        eventually(lambda: len(history.acknowledged) > 50 and len(history.operations) > 100, "the history is long")
    assert history.wrong(eventually(clients.stored, "the API answers")) == []


def wait_until_served(history: History, benchmark_window_s: float = 0.0) -> None:
    """Wait until a new request of each client has succeeded. The benchmark keeps measuring for a fixed time."""
    now_s = time.monotonic()
    if IS_BENCHMARK:
        time.sleep(benchmark_window_s)
    eventually(lambda: history.has_served_all(started_after_s=now_s), "every client is served")


def torment(
    machines: Machines, fault: Callable[[str], None], cure: Callable[[str], None], what: str, masters: int = 3
) -> None:
    """Inject a fault into several control-plane machines, the Raft leader first, and check that clients fail over."""
    leader = eventually(machines.leader, "somebody leads")
    with clients_of(machines) as history:
        for name in sorted(MASTERS, key=lambda name: name != leader)[:masters]:
            eventually(machines.is_whole, f"the group is whole before {name} is {what}", 60)
            wait_until_served(history)
            begin = time.monotonic()
            fault(name)
            try:
                wait_until_served(history, LOOK_S)
                end = time.monotonic()
            finally:
                cure(name)
            print(f"{what} {name}: one client waited for {history.worst_gap_s(begin, end):.2f} s")
            check_in_benchmark(history.gap_s(begin, end), UNAVAILABLE_S, "seconds without a response")


def test_api_survives_a_kill_of_each_machine(machines: Machines):
    def revive(name: str) -> None:
        machines[name].wait_up(machines[name].start())

    torment(machines, lambda name: machines[name].signal_all(signal.SIGKILL), revive, "killed")


def test_api_survives_a_pause_of_each_machine(machines: Machines):
    torment(
        machines,
        lambda name: machines[name].signal_all(signal.SIGSTOP),
        lambda name: machines[name].signal_all(signal.SIGCONT),
        "stopped",
    )


def test_api_survives_a_partition_of_each_machine(machines: Machines):
    torment(machines, machines.cut, machines.mend, "cut off")


def test_api_survives_one_way_partitions(machines: Machines):
    """A leader that receives nothing keeps sending heartbeats until it misses the responses of a quorum."""
    torment(machines, machines.deafen, machines.ungag, "deaf", masters=2)
    torment(machines, machines.gag, machines.ungag, "mute", masters=2)


def test_balancer_avoids_an_api_server_that_cannot_reach_the_raft_leader(machines: Machines):
    """The API server is healthy and reaches its local member, so only its writes are affected."""

    def is_avoided(name: str) -> bool:
        machines.gag_api_server(name)  # again, because the API server replaces its connections
        balancer = machines[WORKER].send_request(f"balancer@{WORKER}", InspectRequest(), "control").state
        return (balancer["servers"][f"apiserver@{name}"], balancer["connections"][f"apiserver@{name}"]) == ("lost", 0)

    with clients_of(machines) as history:
        eventually(machines.is_whole, "the group is whole", 60)
        for follower in range(2):
            name = sorted(set(MASTERS) - {eventually(machines.leader, "somebody leads")})[follower]
            begin = time.monotonic()
            try:
                eventually(partial(is_avoided, name), f"the balancer moves all clients away from {name}")
                wait_until_served(history, LONG_LOOK_S)
                end = time.monotonic()
            finally:
                machines.ungag(name)
            check_in_benchmark(history.worst_gap_s(begin, end), PASSED_OVER_S, "seconds that one client waited")


def test_kubernetes_service_lists_only_live_api_servers(machines: Machines):
    clients = Clients(Door(machines.kubeconfig, machines[WORKER].namespace))

    def endpoint_ips() -> set[str]:
        found = clients.get("/api/v1/namespaces/default/endpoints/kubernetes")
        return {each["ip"] for subset in found["subsets"] for each in subset["addresses"]}

    every = {machines[name].address for name in MASTERS}
    eventually(lambda: endpoint_ips() == every, "all three are endpoints", 30)
    machines.cut("m3")
    try:
        eventually(lambda: endpoint_ips() == every - {machines["m3"].address}, "the one that is cut off is none", 30)
    finally:
        machines.mend("m3")


def test_clock_skew_of_an_hour_causes_no_election(machines: Machines):
    """This variant serves the benchmark. CI runs the one in `tests/simulated/control_plane/test_failover.py`."""
    eventually(machines.is_whole, "the group is whole", 60)
    leads = eventually(
        lambda: len(found := machines.leads()) == 3 and found, "state, scheduler and controllers have a leader"
    )
    with clients_of(machines) as history:
        begin = time.monotonic()
        for name, shift_s in (("m1", 3600), ("m2", -3600), ("m3", 86400), ("m1", -86400)):
            for actor in machines[name].actors:
                machines[name].send_request(actor, ClockRequest(shift_s), "control")
            time.sleep(0.5)
        time.sleep(3.0)  # Leases are renewed each 2 s
        wait_until_served(history)
        check_in_benchmark(history.gap_s(begin, time.monotonic()), UNAVAILABLE_S, "seconds without a response")
    assert machines.leads() == leads


def test_rolling_restart_fails_no_request(machines: Machines):
    eventually(machines.is_whole, "the group is whole", 60)
    with clients_of(machines) as history:
        begin = time.monotonic()
        for name in MASTERS:
            machines[name].kubus("restart", "--masters")
        end = time.monotonic()
        print(f"restarted in {end - begin:.1f} s: {len(history.successes)} answers, {history.failures} failed, "
              f"{history.gap_s(begin, end):.2f} s without an answer")  # fmt: skip
        assert history.failures == []
    assert machines["m1"].kubus("member", "list").count("voter") == 2
