"""Redis with Sentinel loses writes when its primary is partitioned. Usage: python redis_sentinel.py SEED"""

import sys
from pathlib import Path

import redis

import kubus

workload = kubus.Workload(
    connect=lambda member: redis.Redis(member.host),
    write=lambda db, value: db.sadd("values", value),
    read=lambda db: db.smembers("values"),
    failures=(redis.ReadOnlyError,),  # a replica refuses writes
    waive=["fresh-reads"],  # and lags behind the primary
)
faults: dict = {"faults": ["partition"], "leader": lambda db: db.role()[0] == b"master", "fault_duration_s": 15}
with kubus.temporary_cluster(nodes="real") as cluster:
    cluster.run("sh", "build-image", "redis-server", "redis-cli")
    cluster.apply("redis.yaml")
    cluster.wait()
    run = cluster.chaos(pods="app=redis", workload=workload, duration_s=18, seed=int(sys.argv[1]), **faults)
Path("report.html").write_text(run.html())
print(run.result)
sys.exit(0 if run else 1)
