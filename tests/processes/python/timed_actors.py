"""A custom actor whose behavior depends on the data of the ConfigMaps that have the label `timed`."""

import asyncio

import kubus


class Timed(kubus.Actor):
    async def start(self):
        self.calls = {}
        self.maps = self.informer("configmaps", label_selector="timed")
        self.spawn(self.lead(lambda: self.reconcile(self.maps, self.work)), "reconcile")

    async def work(self, key):
        found = self.maps.get(key)
        if found is None:
            return None
        self.calls.setdefault(key, []).append(self.clock.wall())
        data = found["data"]
        while "stuck" in data and self.maps.get(key) is not None:
            await asyncio.sleep(0.05)
        if remaining := int(data.get("countdown", 0)):
            await self.clock.sleep(0.2)
            await self.api.patch(
                "configmaps", found["metadata"]["name"], {"data": {"countdown": str(remaining - 1)}}, "default"
            )
        if "sleep" in data:
            await self.clock.sleep(float(data["sleep"]))
            self.calls[key].append(self.clock.wall())
        return float(data["requeue"]) if "requeue" in data else None

    def inspect(self):
        return {"calls": self.calls, "now": self.clock.wall()}
