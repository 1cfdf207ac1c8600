"""etcd keeps its writes through partitions, kills and power losses. Usage: python etcd_writes.py SEED"""

import sys
from pathlib import Path

import etcd3gw

import kubus

workload = kubus.Workload(
    connect=lambda member: etcd3gw.client(member.host, api_path="/v3/"),
    write=lambda db, value: db.put(f"values/{value}", str(value)),
    read=lambda db: [value for value, _ in db.get_prefix("values/")],
    rate=10,
)
kinds = ["partition", "kill-container", "power-loss"]
faults: dict = {"faults": kinds, "targets": ["minority", "majority", "all"], "fault_duration_s": 5}
with kubus.temporary_cluster(nodes="real") as cluster:
    cluster.run("sh", "build-image", "etcd")
    cluster.apply("etcd.yaml")
    cluster.wait()
    run = cluster.chaos(pods="app=etcd", workload=workload, duration_s=30, seed=int(sys.argv[1]), **faults)
Path("report.html").write_text(run.html())
print(run.result)
sys.exit(0 if run else 1)
