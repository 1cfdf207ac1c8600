"""Compares the default scheduling policy with a bin-packing plugin on simulated nodes, and plots the result.

    python compare_policies.py [--nodes 1000] [--output policies.png]

Small Pods fill half of the CPUs, and then large Pods arrive. The plot needs matplotlib.
"""

import argparse
import json
import random
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

import kubus

NODE_CPUS, SMALL_POD_CPUS, LARGE_POD_CPUS = 8, (1, 2, 3), 6


class Pack(kubus.ScorePlugin):
    """Prefers the node with the fewest CPUs left."""

    def score(self, pod: kubus.PodState, node: kubus.NodeState) -> float:
        return 100 * (node.requested["cpu"] + pod.requests["cpu"]) / node.allocatable["cpu"]


POLICIES: dict[str, dict[str, Any]] = {
    "Default": {},
    "Pack": {
        "plugins": {"Pack": "compare_policies:Pack"},
        "config": {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "profiles": [{"plugins": {"score": {"enabled": [{"name": "Pack", "weight": 5}]}}}],
        },
    },
}


class Result(NamedTuple):
    cpus_by_node: list[int]  # requested by the small Pods, in descending order
    large_pods: int  # that found a node


def create_pods(cluster: kubus.Cluster, size: str, requests: list[int]) -> list[tuple[str, int]]:
    """Create a Pod for each number of CPUs, and return the node and the CPUs of those that were scheduled."""
    for number, cpus in enumerate(requests):
        container = {"name": "main", "image": "app", "resources": {"requests": {"cpu": str(cpus)}}}
        metadata = {"name": f"{size}-{number}", "labels": {"size": size}}
        cluster.create("pods", {"metadata": metadata, "spec": {"containers": [container]}})
    cluster.settle(timeout_s=600)
    specs = [pod["spec"] for pod in cluster.objects("pods", "default", label_selector=f"size={size}")]
    return [(s["nodeName"], int(s["containers"][0]["resources"]["requests"]["cpu"])) for s in specs if "nodeName" in s]


def measure(scheduler: dict[str, Any], nodes: int) -> Result:
    config = {
        "python_path": [str(Path(__file__).resolve().parent)],
        "scheduler": scheduler,
        "network": {"pod_cidr": "10.128.0.0/9"},
        "nodes": {
            "m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]},
            "w": {"roles": ["kubelet"], "runtime": "simulated", "count": nodes, "capacity": {"cpu": str(NODE_CPUS)}},
        },
    }
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        Path(file.name).write_text(json.dumps(config))
        with kubus.temporary_cluster(file.name, nodes="simulated") as cluster:
            used = {node["metadata"]["name"]: 0 for node in cluster.objects("nodes")}
            for node, cpus in create_pods(cluster, "small", random.Random(0).choices(SMALL_POD_CPUS, k=2 * nodes)):
                used[node] += cpus
            large = create_pods(cluster, "large", [LARGE_POD_CPUS] * (nodes // 2))
    return Result(sorted(used.values(), reverse=True), len(large))


def plot(results: dict[str, Result], nodes: int, output: Path) -> None:
    try:
        from matplotlib.figure import Figure
    except ImportError:
        raise SystemExit("The plot needs matplotlib. Install it with `pip install matplotlib`.") from None
    figure = Figure(figsize=(10, 4), layout="constrained")
    usage, large = figure.subplots(1, 2, width_ratios=(2, 1))
    for name, result in results.items():
        usage.stairs(result.cpus_by_node, baseline=None, label=name, linewidth=2)
        large.bar_label(large.bar(name, result.large_pods))
    usage.set(title="After the small Pods", xlabel="Nodes, fullest first", ylabel=f"Requested CPUs of {NODE_CPUS}")
    usage.legend()
    large.set(title=f"Pods with {LARGE_POD_CPUS} CPUs that fit", ylabel=f"Pods of {nodes // 2}")
    figure.savefig(output)
    print(f"Wrote {output}")


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare two scheduling policies on simulated nodes.")
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--output", type=Path, default=Path("policies.png"))
    options = parser.parse_args()
    results = {}
    for name, scheduler in POLICIES.items():
        result = results[name] = measure(scheduler, options.nodes)
        empty = result.cpus_by_node.count(0)
        print(f"{name}: {empty} nodes stayed empty, and {result.large_pods} of {options.nodes // 2} large Pods fit")
    plot(results, options.nodes, options.output)


if __name__ == "__main__":
    main()
