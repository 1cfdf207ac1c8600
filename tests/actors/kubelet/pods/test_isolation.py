"""When a Pod may start, given the answers of the proxy and of the API server."""

import asyncio
from unittest import mock

import pytest

from kubus.actors.kubelet.pods.isolation import NetworkIsolation
from kubus.actors.proxy.messages import IsolateRequest
from kubus.api.messages import SelectingPolicy
from kubus.bus import DeadlineExceeded, Refused
from kubus.bus.record import Empty

POD = {"metadata": {"namespace": "shop", "name": "web", "resourceVersion": "9"}}
DOWN, UNKNOWN_METHOD = DeadlineExceeded("no reply"), Refused("unknown method")


def apply(proxy, api_server, proxies=("proxy",)) -> tuple[str, list[IsolateRequest]]:
    """Each peer is its reply, its error, or None if it never responds."""
    received = []

    async def request(endpoints, message, **_):
        if is_for_proxy := isinstance(message, IsolateRequest):
            received.append(message)
        if isinstance(answer := proxy if is_for_proxy else api_server, Exception):
            raise answer
        return answer if answer is not None else await asyncio.Future()

    async def scenario() -> str:
        isolation = NetworkIsolation(mock.Mock(request=request), proxies, ["apiserver"])
        with isolation.looking_up_policies(POD) as lookup:
            await asyncio.sleep(0)  # the creation of the sandbox
            sandbox = mock.Mock(ips=["10.244.0.5"], host_network=False)
            return await asyncio.wait_for(isolation.apply_network_policies(POD, sandbox, lookup), 30)

    return asyncio.run(scenario()), received


@pytest.mark.parametrize(
    ("proxy", "api_server", "starts"),
    [
        (Empty(), None, True),
        (Empty(), UNKNOWN_METHOD, True),
        (DOWN, SelectingPolicy(0), True),
        (DOWN, SelectingPolicy(7), False),
        (DOWN, UNKNOWN_METHOD, False),
        (DOWN, DOWN, False),
    ],
)
def test_pod_starts_only_with_its_rules_or_without_a_policy(proxy, api_server, starts):
    obstacle, _ = apply(proxy, api_server)
    assert (not obstacle) == starts


def test_proxy_is_told_which_policy_it_must_know():
    _, (request,) = apply(Empty(), SelectingPolicy(7))
    assert request.policy_revision == 7


def test_selected_pod_waits_on_a_machine_without_a_proxy():
    assert "no proxy" in apply(None, SelectingPolicy(7), proxies=())[0]
    assert apply(None, SelectingPolicy(0), proxies=())[0] == ""
