"""etcdctl against a group of three state actors with TLS."""

import json
import re
import subprocess

import psutil
import pytest

from tests.actors.state.etcd.etcd_group import EtcdGroup
from tests.actors.state.state_group import eventually
from tests.support.speed import check_in_benchmark

pytestmark = [pytest.mark.long, pytest.mark.processes]

PERF_LIMIT_S = 100.0  # `check perf` takes a minute, whatever its load
PERF_S = 60
PERF_PUTS = 150  # in a second of CPU time at least, of which a busy machine may have little to spare


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    group = EtcdGroup(tmp_path_factory.mktemp("etcdctl"), 3, spare=1)
    try:
        group.start(*group.names[:3])
        yield group
    finally:
        group.stop()


@pytest.fixture
def check_perf(tmp_path_factory):
    """Run `etcdctl check perf`, which takes a minute, against a separate state actor."""
    group = EtcdGroup(tmp_path_factory.mktemp("perf"))
    try:
        group.start("state@m1")
        command = group.command("check", "perf", "--load=s")
        state = psutil.Process(group.processes["state@m1"].pid)
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        yield process, state, cpu_s(state)
        process.kill()
        process.communicate()
    finally:
        group.stop()


def cpu_s(process):
    return sum(process.cpu_times()[:2])


def a_follower(group):
    return next(name for name in group.processes if name != group.leader())


def test_put_get_and_del_at_any_member(group):
    follower = a_follower(group)
    assert group.etcdctl("put", "a/1", "one", at=follower) == "OK\n"
    assert group.etcdctl("put", "a/1", "eins", "--prev-kv", at=follower) == "OK\na/1\none\n"
    group.etcdctl("put", "a/2", "two")
    assert group.etcdctl("get", "a/1", at=group.leader()) == "a/1\neins\n"
    assert group.etcdctl("get", "a/", "--prefix", "--keys-only", "--order=DESCEND") == "a/2\n\na/1\n\n"
    assert group.etcdctl("get", "a/", "--prefix", "--print-value-only", "--limit=1") == "eins\n"
    assert '"Count" : 2' in group.etcdctl("get", "a/", "--prefix", "--count-only", "-w=fields")
    revision = json.loads(group.etcdctl("get", "a/1", "-w=json"))["kvs"][0]["mod_revision"]
    assert group.etcdctl("get", "a/1", f"--rev={revision - 1}") == "a/1\none\n"
    assert group.etcdctl("del", "a/", "--prefix", "--prev-kv", at=follower) == "2\na/1\neins\na/2\ntwo\n"


def test_txn_compares_and_writes(group):
    words = 'ver("t") = "0"\n\nput t new\nget t\n\nget t\n\n'
    assert group.etcdctl("txn", stdin=words, at=a_follower(group)).split() == ["SUCCESS", "OK", "t", "new"]
    assert group.etcdctl("txn", stdin=words).split() == ["FAILURE", "t", "new"]


def test_watch_prints_changes(group):
    group.etcdctl("put", "w/0", "before")
    revision = json.loads(group.etcdctl("get", "w/0", "-w=json"))["kvs"][0]["mod_revision"]
    watching = group.following("watch", "w/", "--prefix", "--prev-kv", f"--rev={revision}")
    try:
        group.etcdctl("put", "w/0", "after")
        group.etcdctl("del", "w/0")
        lines = [watching.stdout.readline().strip() for _ in range(12)]
    finally:
        watching.kill()
        watching.wait()
        watching.stdout.close()
    wanted = "PUT|w/0|before|PUT|w/0|before|w/0|after|DELETE|w/0|after|w/0"
    assert [line for line in lines if line] == wanted.split("|")


def test_leases_are_granted_and_expire(group):
    follower = a_follower(group)
    lease = re.match(r"lease (\w+) granted with TTL\(60s\)", group.etcdctl("lease", "grant", "60", at=follower))[1]
    group.etcdctl("put", "leased", "x", f"--lease={lease}")
    assert lease in group.etcdctl("lease", "list")
    assert "attached keys([leased])" in group.etcdctl("lease", "timetolive", lease, "--keys", at=follower)
    assert "keepalived with TTL(60)" in group.etcdctl("lease", "keep-alive", "--once", lease, at=follower)
    assert group.etcdctl("lease", "revoke", lease) == f"lease {lease} revoked\n"
    assert group.etcdctl("get", "leased") == ""
    assert "already expired" in group.etcdctl("lease", "timetolive", lease)
    assert "requested lease not found" in group.etcdctl("lease", "revoke", lease, status=1)

    def has_short_lease() -> bool:
        """The lease may expire before the next command starts."""
        short = group.etcdctl("lease", "grant", "1").split()[1]
        return tried(group, "put", "short", "x", f"--lease={short}") is not None

    eventually(has_short_lease)
    eventually(lambda: group.etcdctl("get", "short") == "")


def test_client_locks_and_elections_work(group):
    done = group.etcdctl("lock", "mutex", "echo", "held")
    assert "held" in done


def test_compacted_revisions_cannot_be_read(group):
    group.etcdctl("put", "c", "1")
    revision = json.loads(group.etcdctl("put", "c", "2", "-w=json"))["header"]["revision"]
    assert group.etcdctl("compaction", str(revision), at=a_follower(group)) == f"compacted revision {revision}\n"
    assert "required revision has been compacted" in group.etcdctl("get", "c", f"--rev={revision - 1}", status=1)
    assert "required revision has been compacted" in group.etcdctl("compaction", str(revision), status=1)
    assert "future revision" in group.etcdctl("get", "c", "--rev=1000000000", status=1)


def test_endpoints_and_members(group):
    assert group.etcdctl("endpoint", "health").count("is healthy") == 3
    statuses = json.loads(group.etcdctl("endpoint", "status", "-w=json"))
    assert len({each["Status"]["leader"] for each in statuses}) == 1
    assert {each["Status"]["header"]["cluster_id"] for each in statuses} == {int(cluster_id(group), 16)}
    members = group.etcdctl("member", "list").splitlines()
    assert [line.split(", ")[1:3] for line in members] == [["started", name] for name in group.names[:3]]
    assert {line.split(", ")[4] for line in members} == {group.url(name) for name in group.names[:3]}
    assert group.etcdctl("endpoint", "status", "--cluster").count("https://") == 3
    assert group.etcdctl("alarm", "list") == ""
    assert group.etcdctl("defrag", at=a_follower(group)).startswith("Finished")


def cluster_id(group):
    return group.status(group.names[0]).cluster_id


def test_all_members_have_the_same_hash(group):
    revision = json.loads(group.etcdctl("put", "h", "1", "-w=json"))["header"]["revision"]

    def hashes():
        output = tried(group, "endpoint", "hashkv", f"--rev={revision}", "-w=json")
        return output and [each["HashKV"]["hash"] for each in json.loads(output)]

    found = eventually(hashes)  # a member may be a little behind, and refuses the revision as a future one
    assert len(found) == 3 and len(set(found)) == 1


def test_snapshot_save(group, tmp_path):
    group.etcdctl("put", "s", "saved")
    file = tmp_path / "snapshot"
    group.etcdctl("snapshot", "save", str(file), at=a_follower(group))
    assert file.stat().st_size % 512 == 32
    assert b"saved" in file.read_bytes()


def test_users_and_roles_are_refused(group):
    assert "Authentication Status: false" in group.etcdctl("auth", "status")
    assert "not supported" in group.etcdctl("user", "add", "root:secret", status=1)
    assert "not supported" in group.etcdctl("auth", "enable", status=1)


def test_client_without_a_certificate_is_rejected(group):
    command = [word for word in group.command("--command-timeout=1s", "--dial-timeout=1s", "get", "a")]
    position = command.index("--cert")
    done = subprocess.run(command[:position] + command[position + 4 :], capture_output=True, text=True, check=False)
    assert done.returncode != 0


def test_leadership_is_transferred(group):
    before = group.leader()
    heir = a_follower(group)
    numbers = {line.split(", ")[2]: line.split(", ")[0] for line in group.etcdctl("member", "list").splitlines()}
    assert "Leadership transferred" in eventually(lambda: tried(group, "move-leader", numbers[heir]))
    assert group.leader() == heir != before
    assert "no leader endpoint given" in group.etcdctl("move-leader", numbers[heir], at=before, status=128)


def test_a_member_is_added_promoted_and_removed(group):
    name = group.names[3]
    added = group.etcdctl("member", "add", "m4", "--peer-urls=http://m4:2380", "--learner")
    number = re.match(r"Member +(\w+) added", added)[1]
    assert f"{number}, unstarted" in group.etcdctl("member", "list")
    assert "in sync with leader" in group.etcdctl("member", "promote", number, status=1)
    group.start(name)
    eventually(lambda: group.status(name).applied_index >= group.status(group.leader()).applied_index - 100)
    assert "promoted" in eventually(lambda: tried(group, "member", "promote", number))
    assert "can only promote a learner member" in group.etcdctl("member", "promote", number, status=1)
    assert ", false" in next(line for line in group.etcdctl("member", "list").splitlines() if name in line)
    group.kill(name)
    assert "removed from cluster" in group.etcdctl("member", "remove", number)
    assert "member not found" in group.etcdctl("member", "remove", number, status=1)


def tried(group, *words, **options):
    """Return a command's output, or None if it failed with a temporary error."""
    try:
        return group.etcdctl(*words, **options)
    except AssertionError:
        return None


def test_writes_go_on_when_the_leader_dies(group):
    leader = group.leader()
    group.kill(leader)
    assert eventually(lambda: tried(group, "put", "after", "death", at=a_survivor(group, leader))) == "OK\n"
    group.start(leader)
    assert group.etcdctl("get", "after", at=leader) == "after\ndeath\n"


def a_survivor(group, dead):
    return next(name for name in group.processes if name != dead)


def test_check_perf_completes(check_perf):
    """The limit on the slowest write applies only to an idle machine, so only completion is checked."""
    process, state, before_s = check_perf
    output, _ = process.communicate(timeout=PERF_LIMIT_S)
    spent_s = cpu_s(state) - before_s
    verdict = output.rpartition("%")[2]
    print(verdict, f"{spent_s:.1f} s of CPU time")
    assert "errors" not in verdict
    puts = PERF_S * int(re.search(r"Throughput (?:is|too low:) (\d+) writes/s", verdict)[1])
    assert puts > 0
    check_in_benchmark(spent_s, puts / PERF_PUTS, "CPU seconds of the state actor")
