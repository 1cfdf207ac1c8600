"""Metrics for build information, health checks, APIService availability and the use of deprecated APIs.

The names match Kubernetes, so that existing dashboards and alerts work. Health check metrics are at /metrics/slis.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from kubus.actors.apiserver.monitoring import health
from kubus.actors.apiserver.resources.discovery.discovery import version_info
from kubus.actors.apiserver.resources.resource import Resource

ApiServices = Callable[[], Mapping[str, Mapping[str, Any]]]
_BUILD_INFO_LABELS = {
    "build_date": "buildDate", "compiler": "compiler", "git_commit": "gitCommit", "git_tree_state": "gitTreeState",
    "git_version": "gitVersion", "go_version": "goVersion", "major": "major", "minor": "minor", "platform": "platform",
}  # fmt: skip


class BuildInfo(Collector):
    def collect(self) -> Iterator[Metric]:
        info = version_info()
        build = GaugeMetricFamily(
            "kubernetes_build_info", "Build information, in the labels; always 1.", labels=list(_BUILD_INFO_LABELS)
        )
        build.add_metric([str(info[name]) for name in _BUILD_INFO_LABELS.values()], 1)
        yield build


@dataclass(slots=True, eq=False)
class DeprecatedRequests(Collector):
    """A collector of the deprecated resources that clients have requested."""

    asked: set[tuple[str, str, str, str]] = field(default_factory=set)

    def record_request(self, resource: Resource, subresource: str) -> None:
        self.asked.add((resource.group, resource.version, resource.plural, subresource))

    def collect(self) -> Iterator[Metric]:
        labels = ["group", "version", "resource", "subresource", "removed_release"]
        found = GaugeMetricFamily(
            "apiserver_requested_deprecated_apis", "Deprecated APIs that clients have requested.", labels=labels
        )
        for one in sorted(self.asked):
            found.add_metric([*one, ""], 1)
        yield found


@dataclass(frozen=True, slots=True)
class ApiServiceAvailability(Collector):
    """A collector that reports which APIServices are unavailable."""

    api_services: ApiServices

    def collect(self) -> Iterator[Metric]:
        found = GaugeMetricFamily(
            "aggregator_unavailable_apiservice", "1 for an APIService that is not available.", labels=["name"]
        )
        for name, api_service in sorted(self.api_services().items()):
            conditions = (api_service.get("status") or {}).get("conditions") or ()
            available = any(one["type"] == "Available" and one["status"] == "True" for one in conditions)
            found.add_metric([name], 0 if available else 1)
        yield found


def render_slis(checks: dict[str, str]) -> bytes:
    """Return the body of /metrics/slis. `checks` maps each health check to its error message, or "" if it passes."""
    registry = CollectorRegistry()
    registry.register(_HealthCheckCollector(checks))
    return generate_latest(registry)


@dataclass(frozen=True, slots=True, eq=False)
class _HealthCheckCollector(Collector):
    checks: dict[str, str]

    def collect(self) -> Iterator[Metric]:
        found = GaugeMetricFamily("kubernetes_healthcheck", "1 if the health check passes.", labels=["name", "type"])
        for path in sorted(health.HEALTH_PATHS):
            for name, problem in health.checks_for_path(path, self.checks).items():
                found.add_metric([name, path[1:]], 0 if problem else 1)
        yield found
