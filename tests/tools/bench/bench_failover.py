"""The failover time that API clients see when the machine of the datastore's leader fails. Needs root.

The cluster and the clients are those of tests/containers/faults/test_ha.py, which tries more faults.
"""

import signal
import time

from tests.containers.faults.api_history import Clients, Door, History
from tests.containers.faults.machines import WORKER, Machines
from tests.support.polling import eventually
from tests.tools.bench.figures import ROUNDS, Figures

OBSERVATION_S = 1.6  # longer than an election and the balancer's timeout together


def wait_until_served(history: History) -> None:
    now_s = time.monotonic()
    eventually(lambda: history.has_served_all(started_after_s=now_s), "every client is served")


def inject_faults(machines: Machines, history: History) -> Figures:
    faults = {
        "kill": (
            lambda name: machines[name].signal_all(signal.SIGKILL),
            lambda name: machines[name].wait_up(machines[name].start()),
        ),
        "pause": (
            lambda name: machines[name].signal_all(signal.SIGSTOP),
            lambda name: machines[name].signal_all(signal.SIGCONT),
        ),
        "partition": (machines.cut, machines.mend),
    }
    for fault, (inject, revert) in faults.items():
        eventually(machines.is_whole, "all members have caught up", 60)
        leader = eventually(machines.leader, "the datastore has a leader")
        wait_until_served(history)
        begin_s = time.monotonic()
        inject(leader)
        try:
            time.sleep(OBSERVATION_S)
            wait_until_served(history)
            end_s = time.monotonic()
        finally:
            revert(leader)
        yield f"{fault}.outage_s", history.gap_s(begin_s, end_s)
        yield f"{fault}.wait_s", history.worst_gap_s(begin_s, end_s)


def figures() -> Figures:
    return measure(Machines())


def measure(machines: Machines, rounds: int = ROUNDS) -> Figures:
    try:
        machines.up()
        for _ in range(rounds):
            clients = Clients(Door(machines.kubeconfig, machines[WORKER].namespace))
            with clients.working() as history:
                yield from inject_faults(machines, history)
            violations = history.wrong(eventually(clients.stored, "the API responds"))
            assert not violations, violations
    finally:
        machines.forget()
