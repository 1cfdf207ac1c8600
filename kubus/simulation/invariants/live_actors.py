"""The invariants that stored objects do not show. They are checked in the actors' memory after each time slice."""

from collections import Counter
from itertools import groupby
from operator import attrgetter

from kubus.actors.kubelet.actor import KubeletActor
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.actors.state.actor import StateActor
from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.node import Node
from kubus.actors.state.service import DatastoreService
from kubus.runtime.actor import Actor
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants.violation import Violation


class LiveInvariants:
    def __init__(self, cluster: InProcessCluster, *, has_data: bool = False) -> None:
        """With `has_data`, the disks hold entries that were committed before the checks began."""
        self._cluster, self._has_data = cluster, has_data
        self._leader_by_term: dict[int, str] = {}
        self._term_by_commit_index: dict[int, int | None] = {}
        # The latest log on each disk of each member. It stands for that disk while the member is down, or has lost it.
        self._logs: dict[tuple[str, object], RaftLog] = {}
        self._durable_index = 0
        self._changes_by_revision: dict[int, object] = {}
        self._checked_revisions: dict[Actor, int] = {}
        self._containers: dict[Actor, list[str]] = {}  # the running ones of each kubelet, as NAMESPACE/POD/CONTAINER

    def check(self, actor: Actor) -> None:
        """Check what an actor may have changed. Raises Violation."""
        role = actor.setup.role
        if isinstance(actor, StateActor) and actor.service is not None:
            self._check_member(actor, actor.service)
        elif isinstance(actor, KubeletActor) and actor.state == "serving":
            self._check_containers(actor)
        elif role in ("scheduler", "controller-manager") and len(leaders := self._cluster.leaders(role)) > 1:
            raise Violation("one-leader", f"{' and '.join(leaders)} act as the leader")

    def _check_member(self, actor: Actor, service: DatastoreService) -> None:
        core, store = service.committer.core, service.store
        if core.is_leader and (first := self._leader_by_term.setdefault(core.node.term, actor.name)) != actor.name:
            raise Violation("one-raft-leader", f"{first} and {actor.name} both lead in term {core.node.term}")
        log = core.node.log
        if self._term_by_commit_index.setdefault(log.commit, term := log.term(log.commit)) != term:
            raise Violation("commit-is-final", f"{actor.name} has committed another entry at index {log.commit}")
        self._check_durability(core.node)
        checked = self._checked_revisions.get(actor, 0)
        if store.revision == checked:
            return
        self._checked_revisions[actor] = store.revision
        versions = store.history.changes_since(max(checked, store.compact_revision) + 1)
        for revision, group in groupby(versions, attrgetter("mod_revision")):
            changes = list(group)
            if self._changes_by_revision.setdefault(revision, changes) != changes:
                raise Violation("commit-is-final", f"{actor.name} has applied another write as revision {revision}")

    def _check_durability(self, node: Node) -> None:
        """Check that a majority has synced an entry when the first member commits it."""
        self._logs[node.name, self._cluster.disk(node.name)] = node.log
        index, term = node.log.commit, node.log.term(node.log.commit)
        if index <= self._durable_index:
            return
        self._durable_index = index
        if self._has_data and not node.members.voters <= {name for name, _ in self._logs}:
            return
        synced = {name for (name, _), log in self._logs.items() if log.stable >= index and log.term(index) == term}
        # The leader may have begun a membership change since it counted.
        memberships = node.members, node.history.members_at(index)
        if not any(2 * len(synced & members.voters) > len(members.voters) for members in memberships):
            holders = ", ".join(sorted(synced)) or "no member"
            raise Violation("commit-is-durable", f"{node.name} has committed entry {index}, synced only by {holders}")

    def _check_containers(self, actor: KubeletActor) -> None:
        """Identify a Pod by its name, as a StatefulSet does. Simulated containers end with their kubelet."""
        containers = [
            f"{container.pod_namespace}/{container.pod_name}/{container.name}"
            for driver in actor.runtime_drivers().values()
            if isinstance(driver, SimulatedDriver)
            for container in driver.running_containers()
        ]
        if containers != self._containers.get(actor):
            self._containers[actor] = containers
            alive = self._cluster.actors.values()
            for name, count in Counter(name for other in alive for name in self._containers.get(other, ())).items():
                if count > 1:
                    raise Violation("container-runs-once", f"{actor.name} runs {name}, which is already running")
