"""What a client learns when the datastore has no quorum."""

import asyncio
import pickle

import pytest

from kubus import ApiError, DeadlineExceeded, Unavailable
from kubus.api.quorum import describe_lost_quorum, fetch_member_statuses
from kubus.client.api import QueueingApiClient
from kubus.cluster.control_plane.datastore_health import evaluate_health

NODES = ("m1", "m2", "m3")
MEMBERS = [f"state@{node}" for node in NODES]
PATH = "/api/v1/namespaces/default/configmaps"
NO_QUORUM = "the datastore has no quorum: state@m1 gets no response from state@m2, state@m3"
UNKNOWN = "; the outcome of the write is unknown"


@pytest.fixture
def cluster(start_cluster):
    return start_cluster(nodes=1, control_plane_nodes=3)


def call(cluster, verb, timeout_s, node="m1"):
    api = QueueingApiClient(cluster.bus, [cluster.directory.work(f"apiserver@{node}")], lambda e: asyncio.sleep(0, e))
    body = {"metadata": {"generateName": "note-"}} if verb == "POST" else None
    return cluster.run(api.call(verb, PATH, body=body, timeout_s=timeout_s))


def isolate(cluster, node):
    for other in NODES:
        if other != node:
            cluster.network.partition(node, other)


def statuses(cluster):
    return cluster.run(fetch_member_statuses(cluster.bus, {name: cluster.directory.work(name) for name in MEMBERS}, 1))


@pytest.mark.parametrize("fault", ["stop_actor", "pause"])
def test_a_timeout_names_the_missing_members(cluster, fault):
    for member in MEMBERS[1:]:
        getattr(cluster, fault)(member)
    with pytest.raises(Unavailable, match=f"^{NO_QUORUM}{UNKNOWN}$") as caught:
        call(cluster, "POST", 3)
    assert isinstance(caught.value, DeadlineExceeded)


def test_an_isolated_api_server_has_no_quorum_while_the_others_have_one(cluster):
    isolate(cluster, "m1")
    with pytest.raises(Unavailable, match=f"{NO_QUORUM}$") as caught:
        call(cluster, "GET", 60)
    assert caught.value.retry_after_s == 1
    assert call(cluster, "POST", 10, "m2")
    assert describe_lost_quorum(MEMBERS, statuses(cluster)) == ""


def test_clients_are_told_to_retry_only_at_the_beginning_of_each_outage(cluster):
    def retry_after_s():
        with pytest.raises(Unavailable, match=NO_QUORUM) as caught:
            call(cluster, "GET", 60)
        return caught.value.retry_after_s

    for _ in range(2):
        isolate(cluster, "m1")
        assert retry_after_s() == 1
        cluster.advance(20)
        assert retry_after_s() == 0
        cluster.network.heal()
        cluster.advance(10)
        call(cluster, "GET", 60)


def test_a_write_that_a_deposed_leader_accepted_has_an_unknown_outcome(cluster):
    node = cluster.leaders("state")[0].partition("@")[2]
    call(cluster, "POST", 10, node)
    isolate(cluster, node)
    with pytest.raises(ApiError, match=f"no quorum.*{UNKNOWN}") as caught:
        call(cluster, "POST", 60, node)
    error = pickle.loads(pickle.dumps(caught.value))
    assert isinstance(error, Unavailable) and (error.code, error.retry_after_s) == (504, 0)


def test_members_that_all_respond_report_whom_they_miss_until_the_partition_ends(cluster):
    for node in NODES:
        isolate(cluster, node)
    cluster.advance(2)
    assert evaluate_health(MEMBERS, statuses(cluster), None, 0).reason == NO_QUORUM
    cluster.network.heal()
    call(cluster, "POST", 20)
    cluster.advance(5)
    assert [status.missing_voters for status in statuses(cluster).values()] == [[], [], []]


def test_a_silent_api_server_is_not_blamed_on_the_datastore(start_cluster):
    cluster = start_cluster(nodes=1)
    cluster.pause("state@m1")
    with pytest.raises(Unavailable, match="is unreachable or has no quorum: no response from state@m1"):
        call(cluster, "POST", 1)
    cluster.resume("state@m1")
    cluster.pause("apiserver@m1")
    with pytest.raises(DeadlineExceeded, match="apiserver@m1"):
        call(cluster, "POST", 1)
