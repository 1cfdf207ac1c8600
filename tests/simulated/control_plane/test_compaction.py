"""The compaction of the datastore's history while its members restart."""

from tests.support.in_process import StartCluster

CONFIG = """
state: {compact_every_s: 60}
nodes:
  m1: {roles: [state, apiserver]}
  m2: {roles: [state]}
  m3: {roles: [state]}
"""


def test_history_is_compacted_on_time_although_no_member_runs_for_a_whole_interval(start_cluster: StartCluster):
    cluster = start_cluster(CONFIG)
    revisions, compacted = [], []
    for turn in range(13):
        name = {"metadata": {"name": f"turn-{turn}"}}
        cluster.request("POST", "/api/v1/namespaces/default/configmaps", name)
        members = [actor.inspect() for actor_name, actor in cluster.actors.items() if actor_name.startswith("state@")]
        revisions.append(max(member["revision"] for member in members))
        compacted.append(max(member["compact_revision"] for member in members))
        cluster.kill(f"state@m{turn % 3 + 1}")
        cluster.advance(15)
    for turn in range(9, 13):
        assert revisions[turn - 9] <= compacted[turn] <= revisions[turn - 3], "between two intervals ago and one"
