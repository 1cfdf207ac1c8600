"""No Service or NetworkPolicy blocks the proxy's event loop."""

import asyncio
from typing import Any

import pytest

from kubus.actors.proxy import actor as proxy
from tests.simulated.large.bounds import PROXY_HELD_S
from tests.simulated.large.fed_actors import living, until
from tests.support.speed import Trial, trials

pytestmark = pytest.mark.sweep

PARTS = 10_000
PODS = 100

Object = dict[str, Any]
METADATA = {"namespace": "default", "name": "large"}
PORTS = [{"name": f"p{i}", "port": i + 1, "protocol": "TCP"} for i in range(PARTS)]
SLICE = {
    "metadata": METADATA | {"labels": {"kubernetes.io/service-name": "large"}},
    "addressType": "IPv4",
    "endpoints": [{"addresses": ["10.244.0.1"]}, {"addresses": ["10.244.0.2"]}],
}


def service(**spec: Any) -> Object:
    return {"metadata": METADATA, "spec": {"clusterIP": "10.96.0.9", "ports": PORTS[:1]} | spec}


def policy(peer: Any, parts: int) -> Object:
    rule = {"from": [peer(i) for i in range(parts)]}
    return {"metadata": METADATA, "spec": {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [rule]}}


def pod(number: int) -> Object:
    metadata = {"namespace": "default", "name": f"p{number}", "uid": str(number), "labels": {"app": f"a{number}"}}
    return {
        "metadata": metadata,
        "spec": {"nodeName": "m1", "containers": []},
        "status": {"podIP": f"10.244.1.{number}"},
    }


POLICIES = "networkpolicies.networking.k8s.io"


def block(number: int) -> str:
    return f"10.{number >> 8}.{number & 255}.0/24"


def many_ports(parts: int) -> tuple[str, Object, str]:
    """Return a resource, a large object, and text that the rules for the object's last part contain."""
    return "services", service(ports=PORTS[:parts]), f"10.96.0.9 . tcp . {parts}"


def many_selectors(parts: int) -> tuple[str, Object, str]:
    obj = policy(lambda i: {"podSelector": {"matchLabels": {"app": f"a{i}"}}}, parts)
    return POLICIES, obj, f"10.244.1.{PODS - 1}"


def many_blocks(parts: int) -> tuple[str, Object, str]:
    return POLICIES, policy(lambda i: {"ipBlock": {"cidr": block(i)}}, parts), block(parts - 1)


@pytest.mark.parametrize("make_large", [many_ports, many_selectors, many_blocks])
def test_large_objects_do_not_block_the_proxy(make_large, tmp_path, monkeypatch):
    written: list[str] = []

    async def run(*_: str, text: str) -> str:
        written.append(text)
        return ""

    monkeypatch.setattr(proxy, "run", run)

    async def main(trial: Trial) -> None:
        resource, obj, last_rule = make_large(trial.size)
        endpoint_slice = SLICE | {"ports": PORTS[: trial.size]}
        written.clear()
        async with living(proxy.ProxyActor, "proxy", tmp_path, monkeypatch) as (actor, informers):
            informers["pods"].first = {f"default/p{i}": pod(i) for i in range(PODS)}
            informers["namespaces"].first = {"default": {"metadata": {"labels": {"a": "b"}}}}
            informers["endpointslices.discovery.k8s.io"].first = {"default/large": endpoint_slice}
            await until(lambda: actor.inspect()["synced"])
            actor.simulated = False  # from here on it writes rules
            async with trial.loop_steps():
                for change in (obj, None):
                    before = actor.inspect()["items"]
                    informers[resource].news.put_nowait(("default/large", change, "1"))
                    await until(lambda: actor.inspect()["synced"] and actor.inspect()["items"] != before)  # noqa: B023
        assert any(last_rule in text for text in written)

    for trial in trials(PARTS, PROXY_HELD_S):
        asyncio.run(main(trial))
