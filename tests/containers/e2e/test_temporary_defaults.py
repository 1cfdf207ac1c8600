"""The defaults of a temporary cluster, with real containers."""

import json
import socket

import pytest

import kubus
from tests.containers.e2e.logins import login_for
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

LIMIT_S = 300.0


def pod(name: str, volume: dict, script: str) -> dict:
    mounts = [{"name": "data", "mountPath": "/data"}]
    container = {"name": "main", "image": "kubus.local/toolbox:latest", "command": ["sh", "-ec", script]}
    spec = {"containers": [container | {"volumeMounts": mounts}], "volumes": [{"name": "data", **volume}]}
    spec["terminationGracePeriodSeconds"] = 0
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


def host_path(path: object) -> dict:
    return {"hostPath": {"path": str(path), "type": "DirectoryOrCreate"}}


def test_pods_leave_the_machines_files_alone_and_stores_can_lose_power(tmp_path):
    need_real()
    (tmp_path / "precious").touch()
    claims = {"tiny": ("1Mi", "ReadWriteOnce"), "huge": ("1Ti", "ReadWriteOncePod"), "shared": ("1Gi", "ReadWriteMany")}
    with kubus.temporary_cluster() as cluster:
        cluster.apply(pod("cleaner", host_path(tmp_path), "exec httpd -f -h /www"))
        spec = {"type": "NodePort", "selector": {"app": "cleaner"}, "ports": [{"port": 80, "nodePort": 30080}]}
        cluster.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})
        for name, (size, mode) in claims.items():
            spec = {"accessModes": [mode], "resources": {"requests": {"storage": size}}}
            cluster.apply(
                {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}
            )
            store = pod(name, {"persistentVolumeClaim": {"claimName": name}}, "exec sleep infinity")
            store["spec"]["securityContext"] = {"runAsUser": 1000, "fsGroup": 2000}
            cluster.apply(store)
        cluster.wait()
        cluster.exec("cleaner", "sh", "-ec", "rm -f /data/*; touch /data/left-behind")
        assert [path.name for path in tmp_path.iterdir()] == ["precious"]
        # The test reaches the cluster's network namespace through a link, but is not another host.
        node_port = (cluster.get("pods", "cleaner", "default")["status"]["hostIP"], 30080)
        eventually(lambda: socket.create_connection(node_port, 2), "the node port accepts the test").close()

        for name in claims:
            assert cluster.exec(name, "sh", "-ec", "ls -A /data; stat -c %g /data") == "2000\n"
            assert ("/dev/loop" in cluster.exec(name, "grep", " /data ", "/proc/mounts")) == (name != "shared")
        script = "dd if=/dev/zero of=/data/synced bs=1M count=20 conv=fsync 2>&1; echo unsynced >/data/lost"
        cluster.exec("tiny", "sh", "-ec", script)
        cluster.power_loss("app=tiny")
        cluster.wait("pod/tiny")
        assert cluster.exec("tiny", "sh", "-c", "cat /data/* | wc -c") == f"{20 << 20}\n"


@pytest.mark.parametrize(
    ("kind", "option", "files"),
    [
        ("native", "--no-private-host-paths", ["left-behind"]),
        pytest.param("rootless", "", ["precious"], marks=pytest.mark.long),
    ],
)
def test_a_run_reaches_the_machines_files_only_on_request(kind, option, files):
    with login_for(kind) as terminal:
        terminal.type("mkdir files && touch files/precious")
        cleaner = pod("cleaner", host_path(terminal.folder / "files"), "rm -f /data/*; touch /data/left-behind")
        cleaner["spec"]["restartPolicy"] = "Never"
        (terminal.folder / "pod.json").write_text(json.dumps(cleaner))
        wait = "kubectl wait pod/cleaner --for jsonpath={.status.phase}=Succeeded --timeout 120s"
        terminal.type(f"kubus run {option} -- sh -ec 'kubectl apply -f pod.json; {wait}'", LIMIT_S)
        assert terminal.type("ls files").split() == files
