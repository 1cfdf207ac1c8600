"""The checks of /livez, /readyz and /healthz, and what makes each of them fail."""

import asyncio

import pytest

from kubus.actors.apiserver.aggregator.availability import AvailabilityController
from kubus.actors.apiserver.resources.bootstrap import system_objects
from kubus.actors.apiserver.storage.allocation.service_ip_repair import ServiceIPRepair
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.messages import ApiRequest
from kubus.runtime.process import logging
from tests.support.in_process import StartCluster

HOOKS = [
    "start-apiserver-admission-initializer",
    "generic-apiserver-start-informers",
    "start-apiextensions-informers",
    "start-apiextensions-controllers",
    "crd-informer-synced",
    "bootstrap-controller",
    "start-system-namespaces-controller",
    "start-service-ip-repair-controllers",
    "scheduling/bootstrap-system-priority-classes",
    "storage-readiness",
    "start-cluster-authentication-info-controller",
    "start-kube-aggregator-informers",
    "apiservice-registration-controller",
    "apiservice-status-local-available-controller",
    "apiservice-status-remote-available-controller",
    "kube-apiserver-autoregistration",
    "apiservice-openapi-controller",
]
REQUIRED = ["ping", "log", "etcd", "informer-sync", "autoregister-completion", *(f"poststarthook/{h}" for h in HOOKS)]


def failed_checks(cluster, path: str = "/livez", query: str = "") -> list[str]:
    reply = cluster.run(cluster.bus.request(cluster.directory.work("apiserver@m1"), ApiRequest("GET", path, query)))
    failed = [line.split()[0][3:] for line in reply.body.decode().splitlines() if line.startswith("[-]")]
    assert reply.status == (500 if failed else 200)
    return failed


def test_each_endpoint_has_the_checks_that_kubernetes_requires(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1)
    for endpoint in ("/livez", "/readyz", "/healthz"):
        lines = cluster.request("GET", f"{endpoint}?verbose=1").body.decode().splitlines()
        for check in REQUIRED:
            assert f"[+]{check} ok" in lines
            assert cluster.request("GET", f"{endpoint}/{check}").body == b"ok"


@pytest.mark.parametrize(
    ("owner", "step", "check"),
    [
        (ServiceIPRepair, "reconcile", "poststarthook/start-service-ip-repair-controllers"),
        (AvailabilityController, "_sync_local_services", "autoregister-completion"),
        (system_objects, "_create_metrics_services", "poststarthook/bootstrap-controller"),
    ],
)
def test_a_hook_fails_until_its_step_has_finished(start_cluster: StartCluster, monkeypatch, owner, step, check):
    original = getattr(owner, step)

    async def delayed(*arguments):
        await asyncio.sleep(20)
        return await original(*arguments)

    cluster = start_cluster(nodes=1)
    monkeypatch.setattr(owner, step, delayed)
    cluster.kill("apiserver@m1")
    cluster.advance(10)
    assert check in failed_checks(cluster, "/readyz")
    cluster.advance(20)
    assert failed_checks(cluster, "/readyz") == []


def test_the_checks_of_informers_fail_while_the_cache_is_not_loaded(start_cluster: StartCluster, monkeypatch):
    cluster = start_cluster(nodes=1)
    monkeypatch.setattr(WatchCache, "loaded", property(lambda cache: False), raising=False)
    assert {"informer-sync", "poststarthook/crd-informer-synced"} <= set(failed_checks(cluster))


def test_liveness_needs_the_datastore_unless_its_check_is_excluded(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1)
    cluster.kill("state@m1")
    assert failed_checks(cluster) == ["etcd"]
    assert failed_checks(cluster, query="exclude=etcd") == []


def test_a_blocked_log_fails_its_check(start_cluster: StartCluster, monkeypatch):
    cluster = start_cluster(nodes=1)
    monkeypatch.setattr(logging, "is_blocked", lambda: True)
    assert failed_checks(cluster) == ["log"]
