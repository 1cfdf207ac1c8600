"""Minimal fake actors. The fake API server responds to the readiness checks of `kubus up`."""

import asyncio

import orjson

from kubus.actors.state.messages import (
    Member,
    MemberListRequest,
    MembersReply,
    Range,
    RangeReply,
    RangeRequest,
    RangeResult,
    StatusReply,
    StatusRequest,
)
from kubus.api.config import cluster_config_from_settings
from kubus.api.messages import ApiReply, ApiRequest
from kubus.cluster.up.pool_nodes import node_names
from kubus.runtime.actor import Actor


class TinyState(Actor):
    async def start(self):
        self.server.register(RangeRequest, self.range)
        self.server.register(StatusRequest, self.status)
        self.server.register(MemberListRequest, self.members)
        self.spawn(self.chatter(), "chatter")

    def range(self, request, context):
        assert isinstance(request.range, Range)
        return RangeReply(7, RangeResult([], 0))

    def status(self, request, context):
        return StatusReply(self.name, self.name, revision=7, compact_revision=0, keys=0, log_bytes=0, format_version=2)

    def members(self, request, context):
        return MembersReply(self.name, [Member(self.name, votes=True)])

    async def chatter(self):
        while True:
            self.publisher.publish("state.tick", {"at": self.clock.wall()})
            await asyncio.sleep(0.05)


class TinyApi(Actor):
    async def start(self):
        (self.dir / "endpoint").write_text("127.0.0.1:12345\n")
        self.server.register(ApiRequest, self.request)

    def request(self, request, context):
        if request.path == "/readyz":
            return ApiReply(200, "text/plain", b"ok")
        ready = {"conditions": [{"type": "Ready", "status": "True"}]}
        names = node_names(cluster_config_from_settings(self.setup.settings))
        nodes = {f"/api/v1/nodes/{name}": {"metadata": {"name": name}, "status": ready} for name in names}
        return ApiReply(200, "application/json", orjson.dumps(nodes.get(request.path, {"items": [*nodes.values()]})))


class TinyLeader(Actor):
    def inspect(self):
        return {"leader": True}


class TinyBroken(Actor):
    async def start(self):
        raise RuntimeError("broken on purpose")
