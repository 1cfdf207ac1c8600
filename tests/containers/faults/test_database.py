"""A three-member StatefulSet with claims and a disruption budget never runs a member twice at the same time.

Each member holds a file lock on its volume, and writes a marker if the lock is already held.
"""

import os
import re
import signal
import subprocess
from collections.abc import Iterator

import pytest

from tests.containers.faults.control import Control
from tests.judges.conformance.access import Api, Object, Refused
from tests.judges.conformance.pods import Space, container, is_ready, pod, space_of
from tests.judges.conformance.servers import MACHINE, MOUNTS
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(400)]

SETS = "apps/v1/statefulsets"
BUDGETS = "policy/v1/poddisruptionbudgets"
MEMBER = """
exec 9>/data/lock
chroot /machine flock -n 9 || touch /data/twice
echo "$RELEASE" >>/data/starts
trap "exit 0" TERM
sleep 1000000 & wait
"""


def database() -> Iterator[tuple[str, Object]]:
    """Yield each object with its resource."""
    selector = {"matchLabels": {"app": "db"}}
    ports = [{"port": 5432}]
    service = {"clusterIP": "None", "selector": {"app": "db"}, "ports": ports}
    yield "services", {"kind": "Service", "metadata": {"name": "db"}, "spec": service}
    budget = {"selector": selector, "maxUnavailable": 1}
    yield BUDGETS, {"kind": "PodDisruptionBudget", "metadata": {"name": "db"}, "spec": budget}
    env = [{"name": "RELEASE", "value": "1"}]
    member = container(MEMBER, env=env, volumeMounts=[*MOUNTS, {"name": "data", "mountPath": "/data"}])
    of_pod = {**pod(member, volumes=MACHINE)["spec"], "restartPolicy": "Always"}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    spec = {
        "replicas": 3,
        "serviceName": "db",
        "selector": selector,
        "template": {"metadata": {"labels": {"app": "db"}}, "spec": of_pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    yield SETS, {"kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec}


class Database:
    def __init__(self, cluster: Cluster, space: Space):
        self._cluster, self._space = cluster, space
        for resource, made in database():
            space.create(resource, made)

    def ready(self) -> list[str]:
        """Return the UIDs of the ready members."""
        pods = self._space.list("pods", "app=db")
        return [one["metadata"]["uid"] for one in pods if is_ready(one) and "deletionTimestamp" not in one["metadata"]]

    def is_whole(self) -> bool:
        found = self._space.get(SETS, "db")
        status = found["status"]
        return (
            len(self.ready()) == status["readyReplicas"] == status["updatedReplicas"] == 3
            and status["observedGeneration"] == found["metadata"]["generation"]
        )

    def starts(self) -> list[list[str]]:
        """Return the versions that ran on each volume, and check that no two members shared one."""
        volumes = self._cluster.data_dir / "volumes"
        assert list(volumes.glob("*/twice")) == []
        return [path.read_text().split() for path in volumes.glob("*/starts")]


@pytest.fixture
def control(own_real_cluster: Cluster) -> Iterator[Control]:
    control = Control(own_real_cluster)
    yield control
    control.close()


def strike(control: Control, *names: str) -> None:
    """Kill these actors together, and wait until all of them serve again."""
    pids = {name: control.serving(name) for name in names}
    for pid in pids.values():
        os.kill(pid, signal.SIGKILL)
    for name, pid in pids.items():
        control.serving(name, pid)


def drain_until_refused(cluster: Cluster, namespace: str) -> set[str]:
    """Run `kubectl drain` until it has evicted one member, and return the two that the budget has protected."""
    command = cluster.inside(["kubectl", "-n", namespace, "drain", "w1", "--pod-selector=app=db", "--timeout=120s"])
    output = ""
    with subprocess.Popen(
        command, env=cluster.environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as drain:
        for line in drain.stdout:
            output += line
            evicted = set(re.findall(r"(db-\d) evicted", output))
            protected = set(re.findall(r"(db-\d).*violate the pod's disruption budget", output)) - evicted
            if evicted and len(protected) == 2:
                drain.kill()
                return protected
    pytest.fail(f"the budget did not stop the drain after one eviction:\n{output}")


def test_no_member_runs_twice_under_faults(own_real_cluster: Cluster, control: Control):
    cluster = own_real_cluster
    with space_of(Api(cluster), "database") as space:
        db = Database(cluster, space)
        eventually(db.is_whole, "all members serve", 90)

        cluster.kubectl("-n", space.name, "set", "env", "statefulset/db", "RELEASE=2")
        eventually(lambda: len(db.ready()) < 3, "the update has begun", 30)
        strike(control, "kubelet@w1", "controller-manager@m1")
        eventually(db.is_whole, "the update is done", 120)
        eventually(lambda: all("2" in seen for seen in db.starts()), "each new member has recorded its start")
        assert [seen[0] + seen[-1] for seen in db.starts()] == ["12"] * 3, "each has kept its claim"

        before = set(db.ready())
        eventually(lambda: space.get(BUDGETS, "db")["status"]["disruptionsAllowed"] == 1, "the budget is up to date")
        protected = drain_until_refused(cluster, space.name)
        eventually(lambda: space.get(BUDGETS, "db")["status"]["currentHealthy"] == 2, "the budget counts two members")
        for name in protected:  # as kubectl would after five seconds
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            with pytest.raises(Refused, match="violate the pod's disruption budget"):
                space.api.json("POST", f"/api/v1/namespaces/{space.name}/pods/{name}/eviction", eviction)
        assert len(before & set(db.ready())) == 2, "one may go, and no more"
        cluster.kubectl("uncordon", "w1")
        eventually(db.is_whole, "the third is back", 60)

        space.delete("pods", "db-1")
        strike(control, *control.actors())
        eventually(db.is_whole, "all members serve again", 60)
        assert len(db.starts()) == 3
