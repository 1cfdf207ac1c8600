"""Seconds until a new DaemonSet runs on both workers of `ha`, while a fault of the master m2 lasts.

Each row has a new simulated cluster. Exits with 1 if a row misses its target. Needs a quiet machine.
With the argument `fast-takeover`, the clusters have the guide's short Lease, and no row may wait longer for it.
"""

import contextlib
import itertools
import logging
import sys
import time
from importlib.resources import files

import yaml

import kubus
from tests.support.pages import examples
from tests.support.polling import eventually

GIVE_UP_S = 35
TARGET_S = {"m1": 5, "m2": 20}  # by the holder of the Leases, which last 15 s
FAST_TARGET_S = {"m1": 5, "m2": 5}
ROLES = ("scheduler", "controller-manager")
FAULTS = {
    "down": lambda cluster: cluster.keep_down("m2"),
    "paused": lambda cluster: cluster.pause("m2"),
    "isolated": lambda cluster: cluster.isolate("m2"),
    "split from the other masters": lambda cluster: cluster.partition_actors("m2", ["m1", "m3"]),
    "split from Raft's leader": lambda cluster: cluster.partition_actors("m2", "m1"),
    "API server split from the datastore": lambda cluster: cluster.partition_actors("apiserver@m2", "state"),
}
TEMPLATE = {"metadata": {"labels": {"app": "new"}}, "spec": {"containers": [{"name": "main", "image": "any"}]}}
SPEC = {"selector": {"matchLabels": {"app": "new"}}, "template": TEMPLATE}


def place_leaders(cluster, holder):
    with cluster.keep_down([f"{role}@{node}" for role in ROLES for node in ("m1", "m2", "m3") if node != holder]):
        eventually(lambda: all(cluster.status()[f"{role}@{holder}"].leader for role in ROLES), f"{holder} leads", 60)
    while (leader := cluster.leader("state")).node != "m1":
        cluster.call(leader, "move_leader", to="state@m1")
    cluster.crash("kubelet")  # so that each is on the API server that it prefers


def measure(config, fault, holder):
    with kubus.temporary_cluster(config, nodes="simulated") as cluster:
        place_leaders(cluster, holder)
        client = cluster.through("m3")
        with fault(cluster):
            began = time.monotonic()
            client.create({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "new"}, "spec": SPEC})
            while (waited_s := time.monotonic() - began) < GIVE_UP_S:
                with contextlib.suppress(kubus.BusError):
                    if [pod["status"]["phase"] for pod in client.objects("pods", "default")] == ["Running"] * 2:
                        break
                time.sleep(0.1)
            return waited_s


def main() -> None:
    if sys.argv[1:] not in ([], ["fast-takeover"]):
        sys.exit("the only argument is fast-takeover")
    config, targets_s = "ha", TARGET_S
    if sys.argv[1:]:
        (settings,) = examples("machines.md", "Fast takeover")
        config = yaml.safe_load((files("kubus") / "configs" / "ha.yaml").read_text()) | yaml.safe_load(settings)
        targets_s = FAST_TARGET_S
    logging.getLogger("kubus").setLevel("ERROR")
    rows, met = list(itertools.product(FAULTS, TARGET_S)), 0
    for name, holder in rows:
        waited_s = measure(config, FAULTS[name], holder)
        met += waited_s <= targets_s[holder]
        result = f"{'over ' if waited_s >= GIVE_UP_S else ''}{waited_s:.1f} s"
        print(f"{name:36} Leases on {holder}: {result}; target {targets_s[holder]} s", flush=True)
    print(f"{met} of {len(rows)} rows meet their target")
    sys.exit(met < len(rows))


if __name__ == "__main__":
    main()
