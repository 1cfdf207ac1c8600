"""The control plane's handling of Pods with devices or CSI volumes, without a driver."""

from typing import Any

from kubus.cluster.client.manifests import apply_object
from tests.judges.conformance.pods import Space

POD: dict[str, Any] = {"apiVersion": "v1", "kind": "Pod"}
CLAIMS, ATTACHMENTS = "resource.k8s.io/v1/resourceclaims", "storage.k8s.io/v1/volumeattachments"
CONTAINER = {"name": "c", "image": "c:1"}


def apply(space: Space, *objects: dict[str, Any]) -> None:
    cluster = space.api.cluster
    for obj in objects:
        cluster.run(apply_object(cluster.api, obj))


def test_a_pod_waits_for_its_devices_and_runs_with_them(space: Space, whole: Space) -> None:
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
    apply(space, {**template, "spec": {"spec": {"devices": devices}}}, device_class, *pods)

    def reports_unallocated_claims(name: str) -> Any:
        conditions = space.get("pods", name)["status"].get("conditions") or [{}]
        return "cannot allocate all claims" in conditions[0].get("message", "")

    space.settle()
    assert reports_unallocated_claims("train") and reports_unallocated_claims("wait"), "both wait for devices"
    (node, *_) = (one["metadata"]["name"] for one in whole.list("nodes"))
    pool = {"name": node, "resourceSliceCount": 1}
    gpu = {"name": "gpu-0", "attributes": {"model": {"string": "a"}}}
    spec = {"driver": "gpu.example.com", "nodeName": node, "pool": pool, "devices": [gpu]}
    apply(space, {**group, "kind": "ResourceSlice", "metadata": {"name": "gpus"}, "spec": spec})

    def claims() -> dict[str, Any]:
        found = space.list(CLAIMS)
        return {one["metadata"]["ownerReferences"][0]["name"]: one.get("status") or {} for one in found}

    def running() -> list[str]:
        items = space.list("pods")
        names = [one["metadata"]["name"] for one in items if one["status"].get("phase") == "Running"]
        return [name for name in names if name in ("train", "wait")]

    space.settle()
    (first,) = running()
    (other,) = {"train", "wait"} - {first}
    assert claims()[first]["allocation"]["devices"]["results"][0]["device"] == "gpu-0"
    assert [one["name"] for one in claims()[first]["reservedFor"]] == [first] and not claims()[other].get("allocation")
    space.delete("pods", first)
    space.settle()
    assert running() == [other], "the other one gets it"
    space.delete("pods", other)
    space.settle()
    assert not space.list(CLAIMS), "the claims go with their pods"


def test_csi_volume_gets_an_attachment_for_the_node_of_its_pod(space: Space, whole: Space) -> None:
    size, modes = {"storage": "1Gi"}, ["ReadWriteOnce"]
    volume = {"capacity": size, "accessModes": modes, "storageClassName": "",
              "csi": {"driver": "disk.example.com", "volumeHandle": "vol-1"}}  # fmt: skip
    claim = {"accessModes": modes, "storageClassName": "", "volumeName": "disk", "resources": {"requests": size}}
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "disk"}}]
    apply(
        space,
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}, "spec": volume},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "disk"}, "spec": claim},
        {**POD, "metadata": {"name": "disk"}, "spec": {"containers": [CONTAINER], "volumes": volumes}},
    )
    space.settle()
    (found,) = whole.list(ATTACHMENTS)
    assert found["spec"]["nodeName"] == space.get("pods", "disk")["spec"]["nodeName"]
    space.delete("pods", "disk")
    space.delete("persistentvolumeclaims", "disk")
    whole.delete("persistentvolumes", "disk")
    space.settle()
    assert not whole.list(ATTACHMENTS), "it is detached"


def test_default_class_provisions_volumes_on_simulated_nodes(space: Space, whole: Space) -> None:
    wanted = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "simulated"}, "spec": wanted}
    apply(space, claim)
    space.settle()
    volume = space.get("persistentvolumeclaims", "simulated")["spec"]["volumeName"]
    assert volume, "the claim is bound without a Pod"
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "simulated"}}]
    spec = {"containers": [CONTAINER], "volumes": volumes, "terminationGracePeriodSeconds": 0}
    apply(space, {**POD, "metadata": {"name": "simulated"}, "spec": spec})
    space.settle()
    assert space.get("pods", "simulated")["status"]["phase"] == "Running", "the Pod runs"
    (term,) = whole.get("persistentvolumes", volume)["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
    assert term["matchExpressions"][0]["key"] == "store.volumes.kubus.dev/simulated"
    space.delete("pods", "simulated")
    space.delete("persistentvolumeclaims", "simulated")
    space.settle()
    assert not whole.has("persistentvolumes", volume)
    assert not (space.api.cluster.data_dir / "volumes").exists()
