"""500, as a custom actor: the finalizer takes any error of a delete request to mean that the object is gone.

If the request fails, the ConfigMap remains. It is in another namespace, so the garbage collector cannot delete it.
"""

from actor_loop import DATABASES, DatabaseActor
from manifests import FINALIZER, finalizers_patch, is_terminating, name_of

import kubus


class Buggy(DatabaseActor):
    async def sync(self, database):
        name = name_of(database)
        if is_terminating(database):
            try:
                await self.api.delete("configmaps", "announcement", "kube-public")
            except kubus.ApiError as error:
                if not self.is_gone(error):
                    raise
            await self.api.patch(DATABASES, name, finalizers_patch(database, []), "default")
        elif not database["metadata"].get("finalizers"):
            await self.api.patch(DATABASES, name, finalizers_patch(database, [FINALIZER]), "default")
        else:
            metadata = {"name": "announcement", "namespace": "kube-public"}
            await self.api.apply("configmaps", {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})

    def is_gone(self, error):
        return True


class Fixed(Buggy):
    def is_gone(self, error):
        return error.code == 404
