"""A cluster of the latest release is upgraded machine by machine, and no request fails: `tox -e long`."""

import json
import re
from pathlib import Path

import pytest

from kubus.runtime.release import VERSION
from tests import releases
from tests.compatibility.upgrade import upgrade
from tests.containers.e2e.machines_guide import BEGIN, CONFIG, GROW, JOIN
from tests.containers.faults.api_history import Clients, Door
from tests.containers.faults.changing_masters import SHORT_LEASE, ChangingCluster
from tests.support.hosts import Host, Hosts, booted
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

CONTROL_PLANE, WORKERS = ("m1", "m2", "m3"), ("w1", "w2")

# The server counts its starts in a file on its volume. The client requests that file through a Service without pause.
WORKLOAD = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: server}, spec: {selector: {app: server}, ports: [{port: 8080}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: server}
spec:
  selector: {matchLabels: {app: server}}
  strategy: {type: Recreate}
  template:
    metadata: {labels: {app: server}}
    spec:
      terminationGracePeriodSeconds: 0
      nodeSelector: {kubernetes.io/hostname: w1}
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
      - name: server
        image: kubus.local/toolbox:latest
        command: [sh, -c, "echo start >>/data/starts; exec httpd -f -p 8080 -h /data"]
        volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {app: client}}
spec:
  nodeSelector: {kubernetes.io/hostname: w2}
  containers:
  - name: client
    image: kubus.local/toolbox:latest
    command: [sh, -c, 'until wget -qO- $0; do sleep 0.2; done; while sleep 0.1; do wget -qO- $0 || echo failed; done',
              'http://$(SERVER_SERVICE_HOST):8080/starts']
"""


def aborts_and_stalls(hosts: Hosts) -> str:
    """A balancer also aborts the connections of a healthy API server whose machine is busy."""
    logs = (log for host in hosts.values() for log in host.disk.glob("kubus/logs/*@*.log"))
    lines = (line for log in logs for line in log.read_text(errors="replace").splitlines())
    return "\n".join(line for line in lines if re.search(r'"connections": [1-9]|the event loop stalled', line))


def upgrade_under_load(hosts: Hosts, names: tuple[str, ...], door: Door) -> None:
    clients = Clients(door)
    with clients.working() as history:
        for name in names:
            assert f"last ran with Kubus {releases.LATEST} and now runs with Kubus {VERSION}" in upgrade(hosts[name])
    assert history.acknowledged
    assert history.failures == [], aborts_and_stalls(hosts)
    assert history.wrong(clients.stored()) == []


def api_endpoints(host: Host) -> list[str]:
    return host.run("kubectl get endpointslice kubernetes -o jsonpath='{.endpoints[*].addresses[0]}'").split()


def test_no_request_fails_and_no_container_restarts(tmp_path: Path):
    need_real()
    previous = releases.earlier(releases.LATEST, tmp_path)
    with booted((*CONTROL_PLANE, *WORKERS), previous) as hosts:
        m1, m2 = hosts["m1"], hosts["m2"]
        (m1.directory / "cluster.yaml").write_text(CONFIG)
        assert m1.run("kubus version").startswith(f"kubus {releases.LATEST}\n")
        for example in (BEGIN, GROW, JOIN):
            hosts.type(example)
        m1.run("kubus kubeconfig -o admin.conf && kubectl create secret generic password --from-literal=key=value")
        m1.run("kubectl apply -f -", stdin=WORKLOAD)
        eventually(lambda: "start" in m1.run("kubectl logs client"), "the client reaches the server", 120)

        kubeconfig = m1.directory / "admin.conf"
        upgrade_under_load(hosts, (*CONTROL_PLANE, "w1"), Door(kubeconfig, hosts["w2"].namespace))
        status = m1.run("kubus status")
        assert "kubelet@w1" in status
        assert "kubelet@w2" in status and "serving" in m1.run("kubus call kubelet@w2 control.health")
        upgrade_under_load(hosts, ("w2",), Door(kubeconfig, hosts["w1"].namespace))

        pods = json.loads(m1.run("kubectl get pods -o json"))["items"]
        assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods] == [0, 0]
        assert set(m1.run("kubectl logs client").split("start\n", 1)[1].split()) == {"start"}
        assert m1.run("kubectl get secret password -o jsonpath={.data.key} | base64 -d") == "value"
        m1.run("kubectl delete pod -l app=server && kubectl rollout status deployment/server --timeout=120s")
        starts = "kubectl exec deployment/server -- cat /data/starts"
        eventually(lambda: m1.run(starts).split() == ["start"] * 2, "the next Pod has the volume's data")

        eventually(lambda: len(api_endpoints(m2)) == 3, "all API servers are endpoints")
        m1.run("kubus down")
        assert api_endpoints(m2) == [m2.address, hosts["m3"].address]

        hosts["w1"].run("kubus down")
        for host in (m1, hosts["w1"]):
            host.installation = previous
            host.run("kubus up --detach")
        direct = f"kubectl --server https://{m1.address}:6444"
        assert m1.run(f"{direct} get secret password -o jsonpath={{.data.key}} | base64 -d") == "value"
        m1.run("kubectl delete pod -l app=server")
        eventually(lambda: m1.run(starts).split() == ["start"] * 3, "a Pod has the volume's data after the rollback")


def restart(host: Host, installation: releases.Installation, watched_from: Host) -> None:
    host.run("kubus down")
    host.installation = installation
    host.run("kubus up --detach")
    eventually(lambda: watched_from.run("kubus status"), f"{host.name} has caught up", 60)


def test_a_worker_learns_the_masters_that_came_after_it_and_keeps_them_in_a_rollback(tmp_path: Path):
    need_real()
    previous = releases.earlier(releases.LATEST, tmp_path)
    with booted((*CONTROL_PLANE, "m4", "w1"), previous) as hosts:
        cluster = ChangingCluster(hosts)
        (hosts["m1"].directory / "cluster.yaml").write_text(f"{CONFIG}\n{SHORT_LEASE}\n")
        hosts["m1"].run("kubus down")
        hosts.type(BEGIN)
        hosts.type(GROW)
        cluster.masters = list(CONTROL_PLANE)

        for name in CONTROL_PLANE:
            restart(hosts[name], releases.current(), watched_from=hosts["m1"])
        restart(hosts["w1"], releases.current(), watched_from=hosts["m1"])
        cluster.survive_loss_of("m1")
        hosts["m4"].installation = releases.current()
        hosts["m1"].power_off()
        cluster.remove("m1")
        cluster.add("m4")

        for name in (*cluster.masters, "w1"):
            restart(hosts[name], previous, watched_from=hosts["m2"])
        hosts["m2"].power_off()
        cluster.start_pod()
