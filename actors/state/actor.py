"""The state actor's process: startup, recovery and shutdown of one datastore member.

The actor serves the `state.*` methods (see `messages`). A write is acknowledged only after a quorum has persisted it.
The actor also publishes the event `state.commits`, which carries the revision and the key count but no data.

The process may crash at any point, including the failpoints `state.before_persist` and `state.persisted`. An
unacknowledged write is then either stored completely or not at all. The actor does not start if its data directory is
damaged, in use or of a newer format. A full disk raises an alarm and makes the member read-only.
"""

import asyncio
from collections.abc import Collection
from typing import Any

from prometheus_client import CollectorRegistry, Gauge

from kubus.actors.state.committer import Committer
from kubus.actors.state.core import AppliedCommand, MemberCore
from kubus.actors.state.group import incarnations
from kubus.actors.state.group.admission import PeerAdmission
from kubus.actors.state.group.bootstrap import BootstrapHandshake
from kubus.actors.state.group.group import Group, cluster_reset_message
from kubus.actors.state.group.membership import MembershipService
from kubus.actors.state.group.peers import PeerTransport
from kubus.actors.state.group.relay import LeaderRelay
from kubus.actors.state.group.roster import RosterService
from kubus.actors.state.housekeeping import Housekeeping
from kubus.actors.state.messages import HistoryAgesRequest, RelayRequest
from kubus.actors.state.raft.members import Members, MembershipHistory
from kubus.actors.state.raft.node import Node, RaftTiming
from kubus.actors.state.raft.recovery import LogLossRecovery
from kubus.actors.state.service import DatastoreService
from kubus.actors.state.snapshots.revisions import skip_after_restore
from kubus.actors.state.state_machine.commands import TxnCommand
from kubus.actors.state.traced_commits import record_commit
from kubus.actors.state.wal import damage_marker
from kubus.actors.state.wal.damage import NoSpaceError, RepairableError, UnusableDataError, member_repair_message
from kubus.actors.state.wal.data_dir import RecoveredState, Storage
from kubus.actors.state.wal.disk_full_fault import DiskFullFault
from kubus.actors.state.wal.high_water_mark import mark_path
from kubus.actors.state.wal.slow_disk_fault import serve_slow_disk
from kubus.api.config import ClusterConfig, cluster_config_from_settings
from kubus.runtime import environment
from kubus.runtime.actor import Actor, CannotServe, Setup
from kubus.runtime.clock import ClusterClock
from kubus.runtime.system.disk import DataDirInUseError, Disk

# In ticks of 20 ms. A hung or partitioned leader is detected after 320 to 640 ms, a killed one as soon as its
# connections close. A shorter timeout would trigger elections on a machine that is only busy.
RAFT_TIMING = RaftTiming(election=16, heartbeat=5)
RECOVERY_LOG_INTERVAL_S = 30.0  # between warnings while a member with a repaired log has not caught up
COMMIT_EVENT_INTERVAL_S = 0.05  # minimum interval between `state.commits` events


class StateActor(Actor):
    """The actor for the `state` role: one member of the datastore."""

    def __init__(self, setup: Setup):
        super().__init__(setup)
        self._committed = asyncio.Event()
        self.service: DatastoreService | None = None  # once the data directory has been read
        self._etcd: Any = None  # the gRPC server, if configured

    async def start(self) -> None:
        cluster = cluster_config_from_settings(self.setup.settings)
        config = cluster.state
        storage, recovered = await asyncio.to_thread(self._open_data_dir)
        if storage.group.superseded_by:
            raise CannotServe(cluster_reset_message(self.name, storage.group.superseded_by))
        node = self._create_raft_node(recovered)
        if damage_marker.has_log_damage_marker(storage.disk):
            node.recovery = LogLossRecovery(storage.incarnations.names)
        else:
            self._check_configured_members(node.members)
        peers = PeerTransport(
            self.name,
            storage.group.cluster_id,
            client=self.client,
            replaced_ids=storage.group.replaced_ids,
            admission=PeerAdmission(node, storage.group.birth, storage.incarnations, storage.space_waiter),
            space_waiter=storage.space_waiter,
            endpoint_of=self.setup.directory.work,
            spawn=self.spawn,
            join=storage.record_cluster_id,
            log=self.log,
        )
        committer = Committer(
            MemberCore(recovered.machine, node, skip_after_restore(storage.group, environment.wall())),
            storage,
            peers,
            known=self.setup.directory.of_role("state"),
            snapshot_every_bytes=config.snapshot_every_bytes,
            spawn=self.spawn,
            fail=self.fail,
            log=self.log,
            clock=self.clock,
            metrics=self.metrics,
        )
        service = DatastoreService(self.name, committer, ClusterClock())
        service.register(self.server)
        RosterService(service).register(self.server)
        membership = MembershipService(committer)
        membership.register(self.server)
        committer.snapshots.serve(self.server)
        DiskFullFault(self.log).register(self.server)
        serve_slow_disk(self.server)
        peers.serve(self.server, committer)
        self.server.register(RelayRequest, LeaderRelay(committer.core, self.client, peers.endpoint_of).handle_request)
        housekeeping = Housekeeping(service, config.compact_every_s, self.clock, self.log)
        self.server.register(HistoryAgesRequest, housekeeping.report_history_ages)
        committer.listeners += (service.on_applied, housekeeping.on_applied, self._on_applied)
        committer.leadership_listeners.append(service.on_leadership_changed)
        committer.snapshot_listeners.append(service.on_snapshot_installed)
        self.service = service
        _register_metrics(service, self.metrics)
        term = recovered.hard.term
        bootstrap = BootstrapHandshake(
            self.name, storage, peers, committer.on_data_loss_reported, term=term, log=self.log
        )
        bootstrap.register(self.server)
        if bootstrap.is_pending:
            self.spawn(self._bootstrap(bootstrap, committer), "bootstrap")
        else:
            committer.campaign_if_single_member()
            self.spawn(committer.run(), "raft")
        if node.recovery is not None:
            self.spawn(self._finish_recovery(committer), "recovery")
        self.spawn(committer.poll_disk_space(), "room")
        self.spawn(housekeeping.revoke_expired_leases(), "leases")
        self.spawn(housekeeping.compact_periodically(peers), "compaction")
        self.spawn(housekeeping.free_compacted_history(), "pruning")
        self.spawn(self._publish_commit_events(service), "hints")
        await self._start_etcd_api(service, membership, cluster)

    async def _start_etcd_api(
        self, service: DatastoreService, membership: MembershipService, cluster: ClusterConfig
    ) -> None:
        if cluster.state.etcd is not None:
            # Imported late: gRPC must not be loaded before the fork, and most clusters do not use it.
            from kubus.actors.state.etcd.services import serve_etcd

            self._etcd = await serve_etcd(self, service, membership, cluster, cluster.state.etcd)

    async def stop(self) -> None:
        if self._etcd is not None:
            await self._etcd.stop()
        if self.service is not None:
            await self.service.committer.close()

    def failpoints(self) -> Collection[str]:
        return ("state.before_persist", "state.persisted")

    def inspect(self) -> dict[str, Any]:
        if self.service is None:
            return {}
        store, committer = self.service.store, self.service.committer
        node = committer.core.node
        return {
            "leader": committer.core.is_leader,
            "leader_name": node.leader,
            "term": node.term,
            "members": node.members.votes,
            "commit_index": node.log.commit,
            "applied_index": committer.core.machine.applied,
            "revision": store.revision,
            "compact_revision": store.compact_revision,
            "keys": len(store),
            "live_bytes": store.live_bytes,
            "history_bytes": store.history.superseded_bytes,
            "leases": len(store.leases),
            "watchers": len(self.service.hub),
            "pending": committer.core.pending_command_count,
            "log_bytes": committer.storage.log.size_bytes,
            "log_segments": committer.storage.log.segment_count,
            "snapshot_index": committer.storage.snapshot_index,
            "alarms": self.service.alarms,
        }

    def datastore_revision(self) -> int | None:
        return None if self.service is None else self.service.store.revision

    def pending_work(self) -> list[str]:
        is_writing = self.service is not None and self.service.committer.core.pending_command_count
        return ["a write is not committed yet"] if is_writing else []

    def _open_data_dir(self) -> tuple[Storage, RecoveredState]:
        """Open and read the data directory. Runs in a thread, so that the control socket stays responsive."""
        begin_s = self.clock.monotonic()
        config = cluster_config_from_settings(self.setup.settings)
        try:
            storage, recovered = self._recover_from_disk(self._open_disk(), config)
        except (UnusableDataError, DataDirInUseError, NoSpaceError) as error:
            restart = f", then run `kubus restart {self.name}`" if isinstance(error, RepairableError) else ""
            raise CannotServe(f"the data directory cannot be used: {error}{restart}") from error
        if (cut := recovered.cut) is not None:
            self.log.warning(
                "truncated an interrupted write at the end of the log; no acknowledged write was lost",
                file=cut.file,
                offset=cut.offset,
                damaged_bytes=cut.damaged_bytes,
            )
        store = recovered.machine.store
        self.log.info(
            "recovered",
            revision=store.revision,
            keys=len(store),
            snapshot_index=recovered.snapshot_index,
            replayed=recovered.replayed,
            cluster_id=storage.group.cluster_id,
            term=recovered.hard.term,
            took_s=round(self.clock.monotonic() - begin_s, 3),
        )
        return storage, recovered

    def _open_disk(self) -> Disk:
        return environment.current().open_disk(self.dir)

    def _recover_from_disk(self, disk: Disk, config: ClusterConfig) -> tuple[Storage, RecoveredState]:
        """Load the datastore from its data directory, and create or delete the file that marks the log as damaged."""
        if damage_marker.was_log_truncated(disk, config.state.segment_bytes):
            damage_marker.write_damage_marker(disk)
        try:
            storage = Storage(disk, config.state.segment_bytes, self.name, self._initial_group(config))
            storage.keep_high_water_mark(mark_path(self.setup.data_dir, self.name))
            recovered = storage.recover()
        except UnusableDataError as error:
            if not error.is_damage:
                raise
            damage_marker.write_damage_marker(disk)
            if len(self.setup.directory.of_role("state")) > 1 and incarnations.has_saved_peer_ids(disk):
                raise CannotServe(member_repair_message(error, self.name)) from error
            raise
        if (
            damage_marker.has_log_damage_marker(disk)
            and self._create_raft_node(recovered).is_single_member
            and not storage.incarnations.names
        ):
            self.log.warning("the Raft log was repaired or replaced, so writes may be lost; clients must relist")
            recovered = storage.bump_revision_after_data_loss(recovered, environment.wall())
            damage_marker.remove_damage_marker(disk)
        return storage, recovered

    async def _finish_recovery(self, committer: Committer) -> None:
        self.log.warning("the Raft log was repaired or replaced; this member does not vote until it has caught up")
        node = committer.core.node
        while not await committer.wait_until(lambda: node.recovery is None, RECOVERY_LOG_INTERVAL_S):
            self.log.warning("still recovering", alarm=committer.recovery_alarm)
        await asyncio.to_thread(damage_marker.remove_damage_marker, committer.storage.disk)
        self.log.info("this member has caught up and is voting again")

    async def _bootstrap(self, bootstrap: BootstrapHandshake, committer: Committer) -> None:
        """Start Raft after all initial members of the datastore have confirmed that they have the same cluster ID."""
        await bootstrap.found_or_join(self.setup.directory.of_role("state"))
        committer.core.node.history = MembershipHistory(0, Members(committer.storage.group.founders))
        await committer.run()

    def _initial_group(self, config: ClusterConfig) -> Group:
        """Return the Raft group identity (cluster ID and initial members) to store in a new data directory."""
        members = config.state.initial_members or self.setup.directory.of_role("state")
        if self.name not in members:
            return Group.for_joining_member()
        return Group.with_initial_members(config.name, members)

    def _check_configured_members(self, members: Members) -> None:
        """Raise CannotServe if the cluster config lists too few of the datastore's members to form a quorum."""
        configured = self.setup.directory.of_role("state")
        if members.are_too_few_for_quorum(configured):
            missing = ", ".join(sorted(members.voters.difference(configured)))
            raise CannotServe(
                f"the config lists only {', '.join(configured)}, which cannot form a quorum of this datastore "
                f"without {missing}. Use the config that lists all members, or first remove members with `kubus "
                "member remove` while the datastore has a quorum. If the other members are permanently lost, run "
                "`kubus down`, then `kubus member reset`"
            )

    def _create_raft_node(self, recovered: RecoveredState) -> Node:
        return Node(
            self.name,
            recovered.members,
            recovered.entries,
            recovered.hard,
            randomness=environment.random(),
            timing=RAFT_TIMING,
            disks=recovered.disks,
        )

    def _on_applied(self, applied: AppliedCommand) -> None:
        if applied.outcome.changes:
            if self.publisher.wanted("state.commits"):
                self._committed.set()
            if type(applied.command) is TxnCommand and applied.command.txn.trace and self.service is not None:
                record_commit(applied, applied.command.txn.trace, self.service.committer.core.leader or self.name)

    async def _publish_commit_events(self, service: DatastoreService) -> None:
        while True:
            await self._committed.wait()
            self._committed.clear()
            self.publisher.publish("state.commits", {"revision": service.store.revision, "keys": len(service.store)})
            await asyncio.sleep(COMMIT_EVENT_INTERVAL_S)


def _register_metrics(service: DatastoreService, registry: CollectorRegistry) -> None:
    store, log = service.store, service.committer.storage.log
    for name, text, value in (
        ("state_revision", "Current revision of the datastore", lambda: store.revision),
        ("state_keys", "Keys that exist", lambda: len(store)),
        ("state_live_bytes", "Size in bytes of the current keys and values in the datastore", lambda: store.live_bytes),
        (
            "state_history_bytes",
            "Size of the superseded versions kept as history",
            lambda: store.history.superseded_bytes,
        ),
        ("state_watchers", "Open watches", lambda: len(service.hub)),
        ("state_log_bytes", "Size of the write-ahead log", lambda: log.size_bytes),
    ):
        Gauge(name, text, registry=registry).set_function(value)
