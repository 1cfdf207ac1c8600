"""etcd response headers, and the numeric cluster and member IDs in them."""

import hashlib

from kubus.actors.state.service import DatastoreService
from kubus.api.etcd.proto import rpc_pb2


def member_id(name: str) -> int:
    """Return the numeric etcd member ID, which is derived from the member's name."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:8]) or 1


class ResponseHeaderFactory:
    """A factory for one member's response headers."""

    def __init__(self, service: DatastoreService):
        self._service = service
        self.member_id = member_id(service.member)

    @property
    def cluster_id(self) -> int:
        return int(self._service.committer.storage.group.cluster_id or "0", 16)

    def create(self, revision: int | None = None) -> rpc_pb2.ResponseHeader:
        """Return a response header for `revision`, which defaults to the member's current revision."""
        return rpc_pb2.ResponseHeader(
            cluster_id=self.cluster_id,
            member_id=self.member_id,
            revision=self._service.store.revision if revision is None else revision,
            raft_term=self._service.committer.core.node.term,
        )
