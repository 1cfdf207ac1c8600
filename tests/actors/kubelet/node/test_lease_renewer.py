"""The Leases of the simulated nodes of one process are renewed together."""

from msgspec.structs import replace

from kubus.actors.kubelet.node import lease_renewer
from kubus.actors.kubelet.resources import LEASES
from kubus.api.messages import RenewLeasesRequest
from kubus.simulation import setup
from kubus.simulation.cluster import InProcessCluster

NODES, NAMESPACE, KUBELET = 5, "kube-node-lease", "kubelet@w1"


def test_leases_are_renewed_in_batches_and_alone_if_that_fails(monkeypatch):
    monkeypatch.setattr(lease_renewer, "MAX_RENEWALS", 2)
    config = setup.default_config(1, 1)
    worker = replace(config.nodes["w1"], count=NODES)
    with InProcessCluster(config=replace(config, nodes={**config.nodes, "w1": worker})) as cluster:
        server = cluster.actors["apiserver@m1"].server

        def renew_times():
            leases = cluster.run(cluster.api.list(LEASES, NAMESPACE))["items"]
            return {lease["metadata"]["name"]: lease["spec"]["renewTime"] for lease in leases}

        def ordinary_requests_of_one_renewal():
            times, before = renew_times(), server.traffic[KUBELET]["api.request"]
            cluster.advance(1.1 * worker.kubelet.lease_renew_s)
            assert len(renew_times().items() - times.items()) == NODES
            return server.traffic[KUBELET]["api.request"] - before

        assert ordinary_requests_of_one_renewal() == 0
        cluster.run(cluster.api.delete(LEASES, min(renew_times()), NAMESPACE))
        assert ordinary_requests_of_one_renewal() == 2  # the update that fails, and a create
        del server._methods[RenewLeasesRequest.method]  # as in an API server that is starting
        assert ordinary_requests_of_one_renewal() >= NODES
