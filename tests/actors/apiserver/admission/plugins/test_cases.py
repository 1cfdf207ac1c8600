"""Tests for the optional admission plugins, and for the Secrets that a ServiceAccount allows."""

import asyncio
import dataclasses
from pathlib import Path

import pytest

from kubus.actors.apiserver.admission.plugins.settings import AdmissionSettings, EventLimit, load_admission_settings
from kubus.actors.apiserver.admission.plugins.tolerations import merge_tolerations
from kubus.api.config import AccessConfig, ApiServerConfig
from tests.actors.apiserver.admission.plugins import cases
from tests.actors.apiserver.api_harness import config_map, pod, serving, with_api

ENABLED = load_admission_settings(
    ApiServerConfig(
        admission=AccessConfig(config=cases.PLAN["configuration"]), enable_admission_plugins=cases.PLAN["plugins"]
    ),
    Path("/nowhere"),
)


async def create_fixtures(api, settings=ENABLED):
    api.server.admission = settings
    for url, obj in cases.fixtures():
        await api.must("POST", url, obj)
    await api.server.barrier.wait_until_fresh()


@pytest.mark.parametrize("name", cases.PLAN["cases"])
def test_pod_is_admitted_as_in_kubernetes(name):
    case = cases.PLAN["cases"][name]

    async def send():
        async with serving() as api:
            await create_fixtures(api)
            return [
                await (api.post if method == "POST" else api.patch)(url, body)
                for method, url, body in cases.requests(case)
            ]

    cases.check(case, *asyncio.run(send())[-1])


@with_api()
async def test_annotations_and_configuration_have_no_effect_without_their_plugins(api):
    await create_fixtures(api, dataclasses.replace(ENABLED, plugins=frozenset()))
    for namespace in cases.PLAN["namespaces"]:
        spec = (await api.must("POST", f"/api/v1/namespaces/{namespace}/pods", pod("p")))["spec"]
        assert (spec.get("nodeSelector"), len(spec["tolerations"])) == (None, 2)


@with_api()
async def test_invalid_tolerations_of_a_namespace_are_named(api):
    await create_fixtures(api)
    _, answer = await api.post("/api/v1/namespaces/bad-json/pods", pod("p"))
    assert 'defaultTolerations of namespace "bad-json" is not a JSON list of tolerations' in answer["message"]


def test_tolerations_are_merged_without_comparing_all_pairs():
    tolerations = [{"key": "a", "operator": "Equal", "value": str(number)} for number in range(20_000)]
    assert merge_tolerations(tolerations, tolerations[:5]) == tolerations


async def event_outcomes(api, *subjects, query=""):
    url = f"/api/v1/namespaces/default/events{query}"
    return [(await api.post(url, cases.event("default", about)))[1].get("message", "") for about in subjects]


@with_api()
async def test_events_are_limited_until_their_buckets_refill(api):
    api.server.admission = ENABLED
    by_object = "limit reached on type SourceAndObject for key testPoddefaulta"
    by_namespace = "limit reached on type Namespace for key default"
    assert await event_outcomes(api, *"aaaa", query="?dryRun=All") == [""] * 4
    assert await event_outcomes(api, *"aaaba") == [
        "",
        "",
        f"Too many requests: {by_object}",
        f"Too many requests: {by_namespace}",
        f"Too many requests: [{by_namespace}, {by_object}]",
    ]
    api.clock.advance(1)
    assert await event_outcomes(api, *"ab") == ["", f"Too many requests: {by_namespace}"]
    api.clock.advance(100)
    assert await event_outcomes(api, *"aaa") == ["", "", f"Too many requests: {by_object}"]


@with_api()
async def test_the_least_recently_used_event_bucket_is_dropped(api):
    limit = EventLimit("SourceAndObject", qps=1, burst=1, cache_size=2)
    api.server.admission = dataclasses.replace(ENABLED, event_limits=(limit,))
    is_denied = [bool(message) for message in await event_outcomes(api, *"abacab")]
    assert is_denied == [False, False, True, False, True, False]


@with_api()
async def test_a_missing_namespace_is_provisioned(api):
    api.server.admission = ENABLED
    assert (await api.post("/api/v1/namespaces/new/configmaps?dryRun=All", config_map("a")))[0] == 404
    await api.must("POST", "/api/v1/namespaces/new/configmaps", config_map("a"))
    assert (await api.must("GET", "/api/v1/namespaces/new"))["status"]["phase"] == "Active"
    await api.must("DELETE", "/api/v1/namespaces/new")
    await api.server.barrier.wait_until_fresh()
    assert "being terminated" in (await api.post("/api/v1/namespaces/new/configmaps", config_map("b")))[1]["message"]


@with_api()
async def test_namespace_exists_replaces_a_disabled_namespace_lifecycle(api):
    url, disabled = "/api/v1/namespaces/absent/configmaps", frozenset({"NamespaceLifecycle"})
    api.server.admission = AdmissionSettings(disabled=disabled)
    await api.must("POST", url, config_map("a"))
    api.server.admission = AdmissionSettings(frozenset({"NamespaceExists"}), disabled=disabled)
    answers = [
        await api.post(url, config_map("b")),
        await api.patch(f"{url}/a", {"data": {"k": "w"}}),
        await api.delete(f"{url}/a"),
    ]
    assert [(status, body["message"]) for status, body in answers] == [(404, 'namespaces "absent" not found')] * 3
    await api.must("POST", "/api/v1/namespaces/default/configmaps", config_map("b"))


@with_api()
async def test_enforcing_secrets_is_reported_as_deprecated_once(api):
    url = "/api/v1/namespaces/default/serviceaccounts"
    account = {"metadata": {"name": "a", "annotations": {"kubernetes.io/enforce-mountable-secrets": "True"}}}
    (warning,) = (await api.raw("POST", url, account)).warnings
    assert "deprecated in v1.32+" in warning
    updated = await api.raw("PUT", f"{url}/a", account | {"secrets": [{"name": "a"}]})
    assert (updated.status, list(updated.warnings)) == (200, [])
