"""Tests for request timeouts, health endpoints and metrics."""

import asyncio

import pytest
from prometheus_client.parser import text_string_to_metric_families

from kubus.actors.apiserver.monitoring import health
from kubus.actors.apiserver.monitoring.component_metrics import ApiServiceCollector, BuildInfoCollector
from kubus.actors.apiserver.monitoring.metrics import ServerGaugeCollector
from kubus.actors.apiserver.request.call import ApiCall, Identity
from kubus.actors.apiserver.request.deadlines import (
    REQUEST_TIMEOUT_S,
    RequestDeadlines,
    request_timeout_s,
)
from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.api.errors import ApiError
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver.api_harness import config_map, with_api

CMS = "/api/v1/namespaces/default/configmaps"


def test_request_timeout_is_bounded():
    assert request_timeout_s(parse_request_info("GET", CMS, "")) == REQUEST_TIMEOUT_S
    assert request_timeout_s(parse_request_info("GET", CMS, "timeout=5s")) == 5.0
    assert request_timeout_s(parse_request_info("GET", CMS, "timeout=5h")) == REQUEST_TIMEOUT_S
    assert request_timeout_s(parse_request_info("GET", CMS, "timeout=0")) == REQUEST_TIMEOUT_S
    with pytest.raises(ApiError, match="invalid timeout"):
        request_timeout_s(parse_request_info("GET", CMS, "timeout=soon"))


def test_only_overdue_requests_are_cancelled():
    async def main():
        clock = ManualClock()
        deadlines = RequestDeadlines(clock)
        never = asyncio.Event()

        async def work(query: str) -> str:
            task = deadlines.track(parse_request_info("GET", CMS, query))
            try:
                await never.wait()
                return "done"
            except asyncio.CancelledError as cancelled:
                raise deadlines.timeout_error_if_overdue(task, cancelled) from None
            finally:
                deadlines.untrack(task)

        short, long_, cancelled = (asyncio.ensure_future(work(query)) for query in ("timeout=5s", "", ""))
        await asyncio.sleep(0)
        clock.advance(6)
        deadlines.cancel_overdue_requests()
        with pytest.raises(ApiError) as caught:
            await short
        assert caught.value.code == 504 and deadlines.timed_out == 1
        cancelled.cancel()
        with pytest.raises(asyncio.CancelledError):
            await cancelled
        never.set()
        assert await long_ == "done"
        assert deadlines._running == {} and deadlines._late == set()

    asyncio.run(main())


@with_api()
async def test_unresponsive_datastore_returns_504_in_time(api):
    hold, requests = asyncio.Event(), []

    async def never(wanted):
        requests.append(wanted)
        await hold.wait()

    api.state.txn = never
    call = asyncio.ensure_future(api.post(f"{CMS}?timeout=2s", config_map("a")))
    while not requests:
        await asyncio.sleep(0)
    api.clock.advance(3)
    api.handler.deadlines.cancel_overdue_requests()
    status, answer = await call
    assert status == 504 and answer["reason"] == "Timeout"
    assert (await api.get(f"{CMS}?timeout=never"))[0] == 400


CHECKS = {"ping": "", "informer-sync": "", "state": "down", "shutdown": ""}


@pytest.mark.parametrize(
    ("path", "query", "status", "expected"),
    [
        ("/livez", "", 200, "ok"),
        ("/livez", "verbose", 200, "[+]ping ok\n[+]informer-sync ok\nlivez check passed\n"),
        ("/readyz/ping", "", 200, "ok"),
        ("/readyz", "exclude=state", 200, "ok"),
        (
            "/readyz",
            "verbose&exclude=state&exclude=nothing",
            200,
            "[+]ping ok\n[+]informer-sync ok\n[+]state excluded: ok\n[+]shutdown ok\n"
            'warn: some health checks cannot be excluded: no matches for "nothing"\nreadyz check passed\n',
        ),
        (
            "/healthz",
            "",
            500,
            "[+]ping ok\n[+]informer-sync ok\n[-]state failed: reason withheld\n[+]shutdown ok\nhealthz check failed\n",
        ),
        ("/readyz/state", "", 500, "internal server error: down\n"),
        ("/readyz/ping", "verbose", 200, "ok"),
        ("/healthz/shutdown", "", 200, "ok"),
    ],
)
def test_health_endpoints_report_each_check(path, query, status, expected):
    answer = health.health_response(path, query, CHECKS)
    assert (answer.status, answer.body.decode()) == (status, expected)


def test_unknown_health_check_is_reported():
    with pytest.raises(ApiError) as caught:
        health.health_response("/readyz/nothing", "", CHECKS)
    assert caught.value.code == 404


@with_api()
async def test_metrics_have_kubernetes_names(api):
    api.metrics.register(ServerGaugeCollector(api.cache, api.handler.in_flight, lambda: 7))
    await api.must("POST", CMS, config_map("a"))
    await api.get(CMS)
    await api.get("/api/v1/namespaces/default/nothing/x")
    text = b"".join(await api.server.scrape_metrics()).decode()

    def labels(scope: str, verb: str) -> str:
        of = f'resource="configmaps",scope="{scope}",subresource="",verb="{verb}",version="v1"'
        return f'component="apiserver",dry_run="",group="",{of}'

    post, list_ = labels("resource", "POST"), labels("namespace", "LIST")
    assert f'apiserver_request_total{{code="201",{post}}} 1.0' in text
    assert (
        f'apiserver_request_duration_seconds_bucket{{le="0.005",{list_}}} 1.0'.replace('{le="0.005",', "{") not in text
    )
    assert f"apiserver_request_duration_seconds_count{{{list_}}} 1.0" in text
    assert 'code="404"' not in text and 'resource="nothing"' not in text
    assert 'apiserver_storage_objects{resource="configmaps"} 1.0' in text
    assert "apiserver_open_connections 7.0" in text
    assert 'apiserver_resource_objects{group="",resource="configmaps"} 1.0' in text
    levels = f"{{{list_}}}".replace('dry_run="",', "")
    assert f"apiserver_request_sli_duration_seconds_count{levels} 1.0" in text
    assert 'apiserver_request_sli_duration_seconds_bucket{component="apiserver",group="",le="0.05"' in text
    assert 'le="0.025"' not in text.partition("apiserver_request_sli")[2].partition("# HELP")[0]


@with_api()
async def test_metrics_include_server_gauges(api):
    services = {"v1.a.example": {"status": {"conditions": [{"type": "Available", "status": "False"}]}}}
    for collector in (BuildInfoCollector(), ApiServiceCollector(lambda: services, {})):
        api.metrics.register(collector)
    assert (await api.get("/api/v1/namespaces/default/endpoints"))[0] == 200
    text = (await api.get("/metrics"))[1].decode()
    assert 'git_version="v1.37.0"' in text and 'aggregator_unavailable_apiservice{name="v1.a.example"} 1.0' in text
    outdated = 'group="",removed_release="",resource="endpoints",subresource="",version="v1"'
    assert f"apiserver_requested_deprecated_apis{{{outdated}}} 1.0" in text
    levels = (await api.get("/metrics/slis"))[1].decode()
    assert 'kubernetes_healthcheck{name="ping",type="readyz"} 1.0' in levels and "apiserver_request" not in levels


@with_api()
async def test_metrics_count_the_requests_that_kubernetes_counts(api):
    def counted(name: str, *labels: str) -> list[tuple[str, ...]]:
        samples = (
            sample
            for family in text_string_to_metric_families(text)
            for sample in family.samples
            if sample.name == name
        )
        own = (sample for sample in samples if sample.labels["resource"] in ("podtemplates", ""))
        return [tuple(sample.labels[label] for label in labels) for sample in own]

    path = "/api/v1/namespaces/default/podtemplates"
    await api.get(f"{path}/a")
    await api.call("POST", f"{path}/a", {})
    await api.call("DELETE", f"{path}?dryRun=Some")
    applied = {"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "a"}}
    await api.call("PATCH", f"{path}/a?fieldManager=a", applied, content_type="application/apply-patch+yaml")
    await api.get("/healthz")
    for identity in (Identity("nobody", ()), Identity("admin", ("system:masters",))):
        response = await api.handler.handle(ApiCall(identity, "GET", path, "watch=true"))
    await response.close()
    text = b"".join(await api.server.scrape_metrics()).decode()
    assert counted("apiserver_request_total", "verb", "code", "dry_run", "component") == [
        ("GET", "404", "", "apiserver"),
        ("DELETE", "422", "invalid", "apiserver"),
        ("APPLY", "422", "", "apiserver"),
        ("GET", "200", "", ""),
        ("WATCH", "200", "", "apiserver"),
    ]
    assert ("WATCH",) in counted("apiserver_request_duration_seconds_count", "verb")
    assert ("WATCH",) not in counted("apiserver_request_sli_duration_seconds_count", "verb")
