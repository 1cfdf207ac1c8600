"""Prometheus collectors for the kubelet's /metrics and /metrics/probes endpoints, with upstream metric names.

Metrics that do not apply are omitted, such as client certificate expiry (the kubelet reaches the API server over the
bus). All values are collected during the scrape.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from kubus.actors.kubelet.messages import NodeReply
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.node_pods import NodePods
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.probes.prober import DURATION_LABELS, PROBE_LABELS, ProberInterface
from kubus.actors.kubelet.runtime.runtime import ContainerState, RuntimeDriver
from kubus.actors.kubelet.stats.counters import NodeCounters
from kubus.actors.kubelet.streaming.node_router import PathHandler
from kubus.api.monitoring.collectors import render_slis
from kubus.runtime.exposition import Collector

BY_OPERATION = ("operation_type",)  # the label names of the metrics that have one series per operation


class NodeCollectors(NamedTuple):
    """The sources of one node's /metrics, /metrics/probes and /metrics/slis endpoints."""

    of_node: Sequence[Collector]
    of_probes: Collector
    pleg: Pleg


@dataclass(frozen=True, slots=True, eq=False)
class NodeMetrics:
    """A collector for one node's running Pods, container starts, runtime calls and evictions."""

    node: str
    counts: NodeCounters
    pleg: Pleg
    pods: NodePods
    evictions: Mapping[str, int]  # by signal
    driver: RuntimeDriver

    def collect(self) -> Iterator[Metric]:
        name = GaugeMetricFamily("kubelet_node_name", "The node's name. The count is always 1.", labels=["node"])
        name.add_metric([self.node], 1)
        yield name
        yield from self._running_pod_metrics()
        yield from self._counter_metrics()
        yield from self._duration_metrics()
        # The upstream name has no `_total` suffix, which prometheus_client would add to a counter.
        evictions = Metric("kubelet_evictions", "Pods evicted, by eviction signal.", "unknown")
        for signal, count in self.evictions.items():
            evictions.add_sample("kubelet_evictions", {"eviction_signal": signal}, count)
        yield evictions

    def _running_pod_metrics(self) -> Iterator[Metric]:
        ready = {item.sandbox.pod_uid for item in self.pleg.sandboxes() if item.sandbox.ready}
        yield GaugeMetricFamily("kubelet_running_pods", "Pods that have a running sandbox.", len(ready))
        states = Counter(item.container.state for item in self.pleg.containers())
        states[ContainerState.RUNNING] += 0  # exported even when zero
        containers = GaugeMetricFamily("kubelet_running_containers", "Containers by state.", labels=["container_state"])
        for state, count in states.items():
            containers.add_metric([state.value], count)
        yield containers
        ephemeral = sum(len(pods.ephemeral_containers(worker.pod)) for worker in self.pods.workers())
        yield GaugeMetricFamily("kubelet_managed_ephemeral_containers", "Ephemeral containers on the node.", ephemeral)

    def _counter_metrics(self) -> Iterator[Metric]:
        counts, operations = self.counts, self.driver.operations
        for name, text, count in (
            ("pods", "Pod sandbox start attempts.", counts.sandbox_starts),
            ("pods_errors", "Failed Pod sandbox starts.", counts.sandbox_faults),
            ("user_namespaced_pods", "Starts of Pods with a user namespace.", counts.user_namespace_starts),
            ("user_namespaced_pods_errors", "Failed starts of such Pods.", counts.user_namespace_faults),
        ):
            yield CounterMetricFamily(f"kubelet_started_{name}", text, count)
        calls = {name: sum(found.buckets) for (name, *_), found in operations.durations.by_labels.items()}
        starts, faults, exits = counts.container_starts, counts.container_faults, counts.container_exits
        for name, text, labels, values in (
            ("started_containers", "Container start attempts.", ["container_type"], starts),
            ("started_containers_errors", "Containers that failed to start.", ["container_type", "code"], faults),
            ("terminated_containers", "Containers that ended.", ["container_type", "exit_code", "reason"], exits),
            ("runtime_operations", "Container runtime operations.", BY_OPERATION, calls),
            ("runtime_operations_errors", "Failed container runtime operations.", BY_OPERATION, operations.errors),
        ):
            family = CounterMetricFamily(f"kubelet_{name}", text, labels=labels)
            for key, count in values.items():
                family.add_metric([key] if isinstance(key, str) else key, count)
            yield family

    def _duration_metrics(self) -> Iterator[Metric]:
        counts, calls, cgroups = self.counts, self.driver.operations.durations, self.driver.cgroup_durations
        for name, text, labels, histograms in (
            ("pod_start_duration", "Time from first seeing a Pod until it is running.", (), counts.pod_starts),
            ("pod_worker_duration", "Duration of one Pod sync.", BY_OPERATION, counts.pod_syncs),
            ("pleg_relist_duration", "Duration of a PLEG relist.", (), self.pleg.relist_s),
            ("pleg_relist_interval", "Interval between PLEG relists.", (), self.pleg.relist_interval_s),
            ("runtime_operations_duration", "Duration of container runtime calls.", BY_OPERATION, calls),
            ("cgroup_manager_duration", "Duration of Pod cgroup operations.", BY_OPERATION, cgroups),
        ):
            yield histograms.add_to_metric_family(HistogramMetricFamily(f"kubelet_{name}_seconds", text, labels=labels))


@dataclass(frozen=True, slots=True, eq=False)
class ProbeMetrics:
    """A collector for the probe results and durations of the node's Pods."""

    prober: ProberInterface

    def collect(self) -> Iterator[Metric]:
        total = CounterMetricFamily("prober_probe", "Container probes run, by result.", labels=PROBE_LABELS)
        for labels, count in self.prober.results():
            total.add_metric(labels, count)
        yield total
        took = HistogramMetricFamily("prober_probe_duration_seconds", "Duration of a probe.", labels=DURATION_LABELS)
        for durations in self.prober.durations():
            durations.add_to_metric_family(took)
        yield took


class MetricsHandlers:
    def __init__(self, process: Sequence[Collector], nodes: Mapping[str, NodeCollectors]):
        """Serve the metrics of `nodes`. The collectors in `process` are included for every node."""
        self._process, self._nodes = process, nodes

    def handlers_by_path(self) -> dict[str, PathHandler]:
        return {
            "/metrics": lambda node, query: _metrics_reply(*self._process, *self._nodes[node].of_node),
            "/metrics/probes": lambda node, query: _metrics_reply(self._nodes[node].of_probes),
            "/metrics/slis": self._serve_slis,
        }

    def _serve_slis(self, node: str, query: str) -> NodeReply:
        checks = {"ping": True, "container-runtime": self._nodes[node].pleg.reachable}
        return NodeReply(200, CONTENT_TYPE_LATEST, render_slis({"healthz": checks}))


def _metrics_reply(*collectors: Collector) -> NodeReply:
    registry = CollectorRegistry(auto_describe=False)
    for collector in collectors:
        registry.register(collector)
    return NodeReply(200, CONTENT_TYPE_LATEST, generate_latest(registry))
