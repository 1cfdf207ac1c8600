"""Tests for Pods with DRA and device plugin devices on real containerd."""

import asyncio
from typing import Any

import pytest

from kubus.actors.kubelet.plugins.connection import PluginConnection
from kubus.actors.kubelet.plugins.proto import pod_resources_pb2
from tests.actors.kubelet.devices import device_plugin
from tests.actors.kubelet.devices.device_plugin import RESOURCE, DevicePlugin
from tests.actors.kubelet.devices.dra_driver import NAME, in_thread, running
from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import SLEEP, Space, container, pod, space_of, stoppable
from tests.support.cluster import Cluster, undeclared_paths
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]
GROUP = "resource.k8s.io/v1"


def made(kind: str, name: str, spec: Object) -> Object:
    return {"apiVersion": GROUP, "kind": kind, "metadata": {"name": name}, "spec": spec}


def resources_of(cluster: Cluster, namespace: str, name: str) -> Any:
    """Return a Pod's entry from the PodResources API."""

    async def list_resources() -> Any:
        socket = cluster.data_dir / "nodes" / "w1" / "pod-resources" / "kubelet.sock"
        async with PluginConnection(socket, pod_resources_pb2) as kubelet:
            answer = await kubelet.call("List", pod_resources_pb2.ListPodResourcesRequest(), 10)
        (found,) = [pod for pod in answer.pod_resources if (pod.namespace, pod.name) == (namespace, name)]
        return found

    return asyncio.run(list_resources())


def test_container_gets_the_device_allocated_to_its_claim(real_cluster: Cluster) -> None:
    api = Api(real_cluster)
    whole, pool = Space(api, ""), {"name": "w1", "resourceSliceCount": 1}
    offered = {"driver": NAME, "nodeName": "w1", "pool": pool, "devices": [{"name": "gpu-0"}]}
    wanted = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]}}
    whole.create(f"{GROUP}/deviceclasses", made("DeviceClass", "gpu", {"extendedResourceName": "example.com/gpu"}))
    whole.create(f"{GROUP}/resourceslices", made("ResourceSlice", "gpus", offered))
    try:
        with running(real_cluster.data_dir / "nodes" / "w1") as driver, space_of(api, "devices") as space:
            space.create(f"{GROUP}/resourceclaims", made("ResourceClaim", "one", wanted))
            has = container(stoppable("echo $GPU; : > /dev/gpu && echo it is there; exec sleep 1000000"))
            has["resources"] = {"claims": [{"name": "g"}]}
            claims = [{"name": "g", "resourceClaimName": "one"}]
            name = space.start(pod(has, container(SLEEP, "without"), resourceClaims=claims))
            space.read_until(name, lambda text: text == "gpu-0\nit is there\n", "it has the device", "c")
            assert driver.is_registered.is_set()
            health = [{"name": "claim:g", "resources": [{"resourceID": "example.com/gpu=0", "health": "Unknown"}]}]
            reported = lambda: space.get("pods", name)["status"]["containerStatuses"][0]  # noqa: E731
            eventually(lambda: reported().get("allocatedResourcesStatus") == health, "its health is reported", 20)
            has, without = resources_of(real_cluster, space.name, name).containers
            assert [one.device_name for one in has.dynamic_resources[0].claim_resources] == ["gpu-0"]
            assert not without.dynamic_resources
            assert driver.prepared == {space.get(f"{GROUP}/resourceclaims", "one")["metadata"]["uid"]}
            space.remove(name)
            assert driver.prepared == set()
            free = lambda: not (space.get(f"{GROUP}/resourceclaims", "one").get("status") or {}).get("allocation")  # noqa: E731
            eventually(free, "others may have it", 20)

            resources = {"resources": {"limits": {"example.com/gpu": "1"}}}
            name = space.start(pod(container("echo $GPU; : > /dev/gpu && echo it is there", **resources)))
            space.ended(name)
            assert space.log(name) == "gpu-0\nit is there\n"
            assert undeclared_paths(real_cluster.data_dir, "nodes") == []
            status = space.get("pods", name)["status"]["extendedResourceClaimStatus"]
            assert status["requestMappings"][0]["resourceName"] == "example.com/gpu"
            own = f"{GROUP}/resourceclaims", status["resourceClaimName"]
            eventually(lambda: not space.has(*own), "its claim goes with it", 20)
    finally:
        whole.delete(f"{GROUP}/deviceclasses", "gpu")
        whole.delete(f"{GROUP}/resourceslices", "gpus")


def test_container_gets_the_plugin_devices_it_requests(real_cluster: Cluster) -> None:
    api, folder = Api(real_cluster), real_cluster.data_dir / "nodes" / "w1" / "device-plugins"
    offered = lambda: Space(api, "").get("nodes", "w1")["status"]["allocatable"].get(RESOURCE)  # noqa: E731
    with in_thread(lambda: device_plugin.running(folder, DevicePlugin("a", "b"))), space_of(api, "dongles") as space:
        eventually(lambda: offered() == "2", "the node has two of them", 20)
        resources = {"resources": {"limits": {RESOURCE: "2"}}}
        name = space.start(pod(container("echo $DONGLES; : > /dev/dongle && echo it is there", **resources)))
        space.ended(name)
        assert space.log(name) == "a,b\nit is there\n"
    assert undeclared_paths(real_cluster.data_dir, "nodes") == []
    eventually(lambda: offered() == "0", "nobody gets any more of them", 20)
