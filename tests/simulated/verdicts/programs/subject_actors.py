"""Custom actors for the table of subjects."""

import asyncio
import json

import kubus


class NeverQuiet(kubus.Actor):
    async def start(self):
        self.spawn(self.run(), "writes")

    async def run(self):
        while True:
            await self.clock.sleep(0.4)
            await self.write()

    async def write(self):
        metadata, data = {"name": "pulse", "namespace": "default"}, {"at": str(self.clock.wall())}
        try:
            await self.api.apply(
                "configmaps", {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
            )
        except (kubus.ApiError, kubus.BusError) as error:
            self.log.info("the write has failed", error=str(error))


class Crashing(NeverQuiet):
    async def run(self):
        await self.write()
        await self.clock.sleep(1)
        raise RuntimeError("a planted crash")


class Deployer(NeverQuiet):
    """Also applies the Deployments that the ConfigMaps of the default namespace describe."""

    async def write(self):
        await super().write()
        try:
            for config_map in (await self.api.list("configmaps", "default"))["items"]:
                if manifest := config_map["data"].get("deployment"):
                    await self.api.apply("deployments.apps", json.loads(manifest))
        except (kubus.ApiError, kubus.BusError) as error:
            self.log.info("the deployment has failed", error=str(error))


class Idle(kubus.Actor):
    """Watches and renews a Lease, so it does send requests."""

    async def start(self):
        self.log.info("nothing to do")
        self.spawn(self.lead(lambda: self.reconcile(self.informer("configmaps"), self.process)), "leader")

    async def process(self, key):
        pass


class FinishedEarly(NeverQuiet):
    """Repeats its only write at each start, which changes nothing."""

    async def run(self):
        await self.api.apply(
            "configmaps", {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}}
        )


class FailingHandler(NeverQuiet):
    async def start(self):
        await super().start()
        self.spawn(self.reconcile(self.informer("namespaces"), self.process), "namespaces")

    async def process(self, key):
        raise KeyError("a planted error")


class Deadlocked(FailingHandler):
    async def process(self, key):
        self.log.info("taking the lock")
        async with (lock := asyncio.Lock()), lock:
            await self.write()


class Slow(FailingHandler):
    """Is never idle, but each reconcile ends."""

    async def process(self, key):
        await asyncio.sleep(25)
        return 0
