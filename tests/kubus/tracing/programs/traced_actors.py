"""Custom actors that know nothing of tracing."""

import kubus


class Copier(kubus.Actor):
    """Copies each labelled ConfigMap to a Secret, and has the actor `stamper` create another ConfigMap."""

    async def start(self):
        self.sources = self.informer("configmaps", "default", label_selector="copy")
        self.spawn(self.reconcile(self.sources, self.copy), "copy")

    async def copy(self, key):
        source = self.sources.get(key)
        metadata = {"name": source["metadata"]["name"], "namespace": "default"}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": source["data"]}
        await self.api.apply("secrets", secret)
        await self.call("stamper", "stamp", name=metadata["name"])


class Stamper(kubus.Actor):
    @kubus.method
    async def stamp(self, name: str) -> None:
        metadata = {"name": f"{name}-stamp", "namespace": "default"}
        await self.api.apply("configmaps", {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
