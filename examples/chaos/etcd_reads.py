"""etcd's serializable reads can be stale. Usage: python etcd_reads.py SEED serializable|default"""

import sys
from pathlib import Path

import etcd3gw

import kubus

workload = kubus.Workload(
    model="register",
    connect=lambda member: etcd3gw.client(member.host, api_path="/v3/"),
    write=lambda db, key, value: db.put(key, str(value)),
    read=lambda db, key: db.get(key, serializable={"default": None, "serializable": True}[sys.argv[2]]),
    rate=10,
)
faults: dict = {"faults": ["partition"], "targets": ["minority"], "fault_duration_s": 8}
with kubus.temporary_cluster(nodes="real") as cluster:
    cluster.run("sh", "build-image", "etcd")
    cluster.apply("etcd.yaml")
    cluster.wait()
    run = cluster.chaos(pods="app=etcd", workload=workload, duration_s=20, seed=int(sys.argv[1]), **faults)
Path("report.html").write_text(run.html())
print(run.result)
sys.exit(0 if run else 1)
