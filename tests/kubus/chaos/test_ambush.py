"""What a restart reports if the kubelet does not renew its watch on the Pod's files."""

import asyncio

import pytest

from kubus.actors.kubelet.faults.messages import FAULT_LEASE_S, FaultStatus, HoldFaultRequest, KillAtFileChange
from kubus.bus import DeadlineExceeded, RemoteError, Unavailable
from kubus.chaos.faults.ambush import Ambush
from kubus.chaos.faults.pod_injector import NOT_FOUND
from tests.simulated.faults import virtual_time

POD = {"metadata": {"namespace": "shop", "name": "db-0", "uid": "1"}}


class Injector:
    """Fails the renewals for `failing_s` in every 20 seconds."""

    def __init__(self, error, failing_s):
        self._error, self._failing_s, self._began_s = error, failing_s, asyncio.get_running_loop().time()

    async def request(self, pod, request, timeout_s):
        elapsed_s = (asyncio.get_running_loop().time() - self._began_s) % 20
        if isinstance(request, HoldFaultRequest) and 1 < elapsed_s < 1 + self._failing_s:
            raise self._error
        return FaultStatus("injection")


@pytest.mark.parametrize(
    ("error", "failing_s", "problem"),
    [
        (Unavailable("no peer"), FAULT_LEASE_S + 1, "no peer"),
        (DeadlineExceeded("no reply"), FAULT_LEASE_S + 1, "no reply"),
        (Unavailable("no peer"), FAULT_LEASE_S - 1, ""),
        (RemoteError("the Pod is gone", kind=NOT_FOUND), FAULT_LEASE_S + 1, ""),
    ],
)
def test_a_kubelet_that_is_silent_for_a_whole_lease_has_not_watched_the_files(error, failing_s, problem):
    async def scenario():
        ambush = Ambush(Injector(error, failing_s), POD, KillAtFileChange())
        async with ambush.lying_in_wait():
            await ambush.wait(60)
        return ambush.problem

    assert virtual_time.run(scenario()) == problem
