"""The writes of a custom actor that uses `lead` are fenced like those of the built-in leaders."""

import asyncio
from pathlib import Path

import pytest
import yaml

import kubus

LEASES = "leases.coordination.k8s.io"
CONFIG = {
    "python_path": [str(Path(__file__).parents[3])],
    "controllers": {"lease_duration_s": 150, "renew_deadline_s": 100, "retry_period_s": 60},
    "nodes": {"m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"], "actors": {}}},
}


class Writer(kubus.Actor):
    """Writes a counter ten times a second, and handles no error."""

    async def start(self):
        self.spawn(self.lead(self.work), "leader")

    async def work(self):
        while True:
            await self.write()
            await self.clock.sleep(0.1)

    async def write(self, key=""):
        await self.api.patch("configmaps", "counter", {"data": {"at": str(self.clock.wall())}}, "default")
        return 0.1


class GroupWriter(Writer):
    async def work(self):
        async with asyncio.TaskGroup() as group:
            group.create_task(super().work())


class Reconciler(Writer):
    async def work(self):
        await self.reconcile(self.informer("namespaces", field_selector="metadata.name=default"), self.write)


class OutsideReconciler(Reconciler):
    async def start(self):
        await super().start()
        self.spawn(super().work(), "reconcile")

    async def work(self):
        await asyncio.Event().wait()


class SpawnsOnce(Writer):
    task = None

    async def work(self):
        self.task = self.task or self.spawn(self.write_forever(), "writer")
        await asyncio.Event().wait()

    async def write_forever(self):
        while True:
            try:
                await super().work()
            except kubus.BusError as error:
                self.log.info("will try again", error=str(error))


def start(start_cluster, actor):
    node = CONFIG["nodes"]["m1"] | {"actors": {"writer": f"{__name__}:{actor.__name__}"}}
    cluster = start_cluster(yaml.dump(CONFIG | {"nodes": {"m1": node}}), stopped=["writer@m1"])
    binding = {
        "metadata": {"name": "writer"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": "kubus:writer"}],
    }
    cluster.run(cluster.api.create("clusterrolebindings.rbac.authorization.k8s.io", binding))
    cluster.run(cluster.api.create("configmaps", {"metadata": {"name": "counter"}}, "default"))
    cluster.start_actor("writer@m1")
    cluster.world.run_until(lambda: writes_after(cluster, 0) > 5, 30)
    assert writes_after(cluster, 0) > 5
    return cluster


def writes_after(cluster, revision):
    return sum(change.key.endswith("/counter") and change.revision > revision for change in cluster.feed.changes)


def set_holder(cluster, holder):
    lease = cluster.run(cluster.api.patch(LEASES, "writer", {"spec": {"holderIdentity": holder}}, "kube-system"))
    return int(lease["metadata"]["resourceVersion"])


@pytest.mark.parametrize("actor", [Writer, GroupWriter, Reconciler, OutsideReconciler])
def test_a_deposed_actor_writes_nothing_and_resumes_in_its_next_term(start_cluster, actor):
    cluster = start(start_cluster, actor)
    process, deposed = cluster.actors["writer@m1"], set_holder(cluster, "other")
    cluster.advance(2)
    assert writes_after(cluster, deposed) == 0
    released = set_holder(cluster, "")
    cluster.advance(5)
    assert writes_after(cluster, released) > 5 and cluster.actors["writer@m1"] is process


def test_a_task_that_outlives_the_work_of_its_term_can_still_write(start_cluster):
    cluster = start(start_cluster, SpawnsOnce)
    released = set_holder(cluster, "")
    cluster.advance(2)
    assert writes_after(cluster, released) > 5
