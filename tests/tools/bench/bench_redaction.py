"""`kubus problems` beside Helm's release records: python -m tests.tools.bench.bench_redaction

The command explains one broken Deployment, in turn without and with the records in its namespace. The exit status is 1
if they raise its time or its peak memory above the target, or if they delay the end of a `wait` that times out.
"""

import base64
import os
import statistics
import subprocess
import sys
import time

import pytest

import kubus
from kubus.api.meta import Object
from tests.support.cluster import Cluster
from tests.tools.bench.bench_problems import deployment
from tests.tools.bench.bench_simulated import CONFIG

MAX_RATIO = 1.2
WAIT_S = 1.0
RECORDS, RECORD_BYTES, ROUNDS, RUNS = 100, 300_000, 2, 3
# A child inherits the peak memory of its parent, so a small process starts the command.
MEASURE = """
import resource, subprocess, sys, time
began_s = time.monotonic()
assert b"default/app" in subprocess.run(sys.argv[1:], stdout=subprocess.PIPE).stdout
print(time.monotonic() - began_s, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 1024)
"""


def release_record(number: int) -> Object:
    head = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"sh.helm.release.v1.app.v{number}"}}
    release = base64.b64encode(os.urandom(RECORD_BYTES * 3 // 4)).decode()
    return head | {"type": "helm.sh/release.v1", "stringData": {"release": release}}


def measure(cluster: Cluster, client: kubus.Cluster) -> list[float]:
    began_s = time.monotonic()
    with pytest.raises(kubus.WaitError):
        client.wait("deployments", "app", timeout_s=WAIT_S)
    waited_s = time.monotonic() - began_s
    command = [sys.executable, "-c", MEASURE, *cluster.command("problems")]
    return [*map(float, subprocess.check_output(command, env=cluster.environment()).split()), waited_s]


def main() -> int:
    cluster, without, beside = Cluster(real=False, config=CONFIG), [], []
    try:
        cluster.up("--nodes", "1", "--port", "0")
        with kubus.connect(cluster.data_dir) as client:
            client.apply(deployment("app", "image"))
            for _ in range(ROUNDS):
                without += [measure(cluster, client) for _ in range(RUNS)]
                names = [client.create(release_record(number))["metadata"]["name"] for number in range(RECORDS)]
                beside += [measure(cluster, client) for _ in range(RUNS)]
                for name in names:
                    client.delete("secrets", name)
    finally:
        cluster.purge()
        cluster.forget()
    ratios = []
    for index, unit in enumerate(("s", "MB", f"s for a wait of {WAIT_S:g} s")):
        before, after = (statistics.median(sample[index] for sample in samples) for samples in (without, beside))
        ratios.append(after / before)
        print(f"{before:.2f} {unit} without the records, {after:.2f} {unit} with them, ratio {ratios[-1]:.2f}")
    return int(max(ratios) > MAX_RATIO)


if __name__ == "__main__":
    sys.exit(main())
