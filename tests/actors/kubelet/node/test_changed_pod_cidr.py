"""A restore can give a node another podCIDR while its Pods run."""

import asyncio

import pytest

from tests.actors.kubelet.node.world import scenario

OBSERVATION_S = 30.0  # of virtual time


async def replace_node(world, pod_cidr):
    world.pod_cidr = pod_cidr
    world.api.drop("nodes", "w1")
    await world.until(lambda: world.api.objects["nodes"].get("w1", {}).get("spec", {}).get("podCIDR") == pod_cidr)
    await asyncio.sleep(OBSERVATION_S)


@pytest.mark.parametrize(
    ("pod_cidr", "address", "restarts"), [("10.244.2.0/24", "10.244.2.1", 1), ("10.244.1.0/24", "10.244.1.1", 0)]
)
def test_pod_gets_a_new_address_only_if_its_own_now_belongs_to_another_node(tmp_path, pod_cidr, address, restarts):
    async def play(world):
        await replace_node(world, "10.244.1.0/24")
        world.create()
        world.create(name="host", hostNetwork=True)
        await world.until(lambda: world.ready() and world.ready("host"))
        assert world.status()["podIP"] == "10.244.1.1"

        await replace_node(world, pod_cidr)
        assert world.ready()
        assert (world.status()["podIP"], world.only()["restartCount"]) == (address, restarts)
        assert world.only("host")["restartCount"] == 0

    scenario(tmp_path, play)
