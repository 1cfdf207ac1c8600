"""`kubus actor` and `kubus status --watch` on a cluster of real processes."""

import itertools
import json
import re
import signal
import subprocess
from contextlib import contextmanager

import pytest

import kubus
from kubus.cluster import exits

pytestmark = pytest.mark.processes


@contextmanager
def watching(cluster, *options):
    command = cluster.command("status", "--watch", "--interval=0.1", *options)
    with subprocess.Popen(command, env=cluster.environment(), stdout=subprocess.PIPE, text=True) as watch:
        try:
            yield watch.stdout
        finally:
            watch.send_signal(signal.SIGINT)
            watch.communicate(timeout=30)
    assert watch.returncode == 0


def test_a_stopped_scheduler_binds_nothing_until_it_is_started(simulated_cluster):
    cluster = simulated_cluster
    assert "no actor nobody" in cluster.kubus("actor", "stop", "scheduler", "nobody", status=1).stderr
    assert cluster.actor("scheduler@m1")["restarts"] == 0
    assert cluster.kubus("actor", "stop", "scheduler").stdout == "scheduler@m1 is stopped\n"
    cluster.kubectl("run", "late", "--image=app")
    cluster.settle()
    assert "nodeName" not in cluster.get("pod", "late")["spec"]
    (hold,) = json.loads(cluster.kubus("status", "-o", "json", status=1).stdout)["supervisor"]["holds"]
    assert hold["names"] == ["scheduler@m1"]
    with watching(cluster) as lines:
        row = next(line for line in lines if line.startswith("scheduler"))
    assert re.match(r"scheduler@m1 +stopped +- +0( +-){5} +on request; run `kubus actor start", row)
    assert cluster.kubus("actor", "start", "scheduler").stdout == "scheduler@m1 is serving\n"
    cluster.settle()
    assert cluster.get("pod", "late")["spec"]["nodeName"]


def test_a_stopped_datastore_is_named_by_what_depends_on_it(simulated_cluster):
    cluster = simulated_cluster
    cluster.kubus("actor", "stop", "state")
    assert "no quorum: no response from state@m1" in cluster.kubus("status", status=1).stdout
    with kubus.connect(cluster.data_dir) as client:
        assert "state@m1" in client.call("apiserver", "quorum")["problem"]
    cluster.kubus("actor", "stop", "apiserver")
    late = cluster.kubus("actor", "start", "apiserver", "--timeout=0.2", status=exits.NOT_READY)
    assert "these actors are stopped: state@m1" in late.stderr
    cluster.kubus("actor", "start", "apiserver", "state")


def test_a_node_stands_for_all_its_actors(simulated_cluster):
    stopped = simulated_cluster.kubus("actor", "stop", "m1").stdout
    roles = ("apiserver", "controller-manager", "scheduler", "state")
    assert sorted(stopped.splitlines()) == [f"{role}@m1 is stopped" for role in roles]
    assert simulated_cluster.kubus("actor", "start", "m1").stdout == stopped.replace("stopped", "serving")


def test_watch_measures_rates_from_its_second_refresh(simulated_cluster):
    with watching(simulated_cluster, "-o", "json") as lines, kubus.connect(simulated_cluster.data_dir) as client:
        rows = (row for line in lines for row in json.loads(line)["actors"] if row["role"] == "apiserver")
        first = next(rows)
        assert first["cpu_percent"] is first["requests_per_s"] is None
        for _ in range(100):
            client.get("namespace/default")
        assert any(row["cpu_percent"] and row["requests_per_s"] for row in itertools.islice(rows, 200))
