"""A terminating PersistentVolumeClaim is kept exactly as long as a Pod uses it, whatever the caches show."""

import asyncio

import pytest

from kubus.api.client.list_watch import ListWatch
from kubus.api.meta import owner_reference
from kubus.runtime.lister_watcher import VersionExpiredError
from kubus.simulation.cluster import InProcessCluster

CLAIMS = "persistentvolumeclaims"
REACTION_S = 2.0  # in virtual time; a cluster with a stalled watch never settles
CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
NAMED_CLAIM = {"persistentVolumeClaim": {"claimName": "data"}}


@pytest.fixture
def stalled(monkeypatch):
    """Resources whose watch events the controllers miss. They relist a resource when it is removed from this set."""
    resources, watch = set(), ListWatch.watch

    async def stalling_watch(source, version):
        async for event in watch(source, version):
            if source._api._manager == "controller-manager" and source._resource in resources:
                while source._resource in resources:
                    await asyncio.sleep(0.1)
                raise VersionExpiredError(version)
            yield event

    monkeypatch.setattr(ListWatch, "watch", stalling_watch)
    return resources


@pytest.fixture
def cluster(stalled):
    with InProcessCluster(nodes=1) as cluster:
        create(cluster, CLAIMS, "data", CLAIM_SPEC)
        yield cluster


def create(cluster, resource, name, spec):
    created = cluster.run(cluster.api.create(resource, {"metadata": {"name": name}, "spec": spec}, "default"))
    cluster.advance(REACTION_S)
    return created


def create_pod(cluster, volume):
    spec = {"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "scratch", **volume}]}
    return create(cluster, "pods", "db", spec | {"nodeName": "w1"})


def delete(cluster, resource, name, **options):
    cluster.run(cluster.api.delete(resource, name, "default", **options))
    cluster.advance(REACTION_S)


def names(cluster, resource):
    return [obj["metadata"]["name"] for obj in cluster.run(cluster.api.list(resource, "default"))["items"]]


def test_a_pod_that_the_cache_never_shows_protects_its_claim(cluster, stalled):
    stalled.add("pods")
    create_pod(cluster, NAMED_CLAIM)
    delete(cluster, CLAIMS, "data")
    assert names(cluster, CLAIMS) == ["data"]
    delete(cluster, "pods", "db")
    cluster.advance(10)
    assert names(cluster, CLAIMS) == []


def test_a_claim_is_released_when_a_relist_replaces_its_pod(cluster, stalled):
    create_pod(cluster, NAMED_CLAIM)
    delete(cluster, CLAIMS, "data")
    stalled.add("pods")
    delete(cluster, "pods", "db")
    create_pod(cluster, {"emptyDir": {}})
    assert names(cluster, CLAIMS) == ["data"]
    stalled.clear()
    cluster.settle()
    assert names(cluster, CLAIMS) == []


def test_foreground_deletion_of_a_pod_with_an_ephemeral_volume_finishes(cluster):
    create_pod(cluster, {"ephemeral": {"volumeClaimTemplate": {"spec": CLAIM_SPEC}}})
    assert names(cluster, CLAIMS) == ["data", "db-scratch"]
    delete(cluster, "pods", "db", propagation="Foreground")
    assert (names(cluster, "pods"), names(cluster, CLAIMS)) == ([], ["data"])


def test_foreground_deletion_of_a_pod_that_owns_its_claim_finishes(cluster):
    """A StatefulSet with `whenScaled: Delete` makes each surplus Pod the owner of its claims."""
    owners = [owner_reference(create_pod(cluster, NAMED_CLAIM))]
    cluster.run(cluster.api.patch(CLAIMS, "data", {"metadata": {"ownerReferences": owners}}, "default"))
    cluster.stop_actor("kubelet@w1")
    delete(cluster, "pods", "db", propagation="Foreground")
    assert names(cluster, CLAIMS) == ["data"]
    cluster.start_actor("kubelet@w1")
    cluster.settle()
    assert (names(cluster, "pods"), names(cluster, CLAIMS)) == ([], [])
