"""Bugs that are planted in the real components, to measure what the simulation finds.

Each is an edit of one function's source, which takes effect only in memory. A commit in a name is the one that fixed
the same bug in Kubus.
"""

import ast
import contextlib
import importlib
import inspect
from types import CodeType
from typing import NamedTuple


class Edit(NamedTuple):
    module: str
    correct: str
    wrong: str
    fault_kind: str = ""  # the permanent fault or the disaster that exposes a bug of liveness or recovery
    invariant: str = "liveness"  # that such a bug breaks


CONTROLLERS = "actors.controller_manager"
BUGS = {
    "Raft commits without a quorum": Edit(
        "actors.state.raft.leader", "index = node.members.quorum_match_index(match)", "index = node.log.stable"
    ),
    "the log is not synced": Edit(
        "actors.state.wal.log", "(segment.end, frame)\n        self._file.sync()", "(segment.end, frame)"
    ),
    "a watch reports progress past an event (f551591c)": Edit(
        "actors.state.service", "return event.is_set()", "return False"
    ),
    "two equal updates both succeed (cbed8b35)": Edit(
        "actors.apiserver.storage.store",
        "return entry, None\n        existing = _current_value_from_failed_txn(reply.result)",
        "return entry, None\n        existing = _current_value_from_failed_txn(reply.result)\n"
        "        if existing and existing.value == value:\n"
        "            return Entry.from_stored(key, value, existing.mod_revision), None",
    ),
    "a consistent read uses a stale cache": Edit(
        "actors.apiserver.storage.consistent_read", "(await self._state.revision()).revision", "self._cache.revision"
    ),
    "an eviction does not consume the budget": Edit(
        "actors.apiserver.verbs.subresources.evict", 'status["disruptionsAllowed"] -= 1', "pass"
    ),
    "a leader outlasts its Lease": Edit(
        "api.client.election", " and self._clock.monotonic() - renewed_at < self._deadline_s", ""
    ),
    "a relist keeps deleted objects": Edit(
        "runtime.informer", "{key: None for key in self._objects if key not in first.objects}", "{}"
    ),
    "a rollout counts Pods that it has scaled away": Edit(
        f"{CONTROLLERS}.workloads.deployment.rollout",
        'min(self.size(replica_set), status_count(replica_set, "availableReplicas"))',
        'status_count(replica_set, "availableReplicas")',
    ),
    "a controller does not wait to see its own Pods": Edit(
        f"{CONTROLLERS}.control_loop.expectations",
        "self._add_expectation(key, (resource, name), _Expectation(_ExpectationKind.CREATION, expires))",
        "pass",
    ),
    "a Job counts a Pod again": Edit(
        f"{CONTROLLERS}.workloads.job.pod_counts",
        'before.get("succeeded") or () if uid in tracked],\n        "failed": [uid for uid in before.get("failed") or',
        '()],\n        "failed": [uid for uid in',
    ),
    "a StatefulSet replaces all Pods at once": Edit(
        f"{CONTROLLERS}.workloads.statefulset.reconcile",
        'rolling = strategy.get("rollingUpdate") or {}',
        'rolling = (strategy.get("rollingUpdate") or {}) | {"maxUnavailable": "100%"}',
    ),
    "the garbage collector trusts its cache": Edit(
        f"{CONTROLLERS}.garbage_collector.controller",
        "if await self._is_owner_absent(type_, item, reference):",
        "if True:",
    ),
    "the scheduler forgets Pods that it is binding": Edit("actors.scheduler.core", "self.cache.assume(key, ", "(key, "),
    "a restarted kubelet forgets used addresses": Edit(
        "actors.kubelet.runtime.simulated.driver", "self._used.update(ips)", "pass"
    ),
}
# The cluster recovers from each of these when the fault ends, so ordinary seeds pass.
LIVENESS_BUGS = {
    "clients stay with an API server that has lost the datastore": Edit(
        "api.client.client_servers", "float(reply.datastore_silence_s)", "0.0", "partition"
    ),
    "an API server looks for no other route to the leader": Edit(
        "actors.apiserver.storage.client", "self._routes.check(target)", "pass", "partition"
    ),
    "a leader with a full disk keeps leading": Edit(
        "actors.state.committer",
        "self.core.node.transfer_leadership(successors[0])",
        "self._handover.advance = lambda ticks: None",  # which would take the full disk for a hung one
        "disk-full",
    ),
    "a leader with a hung disk keeps leading": Edit(
        "actors.state.committer", "self._handover.advance(ticks)", "pass", "slow-disk"
    ),
    "a leader with a slow disk keeps leading": Edit(
        "actors.state.group.handover", "elif is_slow:", "elif False:", "slow-disk", "latency"
    ),
}
RECOVERY_BUGS = {
    "a restore keeps the snapshot's revision": Edit(
        "actors.state.snapshots.restoration",
        "store.skip_to_revision(revisions.first_unused_revision(store.revision, now_s))\n    archive",
        "archive",
        "restore",
        "revision-is-new",
    ),
    "members that are restored separately keep it": Edit(
        "actors.state.snapshots.revisions",
        "if group.restored_revision is None:",
        "if True:",
        "restore",
        "revision-is-new",
    ),
    "two resets from the same data use the same revisions": Edit(
        "actors.state.snapshots.restoration",
        "revisions.first_unused_revision(store.revision, now_s))\n    write_member",
        "store.revision + revisions.REVISION_BUMP)\n    write_member",
        "reset",
        "revision-is-new",
    ),
    "an older copy of a member helps to elect a leader": Edit(
        "actors.state.wal.high_water_mark", "int(marked) > frames", "False", "older-copy", "commit-is-final"
    ),
    "a watch cache resumes in another history": Edit(
        "actors.apiserver.storage.cache.reflector", "await self._check_history()", "pass", "rollback"
    ),
    "an informer resumes after a rollback has overtaken it": Edit(
        "actors.apiserver.request.resource_version",
        "revision > load.last_valid_revision",
        "False",
        "rollback",
        "informer-agrees",
    ),
    "an informer resumes in a new cluster": Edit(
        "actors.apiserver.request.resource_version", "bool(system) and", "False and", "new-cluster", "informer-agrees"
    ),
    "a kubelet prefers its own copy of a Pod": Edit(
        "actors.kubelet.pods.pod_workers.pod_worker",
        "self._deps.writer.reset(self.pod)",
        "pass",
        "restore",
        "status-agrees",
    ),
    "a kubelet keeps removing a restored Pod": Edit(
        "actors.kubelet.pods.node_pods",
        "return worker is not None and (",
        "return False and (",
        "restore",
        "convergence",
    ),
    "the scheduler keeps a binding that was undone": Edit(
        "actors.scheduler.core", "return is_unbound or", "return False or", "restore", "no-crash"
    ),
}


def inner_code(code, name):
    (found,) = (inner for inner in code.co_consts if isinstance(inner, CodeType) and inner.co_name == name)
    return found


@contextlib.contextmanager
def planted(bug):
    """Replace the code of the edited function, which also reaches the modules that have imported it by name."""
    edit = (BUGS | LIVENESS_BUGS | RECOVERY_BUGS)[bug]
    target = importlib.import_module(f"kubus.{edit.module}")
    source = inspect.getsource(target)
    assert source.count(edit.correct) == 1, f"adapt {bug!r} to the current source of {edit.module}"
    line = source[: source.index(edit.correct)].count("\n") + 1
    node, code = ast.parse(source), compile(source.replace(edit.correct, edit.wrong), target.__file__, "exec")
    while isinstance(node, ast.Module | ast.ClassDef):
        (node,) = (child for child in node.body if child.lineno <= line <= child.end_lineno)
        if node.type_params:
            code = inner_code(code, f"<generic parameters of {node.name}>")
        code = inner_code(code, node.name)
        target = getattr(target, node.name)
    function = getattr(target, "fget", target)
    original, function.__code__ = function.__code__, code
    try:
        yield function
    finally:
        function.__code__ = original
