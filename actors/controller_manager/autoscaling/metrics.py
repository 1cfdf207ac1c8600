"""Reads values, in milli-units, from the resource, custom and external metrics APIs.

Kubus serves resource metrics (metrics.k8s.io) itself. Extension API servers serve the other two. Responses are
validated strictly, and an invalid response counts as an unavailable metric.
"""

from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlencode

import msgspec

from kubus.actors.controller_manager.objects.scales import RestMapper, ScaleUnavailableError
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.durations import parse_duration_s
from kubus.api.errors import ApiError
from kubus.api.quantity import BadQuantity
from kubus.api.quantity import cpu_millis as milli
from kubus.api.selectors import format_selector
from kubus.bus import BusError

if TYPE_CHECKING:
    from kubus.api_types.autoscaling_v2 import MetricIdentifier, MetricSpec, ObjectMetricSource

RESOURCE_METRICS_GROUP = "metrics.k8s.io"
CUSTOM, EXTERNAL = "custom.metrics.k8s.io", "external.metrics.k8s.io"
DEFAULT_WINDOW_S = 60.0  # for samples that do not specify their time window


class MetricsUnavailableError(Exception):
    """A metric is unavailable. The message is shown to users."""


class PodMetricSample(NamedTuple):
    value: int
    at: float = 0.0
    window_s: float = DEFAULT_WINDOW_S


Samples = dict[str, PodMetricSample]  # keyed by Pod name


class _ContainerMetrics(msgspec.Struct):
    name: str
    usage: dict[str, str | int] = {}


class _Metadata(msgspec.Struct):
    name: str


class _PodMetrics(msgspec.Struct):
    metadata: _Metadata
    containers: list[_ContainerMetrics]
    timestamp: str = ""
    window: str = ""


class _DescribedObject(msgspec.Struct, frozen=True):
    name: str = ""


class _MetricValue(msgspec.Struct, rename="camel"):
    value: str | int
    timestamp: str = ""
    window_seconds: float | None = None
    described_object: _DescribedObject = _DescribedObject()


class _PodMetricsList(msgspec.Struct):
    items: list[_PodMetrics]


class _MetricValueList(msgspec.Struct):
    items: list[_MetricValue]


class MetricsReader:
    def __init__(self, api: ApiClient, kinds: RestMapper):
        self._api = api
        self._kinds = kinds

    async def read(self, metric: MetricSpec, namespace: str, selector: str) -> Samples | int:
        """Return an autoscaler metric as per-Pod samples or a single value. Raises MetricsUnavailableError.

        `selector` is the label selector string of the scaled Pods.
        """
        try:
            return await self._read_by_source_type(metric, namespace, selector)
        except BadQuantity as error:
            raise MetricsUnavailableError(f"unable to fetch metrics: {error}") from error

    async def _read_by_source_type(self, metric: MetricSpec, namespace: str, selector: str) -> Samples | int:
        kind = metric.get("type")
        match kind:
            case "Resource":
                return await self._read_resource_metric(namespace, selector, metric["resource"]["name"], "")
            case "ContainerResource":
                source = metric["containerResource"]
                return await self._read_resource_metric(namespace, selector, source["name"], source["container"])
            case "Pods":
                wanted = metric["pods"]["metric"]
                try:
                    return await self._read_pods_metric(wanted, namespace, selector)
                except MetricsUnavailableError as error:
                    raise MetricsUnavailableError(f"unable to get metric {wanted['name']}: {error}") from error
            case "Object":
                try:
                    return await self._read_object_metric(metric["object"], namespace)
                except MetricsUnavailableError as error:
                    raise MetricsUnavailableError(_object_metric_error(metric["object"], namespace, error)) from error
            case "External":
                return await self._read_external_metric(metric["external"]["metric"], namespace)
        raise MetricsUnavailableError(f'unknown metric source type "{kind}"')

    async def _read_resource_metric(self, namespace: str, selector: str, resource: str, container: str) -> Samples:
        path = f"/apis/{RESOURCE_METRICS_GROUP}/v1beta1/namespaces/{quote(namespace, safe='')}/pods"
        found = await self._query_metrics_api(path, "resource", _PodMetricsList, labelSelector=selector)
        if not found.items:
            reason = "no metrics returned from resource metrics API"
            raise MetricsUnavailableError(f"unable to get metrics for resource {resource}: {reason}")
        samples: Samples = {}
        for pod in found.items:
            containers = [one for one in pod.containers if container in ("", one.name)]
            if containers and all(resource in one.usage for one in containers):
                value = sum(milli(one.usage[resource]) for one in containers)
                samples[pod.metadata.name] = PodMetricSample(
                    value, to_epoch_seconds(pod.timestamp), _parse_window_s(pod.window)
                )
        return samples

    async def _read_pods_metric(self, metric: MetricIdentifier, namespace: str, selector: str) -> Samples:
        base = await self._custom_metrics_api_path()
        path = f"{base}/namespaces/{quote(namespace, safe='')}/pods/*/{quote(metric['name'], safe='')}"
        query = {"labelSelector": selector, "metricLabelSelector": format_selector(metric.get("selector"))}
        found = await self._query_metrics_api(path, "custom", _MetricValueList, **query)
        if not found.items:
            raise MetricsUnavailableError("no metrics returned from custom metrics API")
        return {
            one.described_object.name: PodMetricSample(
                milli(one.value), to_epoch_seconds(one.timestamp), _window_or_default(one.window_seconds)
            )
            for one in found.items
        }

    async def _read_object_metric(self, source: ObjectMetricSource, namespace: str) -> int:
        target, name = source["describedObject"], quote(source["metric"]["name"], safe="")
        described = quote(target["name"], safe="")
        place = f"namespaces/{quote(namespace, safe='')}"
        if target["kind"] == "Namespace" and "/" not in (target.get("apiVersion") or ""):
            path = f"{place}/metrics/{name}"  # an autoscaler reads only its own namespace, whichever it names
        else:
            try:
                found = await self._kinds.resource_for_kind(target.get("apiVersion") or "v1", target["kind"])
            except (ScaleUnavailableError, ApiError, BusError) as error:
                raise MetricsUnavailableError(f"unable to fetch metrics from custom metrics API: {error}") from error
            path = f"{place}/{found.name}/{described}/{name}"
        query = {"metricLabelSelector": format_selector(source["metric"].get("selector"))}
        path = f"{await self._custom_metrics_api_path()}/{path}"
        values = (await self._query_metrics_api(path, "custom", _MetricValueList, **query)).items
        if not values:
            raise MetricsUnavailableError("no metrics returned from custom metrics API")
        return milli(values[0].value)

    async def _read_external_metric(self, metric: MetricIdentifier, namespace: str) -> int:
        place = f"namespaces/{quote(namespace, safe='')}/{quote(metric['name'], safe='')}"
        query = {"labelSelector": format_selector(metric.get("selector"))}
        found = await self._query_metrics_api(
            f"/apis/{EXTERNAL}/v1beta1/{place}", "external", _MetricValueList, **query
        )
        if not found.items:
            raise MetricsUnavailableError("no metrics returned from external metrics API")
        return sum(milli(one.value) for one in found.items)

    async def _custom_metrics_api_path(self) -> str:
        """Return the base path of the preferred version of the custom metrics API."""
        try:
            group = await self._api.call("GET", f"/apis/{CUSTOM}")
            return f"/apis/{msgspec.convert(group['preferredVersion']['groupVersion'], str)}"
        except (ApiError, BusError, LookupError, TypeError, msgspec.ValidationError) as error:
            reason = f"no custom metrics API ({CUSTOM}) registered"
            raise MetricsUnavailableError(f"unable to fetch metrics from custom metrics API: {reason}") from error

    async def _query_metrics_api[ListT: (_PodMetricsList, _MetricValueList)](
        self, path: str, api: str, shape: type[ListT], **query: str
    ) -> ListT:
        try:
            response = await self._api.call(
                "GET", path, urlencode({name: text for name, text in query.items() if text})
            )
            return msgspec.convert(response, shape)
        except (ApiError, BusError, msgspec.ValidationError) as error:
            raise MetricsUnavailableError(f"unable to fetch metrics from {api} metrics API: {error}") from error


def _object_metric_error(source: ObjectMetricSource, namespace: str, cause: MetricsUnavailableError) -> str:
    metric, kind, name = source["metric"]["name"], source["describedObject"]["kind"], source["describedObject"]["name"]
    if features.enabled("ObjectMetricErrorOrder"):
        return f"unable to get metric {metric} on {kind} {namespace}/{name}: {cause}"
    return f"unable to get metric {metric}: {kind} on {namespace} {name}/{cause}"


def _window_or_default(seconds: float | None) -> float:
    return DEFAULT_WINDOW_S if seconds is None else seconds


def _parse_window_s(window: str) -> float:
    """Return the time window of a resource sample, or the default if it is missing or invalid."""
    try:
        return parse_duration_s(window)
    except ValueError:
        return DEFAULT_WINDOW_S
