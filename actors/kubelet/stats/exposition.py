"""Formatting of a usage sample as Prometheus text for /metrics/resource and /metrics/cadvisor.

Metric and label names match Kubernetes. No client library registry is used, so that the output reflects only this
sample and contains no series of deleted Pods.
"""

from collections.abc import Iterable, Mapping

from kubus.actors.kubelet.stats.usage import NS_PER_S, CgroupDetails, ContainerUsage, PodUsage, UsageSample

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
_LABEL_VALUE_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})

SIMULATION_COMMENT = "# This node is simulated. Its usage is taken from the requests or annotations of its Pods.\n"

MetricSample = tuple[Mapping[str, str], float | None]  # a value that was not measured is None, and is omitted


def resource_metrics(sample: UsageSample) -> str:
    at_ms = int(sample.time_s * 1000)
    node = sample.node.usage
    each = [(pod, container) for pod in sample.pods for container in pod.containers]
    families: list[tuple[str, str, str, list[MetricSample], bool]] = [
        ("container_cpu_usage_seconds_total", "counter", "Cumulative cpu time of the container in core-seconds",
         [(_resource_labels(p, c), c.usage.cpu_ns / NS_PER_S) for p, c in each], True),
        ("container_memory_working_set_bytes", "gauge", "Current working set of the container in bytes",
         [(_resource_labels(p, c), c.usage.working_set_bytes) for p, c in each], True),
        ("container_start_time_seconds", "gauge", "Start time of the container since unix epoch in seconds",
         [(_resource_labels(p, c), c.started_ns / NS_PER_S) for p, c in each], False),
        ("node_cpu_usage_seconds_total", "counter", "Cumulative cpu time consumed by the node in core-seconds",
         [({}, node.cpu_ns / NS_PER_S)], True),
        ("node_memory_working_set_bytes", "gauge", "Current working set of the node in bytes",
         [({}, node.working_set_bytes)], True),
        ("pod_cpu_usage_seconds_total", "counter", "Cumulative cpu time consumed by the pod in core-seconds",
         [(_resource_labels(p), p.usage.cpu_ns / NS_PER_S) for p in sample.pods], True),
        ("pod_memory_working_set_bytes", "gauge", "Current working set of the pod in bytes",
         [(_resource_labels(p), p.usage.working_set_bytes) for p in sample.pods], True),
        ("resource_scrape_error", "gauge", "1 if there was an error while getting container metrics, 0 otherwise",
         [({}, 0)], False),
    ]  # fmt: skip
    return (SIMULATION_COMMENT if sample.node.is_simulated else "") + "".join(
        _format_metric_family(name, kind, text, lines, at_ms if timed else 0)
        for name, kind, text, lines, timed in families
    )


def cadvisor_metrics(sample: UsageSample, details: Mapping[str, CgroupDetails] | None = None) -> str:
    """Format a sample as cAdvisor metrics. `details` is keyed by container ID."""
    at_ms = int(sample.time_s * 1000)
    each = [(_cadvisor_labels(pod, None), pod.usage) for pod in sample.pods]
    each += [(_cadvisor_labels(pod, item), item.usage) for pod in sample.pods for item in pod.containers]
    each.append((_cadvisor_labels(None, None), sample.node.usage))
    families: list[tuple[str, str, str, list[MetricSample]]] = [
        ("container_cpu_usage_seconds_total", "counter", "Cumulative cpu time consumed in seconds.",
         [(labels | {"cpu": "total"}, usage.cpu_ns / NS_PER_S) for labels, usage in each]),
        ("container_memory_usage_bytes", "gauge", "Current memory usage in bytes, including all memory.",
         [(labels, usage.usage_bytes) for labels, usage in each]),
        ("container_memory_working_set_bytes", "gauge", "Current working set in bytes.",
         [(labels, usage.working_set_bytes) for labels, usage in each]),
        ("container_memory_rss", "gauge", "Size of RSS in bytes.",
         [(labels, usage.rss_bytes) for labels, usage in each]),
        ("container_memory_cache", "gauge", "Number of bytes of page cache memory.",
         [(labels, usage.cache_bytes) for labels, usage in each]),
        ("container_memory_swap", "gauge", "Container swap usage in bytes.",
         [(labels, usage.swap_bytes) for labels, usage in each]),
        ("container_memory_failures_total", "counter", "Cumulative count of memory allocation failures.",
         [(labels | {"failure_type": kind, "scope": "container"}, count) for labels, usage in each
          for kind, count in (("pgfault", usage.page_faults), ("pgmajfault", usage.major_page_faults))]),
        ("container_threads", "gauge", "Number of threads running inside the container.",
         [(labels, usage.processes or None) for labels, usage in each]),
        ("container_last_seen", "gauge", "Last time a container was seen by the exporter",
         [(labels, int(sample.time_s)) for labels, _ in each]),
        ("container_start_time_seconds", "gauge", "Start time of the container since unix epoch in seconds.",
         [(_cadvisor_labels(pod, item), item.started_ns / NS_PER_S) for pod in sample.pods for item in pod.containers]),
        *_cgroup_detail_metrics(sample, details or {}),
        *_network_metrics(sample),
        *_pressure_metrics(sample),
        ("machine_cpu_cores", "gauge", "Number of logical CPU cores.", [({}, sample.node.cpus)]),
        ("machine_memory_bytes", "gauge", "Amount of memory installed on the machine.",
         [({}, sample.node.capacity_bytes)]),
    ]  # fmt: skip
    return (SIMULATION_COMMENT if sample.node.is_simulated else "") + "".join(
        _format_metric_family(name, kind, text, lines, at_ms) for name, kind, text, lines in families
    )


def _cgroup_detail_metrics(
    sample: UsageSample, details: Mapping[str, CgroupDetails]
) -> Iterable[tuple[str, str, str, list[MetricSample]]]:
    """Yield the metrics of limits, throttling and block I/O. Containers without a CPU limit have no quota series."""
    each = [(_cadvisor_labels(p, c), details[c.id]) for p in sample.pods for c in p.containers if c.id in details]
    limited = [(labels, item) for labels, item in each if item.periods or item.cpu_quota_us]
    for name, text, field, containers in (
        ("cpu_cfs_periods_total", "Number of elapsed enforcement period intervals.", "periods", limited),
        ("cpu_cfs_throttled_periods_total", "Number of throttled period intervals.", "throttled_periods", limited),
        ("spec_cpu_quota", "CPU quota in microseconds per period.", "cpu_quota_us", limited),
        ("spec_cpu_period", "CPU period in microseconds.", "cpu_period_us", each),
        ("spec_cpu_shares", "CPU shares.", "cpu_shares", each),
        ("spec_memory_limit_bytes", "Memory limit; 0 if unlimited.", "memory_limit_bytes", each),
        ("spec_memory_reservation_limit_bytes", "Memory reservation.", "memory_reservation_bytes", each),
        ("spec_memory_swap_limit_bytes", "Swap limit; 0 if unlimited.", "swap_limit_bytes", each),
        ("oom_events_total", "Processes killed for lack of memory.", "oom_kills", each),
        ("processes", "Number of processes running inside the container.", "processes", each),
        ("threads_max", "Maximum number of threads; 0 if unlimited.", "max_threads", each),
    ):
        lines: list[MetricSample] = [(labels, getattr(item, field)) for labels, item in containers]
        yield f"container_{name}", "counter" if name.endswith("_total") else "gauge", text, lines
    yield (
        "container_cpu_cfs_throttled_seconds_total", "counter", "Total time duration the container has been throttled.",
        [(labels, item.throttled_ns / NS_PER_S) for labels, item in limited],
    )  # fmt: skip
    devices = [(labels | {"device": device}, io) for labels, item in each for device, io in item.io.items()]
    for name, text, field in (
        ("reads_total", "reads completed", "reads"),
        ("writes_total", "writes completed", "writes"),
        ("reads_bytes_total", "bytes read", "read_bytes"),
        ("writes_bytes_total", "bytes written", "written_bytes"),
    ):
        lines = [(labels, getattr(io, field)) for labels, io in devices]
        yield f"container_fs_{name}", "counter", f"Cumulative count of {text}", lines


def _pressure_metrics(sample: UsageSample) -> Iterable[tuple[str, str, str, list[MetricSample]]]:
    labels = {"": _cadvisor_labels(None, None)} | {pod.uid: _cadvisor_labels(pod, None) for pod in sample.pods}
    labels |= {item.id: _cadvisor_labels(pod, item) for pod in sample.pods for item in pod.containers}
    series: dict[tuple[str, str], list[MetricSample]] = {}
    for key, pressure in sample.pressure.items():
        for resource, stalls in pressure.items():
            for extent, values in stalls.items():
                series.setdefault((resource, extent), []).append((labels[key], values["total"] / 1e6))
    for (resource, extent), lines in series.items():
        state, tasks = ("stalled", "all") if extent == "full" else ("waiting", "some")
        yield (
            f"container_pressure_{resource}_{state}_seconds_total",
            "counter",
            f"Time in which {tasks} tasks waited for {resource}.",
            lines,
        )


def _network_metrics(sample: UsageSample) -> Iterable[tuple[str, str, str, list[MetricSample]]]:
    """Yield the network metrics. They have no container name, because the network belongs to the sandbox."""
    each = [
        (_cadvisor_labels(pod, None) | {"interface": item.name}, item) for pod in sample.pods for item in pod.interfaces
    ]
    each += [(_cadvisor_labels(None, None) | {"interface": item.name}, item) for item in sample.node.interfaces]
    for name, text, field in (
        ("receive_bytes", "bytes received", "rx_bytes"),
        ("receive_packets", "packets received", "rx_packets"),
        ("receive_packets_dropped", "packets dropped while receiving", "rx_dropped"),
        ("receive_errors", "errors encountered while receiving", "rx_errors"),
        ("transmit_bytes", "bytes transmitted", "tx_bytes"),
        ("transmit_packets", "packets transmitted", "tx_packets"),
        ("transmit_packets_dropped", "packets dropped while transmitting", "tx_dropped"),
        ("transmit_errors", "errors encountered while transmitting", "tx_errors"),
    ):
        lines: list[MetricSample] = [(labels, getattr(item, field)) for labels, item in each]
        yield f"container_network_{name}_total", "counter", f"Cumulative count of {text}", lines


def _resource_labels(pod: PodUsage, container: ContainerUsage | None = None) -> dict[str, str]:
    own = {"container": container.name} if container is not None else {}
    return own | {"namespace": pod.namespace, "pod": pod.name}


def _cadvisor_labels(pod: PodUsage | None, container: ContainerUsage | None) -> dict[str, str]:
    identity = "/"
    if pod is not None:
        identity = f"/pod{pod.uid}" + (f"/{container.id}" if container is not None else "")
    return {
        "container": container.name if container is not None else "",
        "id": identity,
        "image": container.image if container is not None else "",
        "name": container.id if container is not None else "",
        "namespace": pod.namespace if pod is not None else "",
        "pod": pod.name if pod is not None else "",
    }


def _format_metric_family(name: str, kind: str, text: str, lines: Iterable[MetricSample], at_ms: int) -> str:
    rendered = [f"# HELP {name} {text}\n# TYPE {name} {kind}\n"]
    for labels, value in lines:
        if value is None:
            continue
        inner = ",".join(f'{key}="{value.translate(_LABEL_VALUE_ESCAPES)}"' for key, value in labels.items())
        time = f" {at_ms}" if at_ms else ""
        rendered.append(
            f"{name}{{{inner}}} {_format_value(value)}{time}\n" if inner else f"{name} {_format_value(value)}{time}\n"
        )
    return "".join(rendered)


def _format_value(value: float) -> str:
    return str(int(value)) if value == int(value) else repr(float(value))
