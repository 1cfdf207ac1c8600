"""Prometheus metrics for a node's volumes: counts, setup durations and PVC usage.

They are collected during the scrape, with one statvfs(2) call per PVC.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from prometheus_client.core import GaugeMetricFamily, HistogramMetricFamily, Metric

from kubus.actors.kubelet.environment.files import PodFileManager
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.volumes.space import file_system_usage
from kubus.actors.kubelet.volumes.volumes import volume_plugin_name

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

CLAIM_LABELS = ("namespace", "persistentvolumeclaim")
VOLUME_STATS = {
    "capacity_bytes": "Capacity in bytes of the volume",
    "available_bytes": "Number of available bytes in the volume",
    "used_bytes": "Number of used bytes in the volume",
    "inodes": "Maximum number of inodes in the volume",
    "inodes_free": "Number of free inodes in the volume",
    "inodes_used": "Number of used inodes in the volume",
}


@dataclass(frozen=True, slots=True, eq=False)
class VolumeMetrics:
    """A collector for volume metrics. `watched` returns the Pods whose volumes to report."""

    files: PodFileManager
    watched: Callable[[], Iterable[Pod]]

    def collect(self) -> Iterator[Metric]:
        yield self._volume_count_metric()
        duration = HistogramMetricFamily(
            "storage_operation_duration_seconds",
            "Storage operation duration.",
            labels=["volume_plugin", "status", "operation_name", "migrated"],
        )
        for labels, found in self.files.volume_setup_durations.by_labels.items():
            found.add_to_metric_family(duration, (*labels, "volume_mount", "false"))
        yield duration
        yield from self._pvc_usage_metrics()

    def _volume_count_metric(self) -> Metric:
        counts: Counter[tuple[str, str]] = Counter()
        for pod in self.watched():
            for volume in pods.without_unused_volumes(pod)["spec"]["volumes"]:
                plugin = volume_plugin_name(volume)
                counts[plugin, "desired_state_of_world"] += 1
                counts[plugin, "actual_state_of_world"] += self.files.has_volume(pod, volume)
        total = GaugeMetricFamily(
            "volume_manager_total_volumes", "Desired and actual volumes by plugin.", labels=["plugin_name", "state"]
        )
        for labels, count in counts.items():
            total.add_metric(labels, count)
        return total

    def _pvc_usage_metrics(self) -> Iterator[Metric]:
        """Yield the usage metrics of each PVC once, even if several Pods use it."""
        paths = {
            (pods.namespace(pod), claim): path
            for pod in self.watched()
            for claim, path in self.files.pvc_volume_paths(pod).values()
        }
        families = {
            name: GaugeMetricFamily(f"kubelet_volume_stats_{name}", text, labels=CLAIM_LABELS)
            for name, text in VOLUME_STATS.items()
        }
        for labels, path in paths.items():
            space = file_system_usage(path)
            for name, family in families.items():
                if space is not None:
                    family.add_metric(labels, getattr(space, name))
        yield from families.values()
