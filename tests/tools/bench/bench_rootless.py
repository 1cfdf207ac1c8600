"""Time from `kubus up` to an app that responds on localhost: python -m tests.tools.bench.bench_rootless [--rounds N]

Each round starts a new cluster as root and as an ordinary user, and applies a Pod and a NodePort Service. The exit
status is 1 if the median misses a target. Needs root.
"""

import argparse
import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.support.cluster import Cluster
from tests.support.ordinary_user import user_session
from tests.support.terminal import Terminal
from tests.support.tour import Shell

TARGET_S, TARGET_RATIO = 4.0, 1.5
SCRIPT = """kubus up --detach --config single && kubectl --kubeconfig {data_dir}/kubeconfig create -f - <<END &&
apiVersion: v1
kind: Pod
metadata: {{name: web, labels: {{app: web}}}}
spec: {{containers: [{{name: web, image: "kubus.local/toolbox:latest", command: [httpd, -f, -h, /etc]}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{type: NodePort, selector: {{app: web}}, ports: [{{port: 80, nodePort: 30080}}]}}
END
until curl --silent --fail --max-time 0.2 http://127.0.0.1:30080/hostname; do sleep 0.02; done"""


def time_to_first_response(shell: Shell, data_dir: Path) -> float:
    begun = time.monotonic()
    output = shell.type(SCRIPT.format(data_dir=data_dir))
    assert output.endswith("web\n"), output
    return time.monotonic() - begun


def measure_as_root() -> float:
    cluster = Cluster(real=True)
    try:
        with tempfile.TemporaryDirectory() as directory:
            return time_to_first_response(Terminal(cluster, Path(directory)), cluster.data_dir)
    finally:
        cluster.purge()
        cluster.forget()


def measure_rootless() -> float:
    with user_session() as session:
        return time_to_first_response(session, session.data_dir)


def main(rounds: int) -> int:
    results = [(measure_as_root(), measure_rootless()) for _ in range(rounds)]
    root_s, rootless_s = map(statistics.median, zip(*results, strict=True))
    print(f"`kubus up` until an app responds on localhost, median of {rounds}:")
    print(f"  as root: {root_s:.2f} s")
    print(f"  rootless: {rootless_s:.2f} s (target: {TARGET_S:g} s)")
    print(f"  ratio: {rootless_s / root_s:.2f} (target: {TARGET_RATIO:g})")
    return int(rootless_s > min(TARGET_S, TARGET_RATIO * root_s))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    sys.exit(main(parser.parse_args().rounds))
