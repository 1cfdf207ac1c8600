"""Replicated PostgreSQL on three machines, a client that writes to it all the time, and what can happen to them.

Every operation ends with `verify`: each replica holds every row that the client has had acknowledged.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests import releases
from tests.compatibility.upgrade import upgrade
from tests.containers.faults.api_history import Clients, Door
from tests.containers.postgresql.image import create_context, find_postgresql
from tests.support.hosts import Host, Hosts, booted
from tests.support.polling import eventually
from tests.support.report import excuse

HERE = Path(__file__).parent
NAMES = ("m1", "m2", "m3")
IMAGE = "kubus.local/patroni:test"
RECOVERY_S = 180.0  # for a failover after Patroni's TTL of 20 s, with crash recovery, on a busy machine
POLL_S = 1.0  # Patroni acts once per second, and each query takes CPU time from the recovery
ROLES = "[state, apiserver, scheduler, controller-manager, balancer, kubelet, proxy]"
CONFIG = f"""
name: postgresql
apiserver: {{port: 6444, shutdown_delay_s: 1}}
balancer: {{port: 6443}}
state: {{initial_members: [state@m1]}}
nodes:
  m1: {{roles: {ROLES}, address: 10.77.0.1}}
  m2: {{roles: {ROLES}, address: 10.77.0.2}}
  m3: {{roles: {ROLES}, address: 10.77.0.3}}
"""
MANIFEST = (HERE / "patroni.yaml").read_text()

ISOLATION = """
apiVersion: chaos-mesh.org/v1alpha1
kind: NetworkChaos
metadata: {name: isolate-primary}
spec: {action: partition, direction: both, mode: all, selector: {labelSelectors: {role: primary}}, duration: 45s}
"""
# `kubectl exec` does not use the Pod's network, so it also reaches an isolated primary.
AT_MOST_ONE_PRIMARY = f"""
sleep {POLL_S}
count=$(for n in 0 1 2; do kubectl exec db-$n -- psql -Atc 'SELECT pg_is_in_recovery()' & done | grep -cx f)
echo $count primaries
test $count -le 1
"""


class Database:
    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.admin = hosts["m1"]  # where kubectl runs
        self._commits = self.admin.directory / "commits"
        self._after_backup: set[int] = set()  # rows that a restore may drop
        self._writer: subprocess.Popen[bytes] | None = None

    def deploy(self, patroni_patch: str = "") -> None:
        m1, directory = self.admin, self.admin.directory
        (directory / "cluster.yaml").write_text(CONFIG)
        m1.run("kubus up --config cluster.yaml --only m1 --detach && kubus kubeconfig -o admin.conf")
        create_context(directory / "context", find_postgresql())
        if patroni_patch:
            with (directory / "context" / "patroni" / "patroni" / "ha.py").open("a") as module:
                module.write(patroni_patch)
        m1.run(f"kubus image build context {IMAGE} --output image.tar && kubus image import image.tar")
        for name in NAMES[1:]:
            self._join(self.hosts[name])
        m1.run("kubectl apply -f -", stdin=MANIFEST)
        self._wait_for_replication()
        assert sorted(self._nodes().values()) == list(NAMES)
        self._query(self.primary(), "CREATE TABLE rows (number bigint PRIMARY KEY)")
        self._write_from(m1)
        self.verify("deployment")

    def upgrade(self) -> None:
        before = self._containers()
        for name in NAMES:
            upgrade(self.hosts[name])
        self.verify("rolling upgrade")
        assert self._containers() == before
        nodes = self._nodes()
        self.admin.run("kubectl apply -f - && kubectl rollout status statefulset/db --timeout=200s", stdin=MANIFEST)
        self.verify("replacement of all Pods")
        assert set(self._containers()).isdisjoint(before)
        assert self._nodes() == nodes

    def drain(self) -> None:
        """The primary's Pod must wait for its machine, because no other one has its volume."""
        pod, node = self.primary(), self.primary_host().name
        self.admin.run(f"kubus node drain {node}")
        eventually(
            lambda: self._get(f"pods/{pod}")["status"]["conditions"][0]["reason"] == "Unschedulable",
            "the evicted Pod waits",
            RECOVERY_S,
        )
        self.verify("failover", replicas=2)
        self.admin.run(f"kubus node uncordon {node}")
        self.verify("drain")
        assert self._nodes()[pod] == node

    def chaos(self, seed: int, duration_s: int, options: str = "") -> None:
        """A run may be inconclusive only if a few failpoints were not reached, as in a standby controller manager."""
        host, file = self.primary_host(), f"chaos-{seed}.json"
        host.run(f"kubus chaos --seed {seed} --duration {duration_s} --timeline {file} {options} || test $? = 7")
        timeline = json.loads(host.run(f"cat {file}"))
        doubts = timeline["result"]["reasons"]
        unreached = re.compile(r"crash \S+ at failpoint .*: the fault did not take effect")
        assert all(map(unreached.fullmatch, doubts)), doubts
        excuse("unreached failpoints", doubts, limit=len(timeline["steps"]) // 4)
        self.verify("chaos")

    def isolate_primary(self, status: int) -> str:
        """Cut the primary off for longer than its lock lasts, and return the output of `kubus chaos`."""
        (self.admin.directory / "probe.sh").write_text(AT_MOST_ONE_PRIMARY)
        (self.admin.directory / "isolation.yaml").write_text(ISOLATION)
        output = self.admin.run("kubus chaos -f isolation.yaml --probe 'sh probe.sh' --gap 1", status=status)
        print(output)
        return output

    def cut_power(self) -> None:
        host = self.primary_host()
        host.power_off()
        host.boot()
        host.run("kubus up --detach")
        self.verify("power loss")

    def move_data_directory(self) -> None:
        host = self.primary_host()
        old, host.data_dir = host.data_dir, host.data_dir.with_name(f"{host.data_dir.name}-moved")
        host.run(f"kubus down --data-dir {old} && mv {old} {host.data_dir} && kubus up --detach")
        self.verify("moved data directory")

    def back_up_and_restore(self) -> None:
        """The client keeps writing, so the primary is saved last, as docs/guides/backup.md advises."""
        before, primary = self._acknowledged(), self.primary_host().name
        for name in sorted(NAMES, key=lambda name: name == primary):
            self.hosts[name].run(f"kubus snapshot save {name}.snapshot --volumes --images")
        self.hosts.on_each(NAMES, lambda host: host.run("kubus down --purge --yes"))
        self._after_backup |= self._acknowledged() - before
        for host in self.hosts.values():
            assert list(host.disk.glob("kubus*")) == []
        restore = "kubus snapshot restore {}.snapshot --state-from m1.snapshot"
        self.hosts.on_each(NAMES, lambda host: host.run(restore.format(host.name)))
        self.hosts.on_each(NAMES, lambda host: host.run("kubus up --detach"))
        self.verify("backup and restore")

    def lose_two_machines(self) -> list[Host]:
        """Lose the primary's machine and another one for good, and return them."""
        primary = self.primary_host()
        self.admin = survivor = next(host for host in reversed(self.hosts.values()) if host is not primary)
        self._write_from(survivor)
        self.verify("change of the client's machine")
        lost = [host for host in self.hosts.values() if host is not survivor]
        for host in lost:
            host.cut_power()
        for host in lost:
            host.power_off()
        eventually(lambda: "quorum" in survivor.run("kubus status", status=None), "the loss of quorum is shown")
        survivor.run("kubus down && kubus member reset && kubus up --detach")
        survivor.run(f"kubectl delete node {' '.join(host.name for host in lost)}")
        self.verify("loss of two machines", replicas=1)
        return lost

    def replace_machines(self, lost: list[Host]) -> None:
        """Add new machines. Their replicas get new volumes, and copy the data from the survivor."""
        primary = self.primary()
        for host in lost:
            host.replace()
            self._join(host, "--replace")
        for pod in {"db-0", "db-1", "db-2"} - {primary}:
            self.admin.run(f"kubectl delete --wait=false pvc/data-{pod} && kubectl delete pod/{pod}")
        self.verify("replacement of two machines")

    def verify(self, after: str, replicas: int = 3) -> None:
        self._wait_for_replication(replicas)
        before = len(self._acknowledged())
        eventually(lambda: len(self._acknowledged()) > before, f"writes succeed after the {after}", RECOVERY_S)
        wanted = self._acknowledged()

        def holds_all_rows() -> bool:
            members = [self.primary(), *self._standbys()]
            for pod in members:
                missing = wanted - set(map(int, self._query(pod, "SELECT number FROM rows").split()))
                assert not missing, f"{pod} lacks {len(missing)} of {len(wanted)} rows, from {min(missing)}"
            return len(members) == replicas

        eventually(holds_all_rows, f"every acknowledged row exists after the {after}", RECOVERY_S, interval_s=POLL_S)
        print(f"{time.strftime('%X')} {after}: {len(wanted)} acknowledged rows on {replicas} replicas")

    def primary(self) -> str:
        return self._get("configmaps/db-leader")["metadata"]["annotations"]["leader"]

    def primary_host(self) -> Host:
        return self.hosts[self._nodes()[self.primary()]]

    def stop_writing(self) -> None:
        if self._writer is not None:
            self._writer.kill()
            self._writer.wait()

    def describe(self) -> str:
        logs = "for n in 0 1 2; do kubectl logs db-$n --prefix | grep -v no.action | tail -25; done"
        commands = f"kubectl get pods,pvc,nodes -o wide; kubectl events | tail -20; {logs}"
        return self.admin.run(f"timeout 60 sh -c '{commands}'", status=None) if self.admin.is_on else ""

    def _join(self, host: Host, options: str = "") -> None:
        self.admin.run(f"kubus bundle create {host.name} {options} -o {host.name}.bundle")
        host.run(f"kubus up --bundle {host.name}.bundle --join --detach && kubus image import image.tar")

    def _write_from(self, host: Host) -> None:
        self.stop_writing()
        address = self._get("services/db")["spec"]["clusterIP"]
        first = time.time_ns() // 1000  # above every number of an earlier writer
        command = ["nsenter", f"--net=/var/run/netns/{host.namespace}", sys.executable, HERE / "writer.py"]
        environment = os.environ | {"PYTHONPATH": str(host.directory / "context" / "patroni")}
        with self._commits.open("a") as commits, (host.directory / "errors").open("a") as errors:
            self._writer = subprocess.Popen(
                [*command, address, str(first)], stdout=commits, stderr=errors, env=environment
            )

    def _acknowledged(self) -> set[int]:
        return set(map(int, self._commits.read_text().split("\n")[:-1])) - self._after_backup

    def _wait_for_replication(self, replicas: int = 3) -> None:
        def is_synchronous() -> bool:
            sync = self._get("configmaps/db-sync")["metadata"]["annotations"]
            recorded = sorted(filter(None, sync.get("sync_standby", "").split(",")))
            return len(recorded) == replicas - 1 and recorded == self._standbys()

        eventually(is_synchronous, f"a primary has {replicas - 1} synchronous standbys", RECOVERY_S, interval_s=POLL_S)

    def _standbys(self) -> list[str]:
        query = "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'"
        return sorted(self._query(self.primary(), query).split())

    def _query(self, pod: str, query: str) -> str:
        return self.admin.run(f'timeout 20 kubectl exec {pod} -- psql -Atc "{query}"')

    def _get(self, path: str) -> dict[str, Any]:
        """Return an object or a list of the default namespace, once it exists and the API is available."""
        client = Clients(Door(self.admin.directory / "admin.conf", self.admin.namespace))

        def fetch() -> dict[str, Any]:
            response = client.get(f"/api/v1/namespaces/default/{path}")
            assert response["kind"] != "Status", response
            return response

        return eventually(fetch, f"{path} exists", RECOVERY_S, interval_s=POLL_S)

    def _pods(self) -> list[dict]:
        return self._get("pods?labelSelector=app%3Ddb")["items"]

    def _nodes(self) -> dict[str, str]:
        return {pod["metadata"]["name"]: pod["spec"].get("nodeName", "") for pod in self._pods()}

    def _containers(self) -> list[str]:
        return [pod["status"]["containerStatuses"][0]["containerID"] for pod in self._pods()]


@contextmanager
def deployed(installation: releases.Installation, patroni_patch: str = "") -> Iterator[Database]:
    find_postgresql()
    with booted(NAMES, installation) as hosts:
        database = Database(hosts)
        try:
            database.deploy(patroni_patch)
            yield database
        except BaseException:
            print(database.describe())
            raise
        finally:
            database.stop_writing()
