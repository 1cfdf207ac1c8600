"""The commands of docs/guides/backup.md, on real containers."""

import json
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.cluster.backup import schedule_status
from tests import releases
from tests.support import installed
from tests.support.cluster import SIMULATED_CONFIG, Cluster, undeclared_paths
from tests.support.hosts import PROMPT, booted
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal

pytestmark = pytest.mark.processes

IMAGE = "FROM kubus.local/toolbox:latest\nCOPY Dockerfile /built\n"
BUILD = f"mkdir -p app && printf '{IMAGE}' >app/Dockerfile && kubus image build app app:1"

# The Pod appends a line to each of its two volumes in turn, as a database writes its log before its data. At each start
# it reports how far the first is ahead: 0 or 1 if both were copied at the same moment.
WRITER = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: NAME-log},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: NAME-data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  nodeSelector: {kubernetes.io/hostname: NAME}
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 999, fsGroup: 70}
  volumes:
  - {name: log, persistentVolumeClaim: {claimName: NAME-log}}
  - {name: data, persistentVolumeClaim: {claimName: NAME-data}}
  containers:
  - name: writer
    image: app:1
    imagePullPolicy: Never
    volumeMounts: [{name: log, mountPath: /log}, {name: data, mountPath: /data, subPath: sub}]
    command:
    - sh
    - -c
    - |
      if [ -f /data/rows ]; then
        echo "recovered $(cat /data/owner) $(expr $(wc -l </log/rows) - $(wc -l </data/rows))"
        exec sleep 999
      fi
      echo NAME >/data/owner; head -c 8000000 /dev/urandom >/log/bulk; echo started
      while echo row >>/log/rows && echo row >>/data/rows; do usleep 1000; done
"""
MACHINES = """
name: shop
apiserver: {port: 6444}
balancer: {port: 6443}
state: {initial_members: [state@m1]}
nodes:
  m1: {roles: &roles [state, apiserver, scheduler, controller-manager, balancer, kubelet], address: 10.77.0.1}
  m2: {roles: *roles, address: 10.77.0.2}
  m3: {roles: *roles, address: 10.77.0.3}
"""


def recovered(node: str) -> tuple[str, str]:
    return f"recovered {node} 0\n", f"recovered {node} 1\n"


@pytest.fixture
def cluster(request) -> Iterator[Cluster]:
    if request.param == "real":
        need_real()
    cluster = Cluster(real=request.param == "real")
    try:
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


@pytest.mark.real
@pytest.mark.timeout(300)
@pytest.mark.parametrize("cluster", ["real"], indirect=True)
def test_backup_and_restore_on_one_machine(cluster: Cluster, tmp_path: Path):
    save, restore = examples("backup.md", "Back up and restore one machine")
    cluster.up()
    terminal = Terminal(cluster, tmp_path)
    terminal.type(BUILD)
    cluster.apply(WRITER.replace("NAME", "w1"))
    eventually(lambda: cluster.kubectl("logs", "w1") == "started\n", "the Pod writes", 90)

    omitted = terminal.type("kubus snapshot save plain.snapshot")
    assert "(claim default/w1-log)" in omitted and "includes them):\n  docker.io/library/app:1" in omitted
    assert "Included images:\n  docker.io/library/app:1" in terminal.type(save)
    assert cluster.kubectl("exec", "w1", "--", "echo", "resumed") == "resumed\n"
    terminal.type("kubus down")  # the Pod keeps writing
    terminal.type(save)
    (verify,) = examples("backup.md", "Verify a snapshot")
    assert "Verified images:\n  docker.io/library/app:1" in terminal.type(verify)
    assert undeclared_paths(cluster.data_dir) == []

    assert "Restored volumes:" in terminal.type(restore)
    eventually(lambda: cluster.kubectl("logs", "w1") in recovered("w1"), "the Pod has consistent volumes", 90)
    assert cluster.kubectl("exec", "w1", "--", "stat", "-c", "%u", "/data/rows") == "999\n"


@pytest.mark.real
@pytest.mark.timeout(900)
@pytest.mark.long
def test_backup_and_restore_on_several_machines():
    need_real()
    save, stop, restore, start = examples("backup.md", "Back up and restore several machines")
    with booted(("m1", "m2", "m3", "w1"), releases.current()) as hosts:
        m1, writers = hosts["m1"], ("m2", "w1")

        def concurrently(example: str) -> None:
            lines = dict(PROMPT.findall(example))
            hosts.on_each(lines, lambda host: host.run(lines[host.name]))

        (m1.directory / "cluster.yaml").write_text(MACHINES)
        m1.run("kubus up --config cluster.yaml --only m1 --detach && kubus kubeconfig -o admin.conf")
        for name in ("m2", "m3"):
            m1.run(f"kubus bundle create {name} -o {name}.bundle")
            hosts[name].run(f"kubus up --bundle {name}.bundle --join --detach")
        m1.run("kubus node add w1 --address 10.77.0.4 -o w1.bundle")
        hosts["w1"].run("kubus up --bundle w1.bundle --detach")
        for name in writers:
            hosts[name].run(BUILD)
            m1.run("kubectl apply -f -", stdin=WRITER.replace("NAME", name))
        eventually(lambda: all(m1.run(f"kubectl logs {name}") == "started\n" for name in writers), "Pods write", 120)

        of_m1, of_m2, _, of_w1 = hosts.type(save)
        assert of_m1.partition("on other machines")[2].count("(claim default/") == 4
        assert "(claim default/m2-data)" in of_m2.partition("on other machines")[0]
        assert "(claim default/w1-data)" in of_w1
        lost = m1.run("kubectl create configmap lost -o jsonpath={.metadata.resourceVersion}")
        hosts.on_each(("m1", "m2", "w1"), lambda host: host.run(f"kubus snapshot verify {host.name}.snapshot"))
        for example in (stop, restore, start):
            concurrently(example)

        for name in writers:
            eventually(lambda name=name: m1.run(f"kubectl logs {name}") in recovered(name), f"{name} recovers", 120)
        assert m1.run("kubus member list -o json").count('"votes": true') == 3
        watch = f"/api/v1/configmaps?watch=1&timeoutSeconds=10&resourceVersion={lost}"
        assert '"code":410' in m1.run(f"kubectl get --raw '{watch}'")


@pytest.mark.parametrize("cluster", ["simulated"], indirect=True)
def test_a_service_takes_scheduled_snapshots_and_reports_failures(cluster: Cluster, tmp_path: Path):
    settings, commands = examples("backup.md", "Scheduled snapshots")
    directory, copies = tmp_path / "snapshots", tmp_path / "copies"
    settings = settings.replace("  enabled: true\n", f"  directory: {directory}\n").replace("/mnt/backups", str(copies))
    cluster.config.write_text(f"{SIMULATED_CONFIG}{settings.replace('86400', '2')}\n")
    journal = tmp_path / "journal"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd, journal.open("w") as output:
        systemd.bind(f"\0{cluster.data_dir.name}")
        environment = cluster.environment() | {"NOTIFY_SOCKET": f"@{cluster.data_dir.name}"}
        command = installed.command("up", "--config", str(cluster.config))
        with subprocess.Popen(command, env=environment, stdout=output, stderr=output) as service:
            try:
                eventually(lambda: "The scheduled snapshot failed" in journal.read_text(), "the hook fails", 90)
                assert "but the hook sh exited with status 1" in cluster.kubus("status").stderr
                assert "the hook sh" in json.loads(cluster.kubus("status", "-o", "json").stdout)["snapshot_problem"]
                copies.mkdir()
                eventually(
                    lambda: not schedule_status.read_schedule_status(cluster.data_dir).error,
                    "the next one succeeds",
                    90,
                )
                assert "snapshot" not in cluster.kubus("status").stderr
                saved, *listing = Terminal(cluster, tmp_path).type(commands).splitlines()
                file = Path(saved.split()[1].rstrip(":"))
                assert file.name in os.listdir(copies) and any(line.startswith(str(file)) for line in listing)
            finally:
                service.terminate()
