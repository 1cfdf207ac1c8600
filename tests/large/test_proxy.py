"""No Service or NetworkPolicy blocks the proxy's event loop."""

import asyncio
from typing import Any

import pytest

from kubus.actors.proxy import actor as proxy
from tests.large.bounds import PROXY_HELD_S
from tests.large.fed_actors import living, until
from tests.stalls import watched

PARTS = 10_000
PODS = 100
ATTEMPTS = 3

Object = dict[str, Any]
METADATA = {"namespace": "default", "name": "large"}
PORTS = [{"name": f"p{i}", "port": i + 1, "protocol": "TCP"} for i in range(PARTS)]
SLICE = {
    "metadata": METADATA | {"labels": {"kubernetes.io/service-name": "large"}},
    "addressType": "IPv4",
    "endpoints": [{"addresses": ["10.244.0.1"]}, {"addresses": ["10.244.0.2"]}],
    "ports": PORTS,
}


def service(**spec: Any) -> Object:
    return {"metadata": METADATA, "spec": {"clusterIP": "10.96.0.9", "ports": PORTS[:1]} | spec}


def policy(peer: Any) -> Object:
    rule = {"from": [peer(i) for i in range(PARTS)]}
    return {"metadata": METADATA, "spec": {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [rule]}}


def pod(number: int) -> Object:
    metadata = {"namespace": "default", "name": f"p{number}", "uid": str(number), "labels": {"app": f"a{number}"}}
    return {
        "metadata": metadata,
        "spec": {"nodeName": "m1", "containers": []},
        "status": {"podIP": f"10.244.1.{number}"},
    }


POLICIES = "networkpolicies.networking.k8s.io"
LARGE = {  # each with what is written for the last of its parts, or for the last pod that it selects
    "ports": ("services", service(ports=PORTS), f"10.96.0.9 . tcp . {PARTS}"),
    "selectors": (
        POLICIES,
        policy(lambda i: {"podSelector": {"matchLabels": {"app": f"a{i}"}}}),
        f"10.244.1.{PODS - 1}",
    ),
    "blocks": (POLICIES, policy(lambda i: {"ipBlock": {"cidr": f"10.{i >> 8}.{i & 255}.0/24"}}), "10.39.15.0/24"),
}


@pytest.mark.parametrize("large", LARGE)
def test_large_objects_do_not_block_the_proxy(large: str, tmp_path, monkeypatch):
    resource, found, last = LARGE[large]
    written: list[str] = []

    async def run(*_: str, text: str) -> str:
        written.append(text)
        return ""

    monkeypatch.setattr(proxy, "run", run)

    async def main() -> float:
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, informers):
            informers["pods"].first = {f"default/p{i}": pod(i) for i in range(PODS)}
            informers["namespaces"].first = {"default": {"metadata": {"labels": {"a": "b"}}}}
            informers["endpointslices.discovery.k8s.io"].first = {"default/large": SLICE}
            await until(lambda: actor.inspect()["synced"])
            actor.simulated = False  # from here on it writes rules
            with watched() as stalls:
                for change in (found, None):
                    before = actor.inspect()["items"]
                    informers[resource].news.put_nowait(("default/large", change, "1"))
                    await until(lambda: actor.inspect()["synced"] and actor.inspect()["items"] != before)  # noqa: B023
            return stalls.longest_s

    held_s = [asyncio.run(main())]
    while held_s[-1] > PROXY_HELD_S and len(held_s) < ATTEMPTS:
        held_s.append(asyncio.run(main()))
    assert held_s[-1] <= PROXY_HELD_S, held_s
    assert any(last in text for text in written)
