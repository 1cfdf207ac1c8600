"""Shifted clocks and failpoints end with their leases."""

import asyncio
from unittest import mock

import pytest

from kubus.bus import RemoteError
from kubus.runtime import failpoint
from kubus.runtime.clock import SystemClock
from kubus.runtime.injected_faults import InjectedFaults
from kubus.runtime.messages import ClockRequest, FailpointRequest
from tests.simulated.faults.virtual_time import run


def serve(clock=None):
    handlers = {}
    server = mock.Mock(register=handlers.__setitem__)
    InjectedFaults(server, mock.Mock(), lambda: clock, lambda: ["point"], mock.Mock()).register()
    return lambda request: handlers[type(request)](request, None)


def test_each_clock_shift_lasts_until_its_own_lease_expires():
    async def scenario():
        send = serve(clock := SystemClock())
        for request in (ClockRequest(1), ClockRequest(20, "a", 10), ClockRequest(300, "b", 10)):
            send(request)
        await asyncio.sleep(6)
        send(ClockRequest(20, "a", 10))
        for shift_s in (321, 21, 1, 1):
            assert clock.wall_shift_s == shift_s
            await asyncio.sleep(6)
        with pytest.raises(RemoteError, match="lease must be"):
            send(ClockRequest(5, "a", float("nan")))

    run(scenario())


def test_a_renewal_keeps_the_count_of_a_failpoint_and_an_expiry_disarms_it():
    async def scenario():
        send, request = serve(), FailpointRequest("point", "error", 1, "a", 10)
        send(request)
        failpoint.trigger_if_armed("point")
        send(request)
        with pytest.raises(failpoint.FailpointError):
            failpoint.trigger_if_armed("point")
        send(FailpointRequest("point", "error", 0, "b", 10))
        await asyncio.sleep(11)
        failpoint.trigger_if_armed("point")

    run(scenario())
