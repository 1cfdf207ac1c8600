"""The series of /metrics: their format, their lifetime, and their rendering in slices."""

import asyncio
from types import SimpleNamespace

import pytest
from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from kubus.runtime import exposition, time_slice
from tests.actors.apiserver.api_harness import Api, with_api
from tests.actors.apiserver.customresources.definitions import (
    DEFINITIONS,
    TABS,
    cron_tab,
    definition,
    established,
    is_gone,
    version,
)


async def scrape(api: Api) -> str:
    return b"".join(await api.server.scrape_metrics()).decode()


def authentications(text: str) -> float:
    return float(text.partition('authentication_attempts_total{result="success"}')[2].split()[0])


@with_api()
async def test_a_deleted_crd_loses_its_series_and_no_total_falls(api: Api):
    await established(api, definition(versions=[version(deprecated=True)]))
    await api.must("POST", TABS, cron_tab())
    for _ in range(100):
        await api.must("GET", TABS)
    before = await scrape(api)
    assert 'apiserver_requested_deprecated_apis{group="stable.example.com"' in before
    await api.must("DELETE", f"{DEFINITIONS}/crontabs.stable.example.com")
    await is_gone(api, f"{DEFINITIONS}/crontabs.stable.example.com")
    after = await scrape(api)
    assert "crontabs" not in after and 'resource="customresourcedefinitions"' in after
    assert authentications(after) > authentications(before)


@with_api()
async def test_the_text_is_the_same_as_the_librarys(api: Api):
    await api.must("GET", "/api/v1/pods")
    text = await scrape(api)
    assert "apiserver_request_sli_duration_seconds_bucket" in text
    assert generate_latest(SimpleNamespace(collect=lambda: text_string_to_metric_families(text))).decode() == text


def test_label_values_are_escaped():
    labels = {"resource": 'a"b\\c\nd'}
    (family,) = text_string_to_metric_families(f"m{{{exposition.format_labels(labels.items())}}} 1\n")
    assert family.samples[0].labels == labels


@with_api()
async def test_other_tasks_run_between_the_series_of_a_metric(api: Api):
    async def count_iterations() -> int:
        scraping, iterations = asyncio.create_task(scrape(api)), 0
        while not scraping.done():
            await asyncio.sleep(0)
            iterations += 1
        assert scraping.result()
        return iterations

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time_slice, "SLICE_S", 0)
        patch.setattr(exposition, "CHUNK_BYTES", 1)
        before = await count_iterations()
        await api.must("GET", "/api/v1/pods")
        assert await count_iterations() > before
