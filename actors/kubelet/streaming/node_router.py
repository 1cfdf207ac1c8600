"""The router for the kubelet's node-level HTTP paths, such as /healthz and /pods, on the bus and over HTTPS.

It serves `kubectl get --raw /api/v1/nodes/NAME/proxy/PATH`.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING

import orjson

from kubus.actors.kubelet.logs.node_log_query import serve_log_query
from kubus.actors.kubelet.logs.node_logs import is_logs_path, serve_node_logs
from kubus.actors.kubelet.messages import NOT_FOUND, NodeReply, NodeRequest
from kubus.api.monitoring.zpages import ZPages
from kubus.bus import Context, RemoteError, Server

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

JSON, TEXT = "application/json", "text/plain; charset=utf-8"

Response = NodeReply | Awaitable[NodeReply]
PathHandler = Callable[[str, str], Response]  # (node name, query string) -> response


class NodeRouter:
    """A router from URL paths to handlers. `pods` returns the Pod objects of a node."""

    def __init__(self, nodes: Iterable[str], pods: Callable[[str], Iterable[Pod]]) -> None:
        self._nodes = frozenset(nodes)
        self._pods = pods
        self.zpages: ZPages | None = None
        self.serves_log_queries = False
        self._paths: dict[str, PathHandler] = {
            "/healthz": lambda node, query: NodeReply(200, TEXT, b"ok"),
            "/pods": self._serve_pod_list,
        }

    def register(self, server: Server) -> None:
        server.register(NodeRequest, self.handle_request)

    def add_handler(self, path: str, handler: PathHandler) -> None:
        self._paths[path] = handler

    def handle_request(self, request: NodeRequest, context: Context) -> Response:
        if request.node not in self._nodes:
            raise RemoteError(f'node "{request.node}" is not run by this kubelet', kind=NOT_FOUND)
        found = self._paths.get(request.path.rstrip("/") or "/")
        if request.path.startswith("/checkpoint/"):
            where = request.path.removeprefix("/checkpoint/")
            fault = f"checkpointing of {where} failed (this node's container runtime does not support checkpoints)"
            return NodeReply(501, TEXT, fault.encode())
        if is_logs_path(request.path):
            return (
                serve_log_query(request.path, request.query)
                if self.serves_log_queries
                else serve_node_logs(request.path)
            )
        if self.zpages and (page := self.zpages.respond(request.path, request.accept)):
            return NodeReply(page.status, page.content_type, page.body)
        if found is None:
            return NodeReply(404, TEXT, b"404 page not found\n")
        return found(request.node, request.query)

    def _serve_pod_list(self, node: str, query: str) -> NodeReply:
        pods = [{"kind": "Pod", "apiVersion": "v1", **pod} for pod in self._pods(node)]
        return NodeReply(
            200, JSON, orjson.dumps({"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": pods})
        )
