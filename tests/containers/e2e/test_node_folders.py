"""Pods with host paths cannot read the cluster's keys, and volume data is deleted with its claim."""

import json

import pytest

from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = pytest.mark.real
IMAGE = "kubus.local/toolbox:latest"


def pod(name: str, path: str, **volume: object) -> str:
    """Return a Pod that mounts a host directory at /host."""
    source = volume or {"hostPath": {"path": path}}
    mount = {"name": "v", "mountPath": "/host"}
    held = {"name": "c", "image": IMAGE, "command": ["sleep", "3600"], "volumeMounts": [mount]}
    spec = {"containers": [held], "volumes": [{"name": "v", **source}], "terminationGracePeriodSeconds": 0}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


def test_the_keys_are_out_of_reach(real_cluster: Cluster):
    cluster, data = real_cluster, real_cluster.data_dir
    cluster.apply(pod("explorer", "/"))
    cluster.apply(pod("thief", str(data / "pki")))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/explorer", "--timeout=30s")
    for hidden in ("pki", "actors", "admin", "run"):
        assert cluster.kubectl("exec", "explorer", "--", "ls", "-A", f"/host{data}/{hidden}") == ""
    assert "m1" in cluster.kubectl("exec", "explorer", "--", "cat", f"/host{data}/cluster.json")
    assert (data / "pki/ca.key").stat().st_size, "outside all is as it was"

    def refusal() -> str:
        (status,) = cluster.get("pod", "thief")["status"]["containerStatuses"]
        return status["state"]["waiting"].get("message", "")

    eventually(lambda: "would expose the cluster's keys" in refusal(), "it does not start")
    cluster.kubectl("delete", "pod", "explorer", "thief", "--now")


CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: diary}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""


def test_files_of_root_are_deleted_with_their_claim(real_cluster: Cluster):
    """The controller manager does not run as root."""
    cluster, volumes = real_cluster, real_cluster.data_dir / "volumes"
    cluster.apply(CLAIM)
    cluster.apply(pod("writer", "", persistentVolumeClaim={"claimName": "diary"}))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/writer", "--timeout=30s")
    cluster.kubectl("exec", "writer", "--", "sh", "-c", "umask 077; mkdir /host/2026; echo hello > /host/2026/today")
    (name,) = (path.name for path in volumes.iterdir() if (path / "2026/today").exists())
    cluster.kubectl("delete", "pod", "writer", "--now")
    cluster.kubectl("delete", "persistentvolumeclaim", "diary")
    eventually(lambda: not (volumes / name).exists(), "the volume's folder is removed")
    eventually(lambda: name not in cluster.kubectl("get", "persistentvolumes", "-o", "name"), "and its object")
