"""The names of the benchmarks, and the process that measures one part of the page.

`run` starts a process for each part, so that the threads, garbage or crash of one part cannot affect the next.
"""

import pkgutil
import signal
import sys
import time
from pathlib import Path

from tests.tools.bench import results
from tests.tools.bench.figures import Figures, print_medians

# The functions that yield the page's figures, in the order of a run. The longest are last.
PAGE_PARTS = {
    "cluster": "bench_cluster:figures",
    "envtest": "bench_envtest:figures",
    "failover": "bench_failover:figures",
    "overload": "bench_overload:figures",
    "testing": "bench_testing:figures",
    "simulation": "bench_testing:simulation_figures",
    "fault-cost": "bench_release:fault_figures",
    "size": "bench_size:figures",
    "client": "bench_client:figures",
    "kubelet": "bench_kubelet:figures",
    "operations": "bench_kubernetes:operations_figures",
    "distinct": "bench_kubernetes:distinct_figures",
    "requests": "bench_requests:figures",
    "throughput": "bench_kubernetes:throughput_figures",
    "scheduling": "bench_kubernetes:scheduling_figures",
    "image-cache": "bench_image_cache:figures",
    "rest": "bench_paired:rest_figures",
    "rollout": "bench_rollout:figures",
    "large-release": "bench_release:release_figures",
    "large": "bench_release:checkout_figures",
}
# Modules, with their arguments, that only print their results. Each docstring gives the method and the prerequisites.
OTHER_PARTS = {
    "limits": "bench_limits",
    "paired": "bench_paired scheduling start pods failover",
    "pull-networks": "bench_pull_networks",
    "builds": "bench_builds",
    "run": "bench_run",
    "stock": "bench_stock",
    "during-faults": "bench_during_faults",
    "fast-takeover": "bench_during_faults fast-takeover",
    "stalls": "bench_stalls",
    "sync": "bench_kubernetes sync",
    "large-responses": "bench_kubernetes large-responses",
    "steps": "bench_kubernetes steps",
    "large-faults": "bench_large",
    "scale": "bench_simulated",
    "workloads": "bench_workloads",
    "held": "bench_held",
    "growth": "bench_growth",
    "simulated": "bench_cluster",
    "real": "bench_cluster --real",
    "bus": "bench_bus",
    "bus-release": "bench_bus_release",
    "state": "bench_state",
    "state-group": "bench_state_group",
    "beside": "bench_beside_etcd",
    "scheduler": "bench_scheduler",
    "readiness": "bench_readiness",
    "redaction": "bench_redaction",
    "docker": "bench_docker",
    "rootless": "bench_rootless",
    "provider": "bench_provider",
    "dns": "bench_dns",
    "network": "bench_network",
    "services": "bench_services",
    "deny": "bench_standing_deny",
    "pools": "bench_node_pools",
    "pools-real": "bench_real_pool",
    "explore": "bench_explore",
    "explore-release": "bench_explore_release",
    "problems": "bench_problems",
    "history": "bench_history",
    "traffic": "bench_traffic",
    "fork": "bench_fork",
    "fork-real": "bench_fork --real",
    "fork-images": "bench_fork --images",
    "tunnels": "bench_tunnels",
    "time": "bench_time",
    "clean": "bench_clean",
    "clean-real": "bench_clean --real",
    "ui": "bench_ui",
}


def recorded(figures: Figures, part_name: str, path: Path) -> Figures:
    """Replace a part in the results file. Each value is saved at once, so that not even SIGKILL loses it."""
    run, begin_s = results.load(path), time.monotonic()
    part = run.parts[part_name] = results.PartResult()
    results.save(run, path)
    for name, value in figures:
        part.samples.setdefault(name, []).append(float(f"{value:.5g}"))
        results.save(run, path)
        yield name, value
    part.is_complete, part.duration_s = True, round(time.monotonic() - begin_s)
    results.save(run, path)


def main(part_name: str, results_path: str = "") -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clusters are detached, and would keep running
    figures = pkgutil.resolve_name(f"tests.tools.bench.{PAGE_PARTS[part_name]}")()
    print_medians(recorded(figures, part_name, Path(results_path)) if results_path else figures)


if __name__ == "__main__":
    main(*sys.argv[1:])
