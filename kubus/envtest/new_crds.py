"""Holds back the requests whose result depends on whether a new CRD is established yet.

A controller that creates a CRD looks up its kind at once, and retries a few milliseconds later if discovery lacks it.
Kubus can create and delete the CRD in that time, and a suite that still needs the kind then waits forever. The real
API server takes so long to create a CRD that the deletion comes first and finds nothing.

Discovery and the deletion of a CRD therefore wait for its first status. Kubernetes permits that order too.
"""

import asyncio
from collections.abc import Awaitable

from kubus.actors.apiserver.customresources.conditions import NAMES_ACCEPTED
from kubus.actors.apiserver.customresources.served import ServedResources
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.verbs.deletion import CRD_RESOURCE
from kubus.api.meta import Object, is_terminating

# The status takes one write. This limit only keeps discovery available while the datastore rejects that write.
MAX_WAIT_S = 1.0


class CrdAwaitingHandler(RequestHandler):
    """A request handler whose discovery includes every CRD that was created before the request."""

    def _dispatch_without_faults(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        names = [one["metadata"]["name"] for one in self._crds_that_affect(info) if _is_new(one)]
        if names:
            return self._dispatch_after_status(call, info, names)
        return super()._dispatch_without_faults(call, info)

    @property
    def _served(self) -> ServedResources:
        assert isinstance(self.server.registry, ServedResources), "custom resources require this registry"
        return self.server.registry

    def _crds_that_affect(self, info: RequestInfo) -> list[Object]:
        if info.is_resource:
            is_deletion = info.verb == "delete" and f"{info.resource}.{info.group}" == CRD_RESOURCE
            found = self._served.definition(info.name) if is_deletion else None
            return [found] if found else []
        root, *below = info.path.strip("/").split("/")
        if root != "apis":
            return []
        return self._served.crds_in_group(below[0]) if below else self._served.crds()

    async def _dispatch_after_status(
        self, call: ApiCall, info: RequestInfo, names: list[str]
    ) -> ApiResponse | StreamResponse:
        """Wait before flow control, so that the request holds no seat meanwhile."""
        cache = self.server.cache
        try:
            async with asyncio.timeout(MAX_WAIT_S):
                for name in names:
                    while (crd := self._served.definition(name)) and _is_new(crd):
                        await cache.wait_for(cache.revision + 1)
        except TimeoutError:
            self.server.log.info("a new CRD has no status yet; answering without it", path=info.path)
        return await super()._dispatch_without_faults(call, info)


def _is_new(crd: Object) -> bool:
    """Return whether the CRD controller has yet to accept or reject a CRD's names."""
    conditions = (crd.get("status") or {}).get("conditions") or ()
    return not is_terminating(crd) and all(one["type"] != NAMES_ACCEPTED for one in conditions)
