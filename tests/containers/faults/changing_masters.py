"""A cluster of separate machines whose control-plane nodes change, by the commands of docs/guides/machines.md."""

import itertools
import json
from collections.abc import Iterator
from contextlib import contextmanager

from tests.containers.e2e.machines_guide import FIRST_CONFIG, START
from tests.containers.faults.api_history import Clients, Door
from tests.support.hosts import Hosts
from tests.support.polling import eventually

SHORT_LEASE = "controllers: {lease_duration_s: 6, renew_deadline_s: 5, retry_period_s: 1}"  # enough on a busy machine
RESIDENT = """
apiVersion: v1
kind: Pod
metadata: {name: resident}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: kubus.local/toolbox:latest, command: [sleep, "86400"]}]
"""
DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: main, image: kubus.local/toolbox:latest, command: [sleep, "86400"]}]
"""


class ChangingCluster:
    """It begins with the control-plane node m1 and the worker w1. No command but kubectl runs on the worker."""

    def __init__(self, hosts: Hosts, settings: str = SHORT_LEASE) -> None:
        self.hosts, self.masters, self.worker = hosts, ["m1"], hosts["w1"]
        self._numbers = itertools.count(1)
        (self.worker.directory / "cluster.yaml").write_text(f"{FIRST_CONFIG}\n{settings}\n")
        hosts.type(START)
        self.add_worker("w1")
        self.run("kubus kubeconfig -o admin.conf")

    def run(self, line: str, **options) -> str:
        """Run a command on the newest control-plane machine."""
        return self.hosts[self.masters[-1]].run(line, **options)

    def add_worker(self, name: str) -> None:
        self.run(f"kubus node add {name} --address {self.hosts[name].address} -o {name}.bundle")
        self.hosts[name].run(f"kubus up --bundle {name}.bundle --detach")

    def add(self, *names: str) -> None:
        for name in names:
            self.run(f"kubus node add {name} --control-plane --address {self.hosts[name].address} -o {name}.bundle")
            self.hosts[name].run(f"kubus up --bundle {name}.bundle --detach")
            self.masters.append(name)

    def remove(self, name: str) -> str:
        self.masters.remove(name)
        return self.run(f"kubus node remove {name} 2>&1")

    def control_plane(self) -> dict:
        return json.loads(self.run("kubus status -o json 2>/dev/null", status=None))["control_plane"]

    def wait_until_whole(self) -> None:
        count = len(self.masters)
        whole = {"nodes": count, "may_fail": (count - 1) // 2, "is_degraded": False, "reasons": [], "unchecked": []}

        def is_whole() -> bool:
            assert self.control_plane() == whole
            return True

        eventually(is_whole, f"{self.masters} are healthy", 60)

    def start_pod(self) -> None:
        """This needs the worker's balancer and kubelet, the controller manager and the scheduler."""
        name = f"new-{next(self._numbers)}"
        manifest, available = DEPLOYMENT.replace("NAME", name), "-o jsonpath={.status.availableReplicas}"
        eventually(lambda: self.worker.run("kubectl apply --validate=false -f -", stdin=manifest), "it is accepted", 60)
        eventually(lambda: self.worker.run(f"kubectl get deployment {name} {available}") == "1", "its Pod runs", 90)
        eventually(lambda: self.worker.run(f"kubectl delete deployment {name} --ignore-not-found") or True, "it goes")

    def survive_loss_of(self, *names: str) -> None:
        """Cut each machine off in turn, and start a Pod meanwhile."""
        for name in names:
            self.wait_until_whole()
            self.worker.network.cut(name)
            try:
                self.start_pod()
            finally:
                self.worker.network.mend(name)
        self.wait_until_whole()

    def _worker_processes(self) -> dict[str, int]:
        status = json.loads(self.worker.run("kubus status --local -o json"))
        return {each["name"]: each["pid"] for each in status["actors"]}

    @contextmanager
    def undisturbed(self) -> Iterator[None]:
        """Check that no write of the block is lost, and that the worker's processes and its Pod keep running."""
        eventually(lambda: self.worker.run("kubectl apply -f -", stdin=RESIDENT), "the Pod is accepted")
        self.worker.run("kubectl wait pod resident --for=condition=Ready --timeout=120s")
        identity = "kubectl get pod resident -o jsonpath='{.metadata.uid} {.status.containerStatuses[0].containerID}'"
        before = self.worker.run(identity), self._worker_processes()
        clients = Clients(Door(self.worker.directory / "admin.conf", self.worker.namespace), rest_s=0.2)
        with clients.working() as history:
            yield
            eventually(lambda since=history.successes[-1][0]: history.has_served_all(since), "all clients are served")
        assert history.acknowledged
        assert history.wrong(clients.stored()) == []
        assert (self.worker.run(identity), self._worker_processes()) == before
        assert self.worker.run("kubectl exec resident -- echo alive") == "alive\n"
        addresses = sorted(self.hosts[name].address for name in self.masters)
        listed = "kubectl get endpointslice kubernetes -o jsonpath='{.endpoints[*].addresses[0]}'"
        eventually(lambda: sorted(self.worker.run(listed).split()) == addresses, "Pods use the present API servers")
