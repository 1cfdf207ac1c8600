"""PostgreSQL survives a power loss with synchronous_commit=on. Usage: python postgres_commits.py SEED on|off"""

import sys
from pathlib import Path

import psycopg

import kubus

options = f"-c synchronous_commit={sys.argv[2]}"
workload = kubus.Workload(
    connect=lambda member: psycopg.connect(host=member.host, user="postgres", options=options, autocommit=True),
    setup=lambda db: db.execute("SET synchronous_commit = on; CREATE TABLE IF NOT EXISTS numbers (value bigint)"),
    write=lambda db, value: db.execute("INSERT INTO numbers VALUES (%s)", [value]),
    read=lambda db: db.execute("SELECT value FROM numbers").fetchall(),
)
faults: dict = {"faults": ["power-loss"], "fault_duration_s": 1}
with kubus.temporary_cluster(nodes="real") as cluster:
    cluster.run("sh", "build-image", "postgres", "initdb")
    cluster.apply("postgres.yaml")
    cluster.wait()
    run = cluster.chaos(pods="app=postgres", workload=workload, duration_s=15, seed=int(sys.argv[1]), **faults)
Path("report.html").write_text(run.html())
print(run.result)
sys.exit(0 if run else 1)
