"""Prometheus discovers and scrapes every component from a Pod, in the ways of kube-prometheus and its Helm chart."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually

pytestmark = pytest.mark.long

Object = dict[str, Any]

ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
HTTPS = {"scheme": "https", "bearer_token_file": f"{ACCOUNT}/token", "tls_config": {"ca_file": f"{ACCOUNT}/ca.crt"}}
# The Services that the chart kube-prometheus-stack creates, as (selector, targetPort, scrape settings) by name.
CHART_SERVICES: dict[str, tuple[dict[str, str], int, Object]] = {
    "chart-scheduler": ({"component": "kube-scheduler"}, 10259, HTTPS),
    "chart-controller-manager": ({"component": "kube-controller-manager"}, 10257, HTTPS),
    "chart-proxy": ({"k8s-app": "kube-proxy"}, 10249, {}),
    "chart-dns": ({"k8s-app": "kube-dns"}, 9153, {}),
}
COMMON = "process_cpu_seconds_total process_resident_memory_bytes go_goroutines rest_client_requests_total"
CLIENT = f"{COMMON} rest_client_request_duration_seconds_count"
WORK_QUEUE = "workqueue_adds_total workqueue_queue_duration_seconds_count"
# The metrics that the dashboards and alerts of kubernetes-mixin use, by job. Each must have a value above zero.
POSITIVE = {
    "apiserver": f"{COMMON} {WORK_QUEUE} apiserver_request_total apiserver_request_sli_duration_seconds_count "
    "apiserver_client_certificate_expiration_seconds_count kubernetes_build_info process_start_time_seconds",
    "kube-scheduler": f"{CLIENT} scheduler_scheduling_attempt_duration_seconds_count "
    "scheduler_scheduling_algorithm_duration_seconds_count scheduler_pod_scheduling_sli_duration_seconds_count",
    "kube-controller-manager": f"{CLIENT} {WORK_QUEUE}",
    "kube-proxy": f"{CLIENT} kubeproxy_sync_proxy_rules_duration_seconds_count "
    "kubeproxy_network_programming_duration_seconds_count",
    "kube-dns": COMMON,
    "kubelet": f"{CLIENT} kubelet_running_pods kubelet_pleg_relist_duration_seconds_count",
    "kubelet/metrics/cadvisor": "container_cpu_usage_seconds_total container_memory_working_set_bytes "
    "container_cpu_cfs_periods_total container_network_receive_bytes_total container_threads",
    "kubelet/metrics/probes": "prober_probe_total",
}
# Conditions on which kubernetes-mixin raises alerts. None may hold in a healthy cluster.
ALERTS = (
    "kubernetes_healthcheck == 0",
    "aggregator_unavailable_apiservice == 1",
    "apiserver_request_terminations_total > 0",
    # As in Kubernetes, /readyz fails while the server starts, and `kubus up` may have asked then.
    'apiserver_request_total{code=~"5..", subresource!="/readyz"} > 0',
    'changes(apiserver_request_total{code=~"5.."}[1h]) > 0',
    'rest_client_requests_total{code=~"5.."} > 0',
    "histogram_quantile(0.01, apiserver_client_certificate_expiration_seconds_bucket) < 7 * 86400",
)
CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: probes.apps.test}
spec:
  group: apps.test
  scope: Namespaced
  names: {plural: probes, kind: Probe}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""


def service_job(name: str, label: str, port: str, settings: Object, path: str = "") -> Object:
    """Return the job that the Prometheus operator derives from a ServiceMonitor. `label` is `KEY=VALUE`."""
    key, _, value = label.partition("=")
    sources = [
        f"__meta_kubernetes_service_label_{re.sub(r'[^a-z0-9]', '_', key)}",
        "__meta_kubernetes_endpoint_port_name",
    ]
    return settings | {
        "job_name": name + path,
        "metrics_path": path or "/metrics",
        "kubernetes_sd_configs": [{"role": "endpoints", "namespaces": {"names": ["default", "kube-system"]}}],
        "relabel_configs": [{"action": "keep", "source_labels": sources, "regex": f"{value};{port}"}],
    }


def scrape_jobs() -> list[Object]:
    jobs = [
        service_job("kube-dns", "k8s-app=kube-dns", "metrics", {}),
        service_job("kube-proxy", "app.kubernetes.io/name=kube-proxy", "metrics", {}),
        *(service_job(name, f"app={name}", "http-metrics", each[2]) for name, each in CHART_SERVICES.items()),
    ]
    for path in ("", "/metrics/slis"):
        jobs.append(service_job("apiserver", "component=apiserver", "https", HTTPS, path))
        for name in ("kube-scheduler", "kube-controller-manager"):
            jobs.append(service_job(name, f"app.kubernetes.io/name={name}", "https-metrics", HTTPS, path))
    for path in ("", "/metrics/cadvisor", "/metrics/probes", "/metrics/slis"):
        job = {"job_name": f"kubelet{path}", "metrics_path": path or "/metrics"}
        jobs.append(HTTPS | job | {"kubernetes_sd_configs": [{"role": "node"}]})
    return jobs


def deploy(cluster: Cluster, files: dict[str, Object]) -> None:
    """Deploy Prometheus with these configuration files, and the Services that select components."""
    cluster.apply(Path(__file__).with_name("prometheus.yaml").read_text())
    data = {name: json.dumps(content) for name, content in files.items()}
    metadata = {"name": "prometheus", "namespace": "monitoring"}
    objects: list[Object] = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}]
    for name, (selector, port, _) in CHART_SERVICES.items():
        metadata = {"name": name, "namespace": "kube-system", "labels": {"app": name}}  # type: ignore[dict-item]
        spec = {"clusterIP": "None", "selector": selector, "ports": [{"name": "http-metrics", "port": port}]}
        objects.append({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    (proxy_service,) = examples("debugging.md", "Metrics of the other components")
    cluster.apply(proxy_service)
    cluster.kubectl("-n", "monitoring", "rollout", "status", "deploy/prometheus", "--timeout=3m", limit_s=200)


def call(cluster: Cluster, path: str, **parameters: str) -> Object:
    url = f"/api/v1/namespaces/monitoring/services/prometheus:web/proxy/api/v1/{path}?{urlencode(parameters)}"
    return dict(json.loads(cluster.kubectl("get", "--raw", url))["data"])


def test_every_component_is_scraped(cluster: Cluster, build_image: Callable[[str], None]) -> None:
    build_image("prometheus")
    cluster.apply(CRD)  # gives the API server's work queue an item
    jobs = scrape_jobs()
    deploy(cluster, {"prometheus.yml": {"global": {"scrape_interval": "5s"}, "scrape_configs": jobs}})

    def query(expression: str) -> list[Object]:
        return list(call(cluster, "query", query=expression)["result"])

    def all_targets_are_up() -> bool:
        targets = call(cluster, "targets", state="active")["activeTargets"]
        assert [(each["scrapeUrl"], each["lastError"]) for each in targets if each["health"] != "up"] == []
        assert sorted(each["labels"]["job"] for each in targets) == sorted(job["job_name"] for job in jobs)
        return True

    eventually(all_targets_are_up, "one healthy target for each job", 120)

    def all_metrics_are_measured() -> bool:
        for job, names in POSITIVE.items():
            series = query(f'{{job="{job}", __name__=~"{"|".join(names.split())}"}} > 0')
            assert set(names.split()) - {each["metric"]["__name__"] for each in series} == set(), job
        return True

    eventually(all_metrics_are_measured, "the metrics that kubernetes-mixin uses", 60)
    for name, value in (("memory_limit_bytes", 512 << 20), ("cpu_quota", 100_000), ("cpu_period", 100_000)):
        (found,) = query(f'container_spec_{name}{{container="prometheus"}}')
        assert float(found["value"][1]) == value
    for alert in ALERTS:
        metric = re.search(r"[a-z_]+_(healthcheck|apiservice|total|bucket)", alert)
        assert metric is not None and query(metric[0]), f"{alert} cannot fire, because its metric is missing"
        assert query(alert) == [], alert
    cluster.kubectl("delete", "namespace", "monitoring", limit_s=120)
