"""Tests for the API client's limit on concurrent requests, and for the fairness of its streams."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from kubus.api.client import ApiClient, api_client, path_of
from kubus.api.client.request_window import RequestWindow
from kubus.api.client.term import Term, TermScope
from kubus.api.messages import ApiChunk, ApiReply, LeaderTerm
from kubus.bus import Overloaded
from kubus.bus.errors import LeadershipLostError

LEASES = "leases.coordination.k8s.io"


class FakeBusClient:
    """Responds to requests for Pods only once `pods_may_finish` is set."""

    sender = "kubelet@w1"

    def __init__(self):
        self.paths = []
        self.pods_may_finish = asyncio.Event()

    async def reaches(self, endpoint, timeout_s):
        return True

    async def request(self, endpoint, request, timeout_s):
        self.paths.append(request.path)
        if "/pods" in request.path:
            await self.pods_may_finish.wait()
        await asyncio.sleep(0)
        return ApiReply(200, "application/json", b"{}")

    @asynccontextmanager
    async def stream(self, endpoint, request, timeout_s):
        async def chunks():
            yield ApiChunk(b"one\ntwo\nthree\n")

        yield chunks()


def test_requests_beyond_the_limit_wait_but_leases_and_other_resources_do_not():
    async def main():
        bus = FakeBusClient()
        api = ApiClient(bus, ["server"])
        pods = [asyncio.ensure_future(api.get("pods", f"p{number}", "default")) for number in range(500)]
        await asyncio.sleep(0)
        assert len(bus.paths) == api_client.MAX_REQUESTS_IN_FLIGHT
        leases = [asyncio.ensure_future(api.get(LEASES, f"w{number}", "kube-node-lease")) for number in range(50)]
        await asyncio.sleep(0)
        assert len(bus.paths) == api_client.MAX_REQUESTS_IN_FLIGHT + len(leases)
        await asyncio.gather(*leases, *(api.get("secrets", name, "default") for name in "abc"))
        with pytest.raises(Overloaded, match="GET pods: the request was not sent"):
            await api.call("GET", path_of("pods", "default", "late"), timeout_s=0.01)
        bus.pods_may_finish.set()
        await asyncio.gather(*pods)
        assert path_of("pods", "default", "late") not in bus.paths

    asyncio.run(main())


def test_waiting_flows_take_turns_and_cancellation_frees_the_slot():
    async def main():
        window, order = RequestWindow(3), []

        async def request(flow):
            await window.acquire(flow)
            order.append(flow)

        requests = [asyncio.ensure_future(request(flow)) for flow in "aab" + "aaaa" + "b"]
        await asyncio.sleep(0)
        window.release("a")
        requests[3].cancel()  # after its slot was granted
        await asyncio.wait([requests[3], requests[-1]])
        assert order == list("aabb")
        requests[4].cancel()  # while it waits
        window.release("b")
        window.release("b")
        await asyncio.wait(requests)
        assert order == list("aabbaa")

    asyncio.run(main())


def test_reader_of_a_long_stream_lets_other_tasks_run(monkeypatch):
    monkeypatch.setattr(api_client, "STREAM_BYTES_PER_ITERATION", 5)

    async def main():
        seen = []
        asyncio.get_running_loop().call_soon(seen.append, "other task")
        async for piece in ApiClient(FakeBusClient(), ["server"]).stream("/api/v1/pods"):
            seen.append(piece)
        assert seen == [b"one\ntwo\n", "other task", b"three\n"]

    asyncio.run(main())


def test_write_that_waits_until_leadership_is_lost_is_not_sent():
    async def main():
        bus = FakeBusClient()
        api = ApiClient(bus, ["server"])
        term = Term(api, LeaderTerm("kube-system", "scheduler", "u", "scheduler@m1", ""), lambda: True)
        count = api_client.MAX_REQUESTS_IN_FLIGHT + 1
        with TermScope(term):
            writes = [asyncio.ensure_future(api.patch("pods", f"p{number}", {}, "default")) for number in range(count)]
        await asyncio.sleep(0)
        term.end()
        bus.pods_may_finish.set()
        await asyncio.gather(*writes[:-1])
        with pytest.raises(LeadershipLostError, match="leadership was lost"):
            await writes[-1]
        assert len(bus.paths) == count - 1

    asyncio.run(main())
