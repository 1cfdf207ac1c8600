"""Kills and partitions the operator and the datastore. Run `python run_chaos.py [SEED]` in this directory."""

import sys

import kubus

seed = int(sys.argv[1]) if len(sys.argv) > 1 else 0
with kubus.temporary_cluster("cluster.yaml", nodes="simulated") as cluster:
    cluster.apply("install.yaml")
    cluster.wait(cluster.apply("sample.yaml"), condition="Ready")
    run = cluster.chaos(seed=seed, duration_s=20, faults=["kill", "partition"], actors=["cronjobs", "state"])
print(run.result)
sys.exit(0 if run else 1)
