"""Authorization for the kubelet API.

Each path maps to a Node subresource, such as `nodes/metrics`, `nodes/stats` or `nodes/log`. The fine-grained
`nodes/pods`, `nodes/healthz`, `nodes/configz` and `nodes/statusz` are checked before `nodes/proxy` (KEP-2862).
"""

from kubus.api.client import ApiClient
from kubus.api.client.delegated_auth import DelegatedAuth, User
from kubus.runtime.clock import Clock

VERB_BY_HTTP_METHOD = {
    "GET": "get",
    "HEAD": "get",
    "POST": "create",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
_SUBRESOURCE_BY_PATH = {"stats": "stats", "metrics": "metrics", "logs": "log", "checkpoint": "checkpoint"}
_PATHS_REQUIRING_CREATE = frozenset({"exec", "attach", "run", "portForward"})
_FINE_GRAINED_SUBRESOURCE_BY_PATH = {
    "pods": "pods",
    "runningpods": "pods",
    "healthz": "healthz",
    "configz": "configz",
    "flagz": "configz",
    "statusz": "statusz",
}


def subresources_for_path(path: str) -> list[str]:
    """Return the Node subresources for a URL path. Permission on any one of them grants access."""
    first = _first_segment(path)
    if first in _SUBRESOURCE_BY_PATH:
        return [_SUBRESOURCE_BY_PATH[first]]
    return (
        [_FINE_GRAINED_SUBRESOURCE_BY_PATH[first], "proxy"] if first in _FINE_GRAINED_SUBRESOURCE_BY_PATH else ["proxy"]
    )


def _first_segment(path: str) -> str:
    return path.strip("/").partition("/")[0]


def authorization_verb(method: str, path: str) -> str:
    """Return the authorization verb. Exec, attach and similar paths need `create`, even with a WebSocket GET."""
    return "create" if _first_segment(path) in _PATHS_REQUIRING_CREATE else VERB_BY_HTTP_METHOD.get(method, "")


class AccessControl(DelegatedAuth):
    def __init__(self, node: str, api: ApiClient, clock: Clock):
        super().__init__(api, clock)
        self._node = node

    async def is_authorized(self, user: User, method: str, path: str) -> bool:
        """Return whether the user is authorized for a request. Raises `ReviewFailedError` if the review fails."""
        node = {"verb": authorization_verb(method, path), "version": "v1", "resource": "nodes", "name": self._node}
        for subresource in subresources_for_path(path):
            if await self.authorize(user, "resourceAttributes", **node, subresource=subresource):
                return True
        return False
