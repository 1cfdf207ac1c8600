"""Runs docs/guides/storage.md on three machines, which start on release 0.1.0 and are then upgraded.

The tests share one cluster and run in order. The workers' data directories have a different path than the control
plane's, so that release creates their volumes outside them.
"""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests import releases
from tests.support.hosts import Host, Hosts, booted
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(900)]

LIMIT_S = 120.0
CONFIG = """
name: storage
apiserver: {port: 6444}
balancer: {port: 6443}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager, balancer], address: 10.77.0.1}
  w1: {roles: [kubelet, balancer], runtime: containerd, address: 10.77.0.2, kubelet: {status_period_s: 1}}
"""
CLAIM = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: %(claim)s}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 999, fsGroup: 999}
  nodeSelector: %(selector)s
  volumes: [{name: data, persistentVolumeClaim: {claimName: %(claim)s}}]
  containers: [{name: a, image: kubus.local/toolbox:latest, command: [sleep, infinity],
                volumeMounts: [{name: data, mountPath: /data}]}]
"""


class Admin:
    """kubectl on the control-plane machine."""

    def __init__(self, hosts: Hosts):
        self.hosts, self.run = hosts, hosts["m1"].run

    def get(self, what: str) -> dict[str, Any]:
        return json.loads(self.run(f"kubectl get {what} -o json"))

    def start_pods(self, **nodes: str) -> None:
        """Start one Pod for each claim, on a given node or on any, and wait for all of them."""
        selectors = {claim: f"{{kubernetes.io/hostname: {node}}}" if node else "{}" for claim, node in nodes.items()}
        pods = (POD % {"claim": claim, "selector": selector} for claim, selector in selectors.items())
        self.run("kubectl apply -f -", stdin="---".join(pods))
        self.run(f"kubectl wait --for=condition=Ready --timeout={LIMIT_S}s pod {' '.join(nodes)}")

    def node_of(self, pod: str) -> str:
        return self.get(f"pod {pod}")["spec"].get("nodeName", "")

    def volume_of(self, claim: str) -> str:
        return self.get(f"pvc {claim}")["spec"]["volumeName"]

    def in_pod(self, pod: str, script: str) -> str:
        return self.run(f"kubectl exec {pod} -- sh -c '{script}'").strip()

    def await_event(self, name: str, reason: str, text: str) -> None:
        events = f"events --field-selector involvedObject.name={name},reason={reason}"
        eventually(lambda: any(text in each["message"] for each in self.get(events)["items"]), reason, LIMIT_S)

    def await_output(self, pod: str, script: str, expected: str) -> None:
        eventually(lambda: self.in_pod(pod, script) == expected, f"{script} in {pod} prints {expected!r}", LIMIT_S)


def start_upgraded(host: Host) -> None:
    host.installation = releases.current()
    host.run("kubus up --detach")


def stored(host: Host) -> list[str]:
    return host.run('ls "$KUBUS_DATA_DIR/volumes"').split()


@pytest.fixture(scope="module")
def admin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Admin]:
    need_real()
    with booted(("m1", "w1", "w2"), releases.earlier("0.1.0", tmp_path_factory.mktemp("previous"))) as hosts:
        m1 = hosts["m1"]
        for name in ("w1", "w2"):
            hosts[name].data_dir = hosts[name].mount_point / "worker"
        (m1.directory / "cluster.yaml").write_text(CONFIG)
        starting = {
            "m1": "kubus up --config cluster.yaml --only m1 --detach",
            "w1": "kubus up --config cluster.yaml --only w1 --bundle w1.bundle --detach",
            "w2": "kubus up --bundle w2.bundle --detach",
        }
        m1.run(starting["m1"])
        m1.run("kubus bundle create w1 -o w1.bundle && kubus node add w2 --address 10.77.0.3 -o w2.bundle")
        hosts.on_each(("w1", "w2"), lambda host: host.run(starting[host.name]))
        m1.run("kubus kubeconfig -o admin.conf")
        yield Admin(hosts)


def test_volumes_of_the_first_release_are_migrated_by_an_upgrade(admin: Admin) -> None:
    hosts = admin.hosts
    admin.run("kubectl apply -f -", stdin="---".join(CLAIM % name for name in ("busy", "drained", "split", "idle")))
    admin.start_pods(busy="w1", drained="w2", split="w1")
    admin.in_pod("busy", "umask 077; mkdir /data/pgdata; echo busy >/data/pgdata/file")
    admin.in_pod("drained", "echo drained >/data/file")
    admin.in_pod("split", "echo first >/data/file")
    admin.run("kubectl delete pod split")
    admin.start_pods(split="w2")
    admin.in_pod("split", "echo second >/data/file")
    admin.run("kubectl delete pod drained")

    hosts.on_each(("w1", "w2", "m1"), lambda host: host.run("kubus down"))
    start_upgraded(hosts["m1"])
    admin.await_event("drained", "VolumeMigrating", "w1, w2")
    hosts.on_each(("w1", "w2"), start_upgraded)

    for claim in ("busy", "drained"):
        admin.await_event(claim, "VolumeMigrated", "is stored on")
    assert admin.in_pod("busy", "echo more >>/data/pgdata/file; stat -c %a /data/pgdata") == "2700"
    assert admin.get("pod busy")["status"]["containerStatuses"][0]["restartCount"] == 0
    assert hosts["w1"].run(f'cat "$KUBUS_DATA_DIR"/volumes/{admin.volume_of("busy")}/pgdata/file') == "busy\nmore\n"

    split = admin.volume_of("split")
    first, second = f"w1:{hosts['m1'].data_dir}/volumes/{split}", hosts["w2"].data_dir / "volumes" / split
    admin.await_event("split", "VolumeConflict", first)
    (choose,) = examples("CHANGELOG.md", "Volumes of release 0.1.0")
    admin.run(choose.replace("CLAIM", "split").replace("NODE:PATH", first))
    admin.await_event("split", "VolumeMigrated", f"node w1. Delete the unused copies by hand: w2:{second}")
    admin.run("kubectl delete pod split")
    admin.start_pods(split="", drained="", idle="")
    read = {claim: admin.in_pod(claim, "cat /data/file") for claim in ("drained", "split")}
    assert read == {"drained": "drained", "split": "first"}

    admin.run("kubectl delete pods,pvc --all && kubectl wait --for=delete pv --all")
    assert (stored(hosts["w1"]), stored(hosts["w2"])) == ([], [split])
    assert hosts["w2"].run(f"cat {second}/file && rm -r {second}") == "second\n"


def test_replicas_spread_and_each_stays_with_its_volume(admin: Admin) -> None:
    manifest, commands = examples("storage.md", "Using a volume")
    (admin.hosts["m1"].directory / "notes.yaml").write_text(manifest)
    assert admin.run(f"set -e\n{commands}").endswith("hello\n")
    nodes = [admin.node_of("notes-0"), admin.node_of("notes-1")]
    assert sorted(nodes) == ["w1", "w2"]
    (listing,) = examples("storage.md", "Where a volume is stored")
    rows = sorted(line.split()[1:] for line in admin.run(listing).splitlines()[1:])
    assert rows == [["data-notes-0", nodes[0]], ["data-notes-1", nodes[1]]]


def test_volumes_move_to_another_machine(admin: Admin) -> None:
    admin.in_pod("notes-1", "echo hello >/data/note")
    admin.hosts.type(*examples("storage.md", "Backup and moving"))
    for pod in ("notes-0", "notes-1"):
        admin.await_output(pod, "cat /data/note", "hello")
        assert admin.node_of(pod) == "w2"


def test_a_pod_without_its_data_waits_until_the_user_accepts_the_loss(admin: Admin) -> None:
    w2, (accept,) = admin.hosts["w2"], examples("storage.md", "Missing data")
    w2.run(f'rm -r "$KUBUS_DATA_DIR"/volumes/{admin.volume_of("data-notes-0")}')
    admin.run("kubectl delete pod notes-0")
    admin.await_event("notes-0", "FailedMount", "data-notes-0 volumes.kubus.dev/accept-data-loss=true")
    assert stored(w2) == [admin.volume_of("data-notes-1")]
    admin.run(accept)
    admin.await_output("notes-0", "echo new >/data/new; ls /data", "new")

    w2.run('mv "$KUBUS_DATA_DIR/volumes" "$KUBUS_DATA_DIR/unmounted"')
    admin.await_event("data-notes-0", "VolumeMissing", "last seen on node w2")
    admin.run("kubectl cordon w2 && kubectl delete pod notes-0")
    admin.await_event("notes-0", "FailedScheduling", "accept-data-loss=true")
    admin.run(accept)
    admin.await_output("notes-0", "echo newer >/data/newer; ls /data", "newer")
    w2.run('cp -a "$KUBUS_DATA_DIR"/unmounted/. "$KUBUS_DATA_DIR/volumes"')


def test_delete_removes_the_files_also_after_downtime_and_retain_keeps_them(admin: Admin) -> None:
    w1, w2 = admin.hosts["w1"], admin.hosts["w2"]
    kept, deleted = admin.volume_of("data-notes-0"), admin.volume_of("data-notes-1")
    admin.run("kubectl scale statefulset/notes --replicas=0 && kubectl wait --for=delete pod -l app=notes")
    w2.run("kubus down")
    (commands,) = examples("storage.md", "Deleting a volume")
    admin.run(f"set -e\n{commands}")
    admin.run(f"kubectl wait --for=jsonpath={{.status.phase}}=Released pv/{kept} pv/{deleted}")
    assert deleted in stored(w2)
    w2.run("kubus up --detach")
    admin.run(f"kubectl wait --for=delete --timeout={LIMIT_S}s pv/{deleted} && kubectl delete pv/{kept}")
    assert deleted not in stored(w2)
    assert stored(w1) == [kept]
