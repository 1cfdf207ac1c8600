"""Runs the benchmarks of docs/reference/benchmarks.md. Usage: python tests/bench/run.py [PART ...]

PARTS lists the parts, and NEED_ROOT those that need root. `ui` needs Chromium, `kubernetes` needs the programs of
tests/differential/reference.py, and `large` needs 5 GB of memory.
Without arguments, the script runs all parts that this machine supports. Run it on an otherwise idle machine.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

PARTS = {
    "kubernetes": ["-m", "tests.bench.bench_kubernetes"],
    "envtest": ["-m", "tests.bench.bench_envtest"],
    "large": ["-m", "tests.bench.bench_large"],
    "release": ["-m", "tests.bench.bench_release"],
    "limits": ["-m", "tests.bench.bench_limits"],
    "overload": ["-m", "tests.bench.bench_overload"],
    "bus": ["-m", "tests.bench.bench_bus"],
    "state": ["-m", "tests.bench.bench_state"],
    "etcd": ["-m", "tests.bench.bench_etcd"],
    "beside": ["-m", "tests.bench.bench_beside_etcd"],
    "scheduler": ["-m", "tests.bench.bench_scheduler"],
    "scheduling": ["-m", "tests.bench.bench_scheduling"],
    "scale": ["-m", "tests.bench.bench_simulated"],
    "workloads": ["-m", "tests.bench.bench_workloads"],
    "held": ["-m", "tests.bench.bench_held"],
    "growth": ["-m", "tests.bench.bench_growth"],
    "explore": ["-m", "tests.bench.bench_explore"],
    "history": ["-m", "tests.bench.bench_history"],
    "simulated": ["-m", "tests.bench.bench_cluster"],
    "real": ["-m", "tests.bench.bench_cluster", "--real"],
    "docker": ["-m", "tests.bench.bench_docker"],
    "rootless": ["-m", "tests.bench.bench_rootless"],
    "fork": ["-m", "tests.bench.bench_fork"],
    "fork-real": ["-m", "tests.bench.bench_fork", "--real"],
    "time": ["-m", "tests.bench.bench_time"],
    "clean": ["-m", "tests.bench.bench_clean"],
    "clean-real": ["-m", "tests.bench.bench_clean", "--real"],
    "dns": ["-m", "tests.bench.bench_dns"],
    "network": ["-m", "tests.bench.bench_network"],
    "services": ["-m", "tests.bench.bench_services"],
    "deny": ["-m", "tests.bench.bench_standing_deny"],
    "pools": ["-m", "tests.bench.bench_node_pools"],
    "pools-real": ["-m", "tests.bench.bench_real_pool"],
    "ui": ["-m", "tests.bench.bench_ui"],
}
NEED_ROOT = (
    "real",
    "rootless",
    "docker",
    "clean-real",
    "dns",
    "network",
    "services",
    "deny",
    "pools-real",
    "fork-real",
)
NEEDED_PROGRAM = {"ui": "chromium", "kubernetes": "kube-apiserver", "envtest": "kube-apiserver"}


def can_run(part: str) -> bool:
    if part in NEEDED_PROGRAM:
        path = os.pathsep.join(filter(None, [os.environ.get("KUBUS_REFERENCE_BIN"), os.environ["PATH"]]))
        return shutil.which(NEEDED_PROGRAM[part], path=path) is not None
    return part not in NEED_ROOT or os.geteuid() == 0


def main() -> int:
    wanted = sys.argv[1:] or list(filter(can_run, PARTS))
    unknown = [part for part in wanted if part not in PARTS]
    if unknown:
        print(f"unknown part: {', '.join(unknown)}; choose from {', '.join(PARTS)}", file=sys.stderr)
        return 2
    failed = False
    for part in wanted:
        print(f"== {part}", flush=True)
        root = Path(__file__).resolve().parents[2]
        done = subprocess.run([sys.executable, *PARTS[part]], cwd=root, check=False)
        failed = failed or done.returncode != 0
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
