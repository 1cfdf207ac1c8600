"""The base class of the operators that are custom actors."""

import asyncio

import traits

import kubus

DATABASES = "databases.example.com"


class DatabaseActor(kubus.Actor):
    """Calls `sync` with the current state of each Database that changes. The cache only triggers the call."""

    async def start(self):
        self.spawn(self.reconcile(self.informer(DATABASES, "default"), self._read_and_sync), "databases")
        loop = asyncio.get_running_loop()

        def request(method, path, body=None):
            content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
            call = self.api.call(method, path, body=body, content_type=content_type)
            return asyncio.run_coroutine_threadsafe(call, loop).result()

        traits.start(request, kubus.ApiError)

    async def _read_and_sync(self, key):
        name = key.partition("/")[2]
        if database := await self.find(DATABASES, name):
            await self.sync(database)

    async def find(self, resource, name, namespace="default"):
        try:
            return await self.api.get(resource, name, namespace)
        except kubus.ApiError as error:
            if error.code != 404:
                raise
            return None
