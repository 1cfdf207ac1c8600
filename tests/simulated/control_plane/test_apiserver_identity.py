"""Tests for the identity Leases of the API servers."""

from kubus.actors.apiserver.resources.bootstrap.identity_lease import (
    COMPONENT,
    IDENTITY_LABEL,
    NAMESPACE,
    RENEW_INTERVAL_S,
    lease_name,
)
from kubus.api.client.election import LEASES
from kubus.api.meta import Object
from kubus.simulation.cluster import InProcessCluster


def identities(cluster: InProcessCluster) -> dict[str, Object]:
    leases = cluster.run(cluster.api.list(LEASES, NAMESPACE, label_selector=f"{IDENTITY_LABEL}={COMPONENT}"))
    return {lease["metadata"]["name"]: lease["spec"] for lease in leases["items"]}


def test_an_api_server_renews_its_lease_and_deletes_expired_ones(start_cluster):
    cluster, own = start_cluster(nodes=1), lease_name("m1")
    first = identities(cluster)[own]
    assert first["holderIdentity"].startswith(f"{own}_") and first["leaseDurationSeconds"] == 3600
    for name, component, duration_s in (("expired", COMPONENT, 1), ("peer", COMPONENT, 3600), ("other", "other", 1)):
        metadata = {"name": name, "namespace": NAMESPACE, "labels": {IDENTITY_LABEL: component}}
        lease = {"metadata": metadata, "spec": first | {"leaseDurationSeconds": duration_s}}
        cluster.run(cluster.api.create(LEASES, lease))
    cluster.run(cluster.api.delete(LEASES, own, NAMESPACE))
    cluster.advance(11)
    recreated = identities(cluster)[own]
    cluster.advance(20)
    current = identities(cluster)
    assert current.keys() == {own, "peer"} and current[own] == recreated
    cluster.advance(RENEW_INTERVAL_S)
    assert identities(cluster)[own]["renewTime"] > recreated["renewTime"]
    assert cluster.run(cluster.api.get(LEASES, "other", NAMESPACE))


def test_the_gate_disables_the_lease(start_cluster):
    assert identities(start_cluster(nodes=1, feature_gates={"APIServerIdentity": False})) == {}
