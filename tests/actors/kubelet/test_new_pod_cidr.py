"""A simulated node that registers again with another Pod CIDR."""

from ipaddress import ip_address, ip_network

from kubus.simulation.cluster import InProcessCluster


def test_an_address_of_the_former_pod_cidr_is_not_reused():
    with InProcessCluster(nodes=1) as cluster:
        api = cluster.api

        def start_pod(name):
            pod = {"metadata": {"name": name}, "spec": {"containers": [{"name": "web", "image": "web"}]}}
            cluster.run(api.create("pods", pod, "default"))
            cluster.settle()
            return ip_address(cluster.run(api.get("pods", name, "default"))["status"]["podIP"])

        former_address = start_pod("old")
        cluster.run(api.delete("nodes", "w1"))
        cluster.settle()
        cluster.run(api.delete("pods", "old", "default"))
        cluster.settle()
        network = ip_network(cluster.run(api.get("nodes", "w1"))["spec"]["podCIDR"])
        assert former_address not in network
        assert start_pod("new") in network
