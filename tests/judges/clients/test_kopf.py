"""A kopf operator manages a custom resource across crashes of the API server and of the operator."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(300)]

HERE = Path(__file__).parent


class Operator:
    """A `kopf run` process and its output so far."""

    def __init__(self, cluster: Cluster, namespace: str, output: Path) -> None:
        self._cluster, self._namespace, self._output = cluster, namespace, output
        self._process: subprocess.Popen | None = None

    def start(self) -> None:
        script = str(HERE / "operator_of_sites.py")
        command = [sys.executable, "-m", "kopf", "run", "--standalone", "-n", self._namespace, script]
        with self._output.open("a") as output:
            self._process = subprocess.Popen(
                command, stdout=output, stderr=subprocess.STDOUT, env=self._cluster.environment()
            )

    def stop(self) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.wait(30)
            self._process = None

    def kill(self) -> None:
        assert self._process is not None
        self._process.kill()
        self._process.wait()
        self._process = None

    def reports(self) -> list[str]:
        lines = self._output.read_text().splitlines()
        return [line.removeprefix("SAID ") for line in lines if line.startswith("SAID ")]

    def wait(self, line: str, count: int = 1) -> None:
        try:
            eventually(lambda: self.reports().count(line) >= count, f"the operator reports {line!r}", 60)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self._output.read_text()[-8000:]}") from error


@pytest.fixture
def operator(cluster: Cluster, namespace: str, tmp_path: Path) -> Iterator[Operator]:
    cluster.kubectl("apply", "-f", str(HERE / "sites.yaml"))
    cluster.kubectl("wait", "--for=condition=established", "crd/sites.clients.example.com", "--timeout=10s")
    operator = Operator(cluster, namespace, tmp_path / "operator.log")
    operator.start()
    yield operator
    operator.stop()


def site(name: str, replicas: int) -> str:
    made = {"apiVersion": "clients.example.com/v1", "kind": "Site", "metadata": {"name": name}}
    return json.dumps({**made, "spec": {"replicas": replicas}})


def test_operator_manages_a_resource_across_crashes(cluster: Cluster, namespace: str, operator: Operator):
    here = ("-n", namespace)

    def ready(name: str, count: int) -> bool:
        status = cluster.get(*here, "site", name)["status"]
        return status["ready"] == count

    def remembered(name: str) -> int:
        annotations = cluster.get(*here, "site", name)["metadata"]["annotations"]
        return json.loads(annotations["kopf.zalando.org/last-handled-configuration"])["spec"]["replicas"]

    cluster.kubectl(*here, "apply", "-f", "-", stdin=site("a", 2))
    operator.wait("created a")
    operator.wait("kept a")
    eventually(lambda: ready("a", 2), "two replicas are reported")
    eventually(lambda: cluster.get(*here, "site", "a")["status"]["create"] == {"replicas": 2}, "its result is stored")
    made = cluster.get(*here, "site", "a")
    assert made["metadata"]["finalizers"] == ["clients.example.com/finalizer"]
    owner = cluster.get(*here, "deployment", "a")["metadata"]["ownerReferences"][0]
    assert (owner["kind"], owner["uid"], owner["controller"]) == ("Site", made["metadata"]["uid"], True)

    cluster.kubectl(*here, "patch", "site", "a", "--type=merge", "-p", '{"spec": {"replicas": 3}}')
    operator.wait("scaled a 2 3")
    eventually(lambda: ready("a", 3), "three replicas are reported")
    eventually(lambda: remembered("a") == 3, "the operator has stored that, too")

    # The API server dies: the operator goes on with the next one.
    before = cluster.actor("apiserver@m1")["pid"]
    cluster.kubus("kill", "apiserver@m1", "--signal", "KILL")
    eventually(lambda: cluster.actor("apiserver@m1")["pid"] != before, "a new API server")
    eventually(lambda: cluster.kubectl(*here, "apply", "-f", "-", stdin=site("a", 4)), "the site is applied")
    operator.wait("scaled a 3 4")
    eventually(lambda: remembered("a") == 4, "the operator has stored what it has done")

    # The operator dies, and what changes meanwhile is not lost.
    operator.kill()
    cluster.kubectl(*here, "apply", "-f", "-", stdin=site("a", 1))
    cluster.kubectl(*here, "apply", "-f", "-", stdin=site("b", 1))
    operator.start()
    operator.wait("resumed a")
    operator.wait("scaled a 4 1")
    operator.wait("created b")
    eventually(lambda: ready("a", 1) and ready("b", 1), "both sites are ready")

    # A deletion waits for the finalizer, whose handler first fails; then the children go too.
    cluster.kubectl(*here, "delete", "site", "a", "--timeout=30s")
    assert "deleted a" in operator.reports()
    eventually(
        lambda: cluster.kubectl(*here, "get", "deploy,rs,pods,services", "-l", "site=a", "-o", "name") == "",
        "what the site owned is gone",
    )
    operator.stop()
    cluster.kubectl(*here, "delete", "site", "b", "--wait=false")
    assert cluster.get(*here, "site", "b")["metadata"]["deletionTimestamp"]
    operator.start()
    cluster.kubectl(*here, "wait", "--for=delete", "site/b", "--timeout=30s")
    assert "deleted b" in operator.reports()
