"""The control plane's handling of Pods with devices or CSI volumes, without a driver."""

import json
from typing import Any

from tests.cluster import Cluster
from tests.polling import eventually

POD: dict[str, Any] = {"apiVersion": "v1", "kind": "Pod"}
CONTAINER = {"name": "c", "image": "c:1"}


def apply(cluster: Cluster, *objects: dict[str, Any]) -> None:
    cluster.apply("\n---\n".join(map(json.dumps, objects)))


def test_a_pod_waits_for_its_devices_and_runs_with_them(shared_cluster: Cluster) -> None:
    devices = {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]}
    group = {"apiVersion": "resource.k8s.io/v1"}
    template = {**group, "kind": "ResourceClaimTemplate", "metadata": {"name": "one-gpu"}}
    selectors = [{"cel": {"expression": "device.attributes['gpu.example.com'].model == 'a'"}}]
    device_class = {**group, "kind": "DeviceClass", "metadata": {"name": "gpu"}, "spec": {"selectors": selectors}}
    pod_claims = [{"name": "gpu", "resourceClaimTemplateName": "one-gpu"}]
    pods = [
        {**POD, "metadata": {"name": name}, "spec": {"containers": [CONTAINER], "resourceClaims": pod_claims}}
        for name in ("train", "wait")
    ]
    apply(shared_cluster, {**template, "spec": {"spec": {"devices": devices}}}, device_class, *pods)

    def reports_unallocated_claims(name: str) -> Any:
        conditions = shared_cluster.get("pod", name)["status"].get("conditions") or [{}]
        return "cannot allocate all claims" in conditions[0].get("message", "")

    eventually(
        lambda: reports_unallocated_claims("train") and reports_unallocated_claims("wait"), "both wait for devices"
    )
    (node, *_) = (one["metadata"]["name"] for one in shared_cluster.get("nodes")["items"])
    pool = {"name": node, "resourceSliceCount": 1}
    gpu = {"name": "gpu-0", "attributes": {"model": {"string": "a"}}}
    spec = {"driver": "gpu.example.com", "nodeName": node, "pool": pool, "devices": [gpu]}
    apply(shared_cluster, {**group, "kind": "ResourceSlice", "metadata": {"name": "gpus"}, "spec": spec})

    def claims() -> dict[str, Any]:
        found = shared_cluster.get("resourceclaims")["items"]
        return {one["metadata"]["ownerReferences"][0]["name"]: one.get("status") or {} for one in found}

    def running() -> list[str]:
        items = shared_cluster.get("pods")["items"]
        names = [one["metadata"]["name"] for one in items if one["status"].get("phase") == "Running"]
        return [name for name in names if name in ("train", "wait")]

    (first,) = eventually(running, "one pod has the device")
    (other,) = {"train", "wait"} - {first}
    assert claims()[first]["allocation"]["devices"]["results"][0]["device"] == "gpu-0"
    assert [one["name"] for one in claims()[first]["reservedFor"]] == [first] and not claims()[other].get("allocation")
    shared_cluster.kubectl("delete", f"pod/{first}")
    eventually(lambda: running() == [other], "the other one gets it")
    shared_cluster.kubectl(
        "delete", f"pod/{other}", "resourceclaimtemplate/one-gpu", "deviceclass/gpu", "resourceslice/gpus"
    )
    eventually(lambda: not shared_cluster.get("resourceclaims")["items"], "the claims go with their pods")


def test_csi_volume_gets_an_attachment_for_the_node_of_its_pod(shared_cluster: Cluster) -> None:
    size, modes = {"storage": "1Gi"}, ["ReadWriteOnce"]
    volume = {"capacity": size, "accessModes": modes, "storageClassName": "",
              "csi": {"driver": "disk.example.com", "volumeHandle": "vol-1"}}  # fmt: skip
    claim = {"accessModes": modes, "storageClassName": "", "volumeName": "disk", "resources": {"requests": size}}
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "disk"}}]
    apply(
        shared_cluster,
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}, "spec": volume},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "disk"}, "spec": claim},
        {**POD, "metadata": {"name": "disk"}, "spec": {"containers": [CONTAINER], "volumes": volumes}},
    )
    (found,) = eventually(lambda: shared_cluster.get("volumeattachments")["items"], "it is to be attached")
    assert found["spec"]["nodeName"] == shared_cluster.get("pod", "disk")["spec"]["nodeName"]
    shared_cluster.kubectl("delete", "pod/disk", "pvc/disk", "pv/disk")
    eventually(lambda: not shared_cluster.get("volumeattachments")["items"], "it is detached")


def test_default_class_provisions_volumes_on_simulated_nodes(shared_cluster: Cluster) -> None:
    wanted = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "simulated"}, "spec": wanted}
    apply(shared_cluster, claim)
    volume = eventually(lambda: shared_cluster.get("pvc", "simulated")["spec"]["volumeName"], "it binds without a Pod")
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "simulated"}}]
    spec = {"containers": [CONTAINER], "volumes": volumes, "terminationGracePeriodSeconds": 0}
    apply(shared_cluster, {**POD, "metadata": {"name": "simulated"}, "spec": spec})
    eventually(lambda: shared_cluster.get("pod", "simulated")["status"]["phase"] == "Running", "the Pod runs")
    (term,) = shared_cluster.get("pv", volume)["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
    assert term["matchExpressions"][0]["key"] == "store.volumes.kubus.dev/simulated"
    shared_cluster.kubectl("delete", "pod,pvc", "simulated")
    shared_cluster.kubectl("wait", "--for=delete", f"pv/{volume}")
    assert not (shared_cluster.data_dir / "volumes").exists()
