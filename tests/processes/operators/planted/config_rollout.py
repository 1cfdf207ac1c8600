"""Intermediate state, as a custom actor: the operator restarts the Pods only when it has just changed their config.

If it stops between the two writes, the Pods keep the old config. Modeled on Sieve's nifikop issue 130.
"""

from actor_loop import DatabaseActor
from manifests import CONTAINERS, child


class Fixed(DatabaseActor):
    async def sync(self, database):
        settings, labels = database["spec"]["settings"], {"app": "server"}
        template = {"metadata": {"labels": labels, "annotations": settings}, "spec": {"containers": CONTAINERS}}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        await self.api.apply("configmaps", child(database, "ConfigMap", "settings", data=settings))
        await self.api.apply("deployments.apps", child(database, "Deployment", "server", "apps/v1", spec=spec))


class Buggy(Fixed):
    async def sync(self, database):
        current = await self.find("configmaps", "settings")
        if current is None or current["data"] != database["spec"]["settings"]:
            await super().sync(database)
