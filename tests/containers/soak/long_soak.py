"""Runs rounds of work in a cluster with containers. KUBUS_SOAK_ROUNDS makes the soak longer."""

import os
import random
from pathlib import Path

import pytest

import kubus
from tests.containers.soak import churn, growth, usage
from tests.containers.soak.instrumented import soak_leaks
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

SEED = int(os.environ.get("KUBUS_TEST_SEED", "1"))
ROUNDS = int(os.environ.get("KUBUS_SOAK_ROUNDS", "13"))
WARM_UP_ROUNDS = len(churn.DELETIONS) + 1
CONFIG = f"""
name: soak
apiserver: {{bind: {NODE_ADDRESS}, event_ttl_s: 2, history_size_mb: 1}}
state: {{compact_every_s: 1}}
nodes:
  m1:
    roles: [state, apiserver, scheduler, controller-manager]
  w1:
    roles: [kubelet, proxy, dns]
    runtime: containerd
    kubelet: {{max_container_restart_period_s: 1}}
"""

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(60 * (WARM_UP_ROUNDS + ROUNDS))]


class InstrumentedCluster(Cluster):
    def environment(self) -> dict[str, str]:
        return super().environment() | {"PYTHONPATH": str(Path(soak_leaks.__file__).parent)}


def wait_until_forgotten(client: kubus.Cluster) -> None:
    """Wait until the round's objects are deleted, its Events have expired, and both are compacted."""

    def are_gone() -> bool:
        for resource in ("pods", "namespaces", "persistentvolumes", "customresourcedefinitions", "events"):
            left = [obj["metadata"]["name"] for obj in client.objects(resource) if "soak" in str(obj)]
            assert not left, f"{resource}: {left}"
        return True

    def revision(field: str) -> int:
        return client.call("state", "state.status")[field]

    eventually(are_gone, "the objects are gone", churn.LIMIT_S, interval_s=0.5, retry_on=(AssertionError,))
    last = revision("revision")
    eventually(lambda: revision("compact_revision") >= last, "a compaction", churn.LIMIT_S)
    client.call("state", "state.defragment")


def soak(warm_up_rounds: int, rounds: int) -> list[growth.Leak]:
    need_real()
    cluster, choices, samples = InstrumentedCluster(real=True, config=CONFIG), random.Random(SEED), []
    try:
        cluster.up()
        with kubus.connect(cluster.data_dir) as client:
            churn.start_resident_pod(client)
            for number in range(warm_up_rounds + rounds):
                churn.run_round(cluster, client, choices, number)
                wait_until_forgotten(client)
                samples.append(usage.measure(cluster, client))
            restarted = [name for name, actor in client.status().items() if actor.restarts]
            assert not restarted, "a restart hides leaks"
    except Exception:
        print(cluster.picture())
        raise
    finally:
        cluster.purge()
        cluster.forget()
    return growth.find_leaks(samples[warm_up_rounds:])


def test_nothing_grows_with_the_work_done():
    leaks = soak(WARM_UP_ROUNDS, ROUNDS)
    assert not leaks, "\n".join([f"with the seed {SEED}, these grow from round to round:", *map(str, leaks)])


def test_each_measure_finds_a_planted_leak(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv(soak_leaks.VARIABLE, "1")
    owners = {
        "resident bytes": "kubelet@w1",
        "heap blocks": "kubelet@w1",
        "collection entries": f"kubelet@w1 {soak_leaks.MODULE}.KubeletActor.planted",
        "descriptors": "kubelet@w1",
        "mounts": "w1",
        "cgroups": "w1",
        "series": "kubelet@w1 planted",
        "files": "DATA/nodes/w1/planted",
        "file bytes": "DATA/nodes/w1/planted",
    }
    found = {(leak.measure, leak.owner) for leak in soak(1, growth.MIN_SAMPLES)}
    assert [measure for measure in growth.MEASURES if (measure, owners[measure]) not in found] == []
