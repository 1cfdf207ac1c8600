"""Stores the roster of the control-plane nodes as an ordinary key, which the log and the snapshots therefore carry.

The key is outside `/registry/`, because whoever can write it can admit a machine to the control plane. It ends with
the cluster ID. After a reset or a restore, the addresses and keys of the former group thus count for nothing.
"""

from kubus.actors.state import messages as m
from kubus.actors.state.messages.roster import ROSTER_PREFIX, RosterRequest, SetRosterRequest, StoredRoster
from kubus.actors.state.service import DatastoreService
from kubus.bus.record import Record
from kubus.bus.server import Context, Server

PREFIX, PREFIX_END = ROSTER_PREFIX, b"/kubus/roster0"


class RosterService:
    def __init__(self, service: DatastoreService) -> None:
        self._service = service

    def register(self, server: Server) -> None:
        server.register(RosterRequest, self.read)
        server.register(SetRosterRequest, self.write)

    async def read(self, request: RosterRequest, context: Context) -> StoredRoster:
        if request.from_leader:
            self._service.committer.core.require_leader()
            if (current := self._service.committer.read_barrier()) is not None:
                await current
        return self._stored()

    async def write(self, request: SetRosterRequest, context: Context) -> StoredRoster:
        key = PREFIX + self._cluster_id.encode()
        others = m.DeleteRange(PREFIX, key), m.DeleteRange(key + b"\0", PREFIX_END)
        change = m.Txn([m.Compare(key, "mod", "=", request.revision)], [m.Put(key, request.data), *others])
        if not isinstance(reply := self._service.txn(m.TxnRequest(change), context), Record):
            await reply
        return self._stored()

    @property
    def _cluster_id(self) -> str:
        return self._service.committer.storage.group.cluster_id

    def _stored(self) -> StoredRoster:
        found = self._service.store.range(m.Range(PREFIX + self._cluster_id.encode())).kvs
        return StoredRoster(self._cluster_id, *((found[0].mod_revision, found[0].value) if found else (0, b"")))
