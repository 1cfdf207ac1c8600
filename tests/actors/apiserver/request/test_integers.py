"""Tests that integer parameters are parsed as in Go."""

import pytest

from kubus.actors.apiserver.request.integers import parse_int_param, parse_port
from kubus.api.errors import ApiError
from kubus.api.integers import MAX_INT64, parse_int64
from tests.actors.apiserver.api_harness import config_map, pod, with_account, with_api

CMS = "/api/v1/namespaces/default/configmaps"


@pytest.mark.parametrize(("text", "number"), [("0", 0), ("+7", 7), ("-1", -1), ("007", 7), (str(MAX_INT64), MAX_INT64)])
def test_int64_values_are_parsed(text, number):
    assert parse_int64(text) == number


@pytest.mark.parametrize("text", ["", " 1", "1 ", "1_000", "٣", "0x1", "1e3", "1" * 5000, str(MAX_INT64 + 1), "1\n"])
def test_non_integer_text_is_rejected(text):
    assert parse_int64(text) is None
    if text:
        with pytest.raises(ApiError, match="ParseInt: parsing"):
            parse_int_param(text)


@pytest.mark.parametrize(("text", "port"), [("80", 80), ("65535", 65535), ("65536", None), ("0", None), ("+80", None),
                                            ("²", None), ("http", None), ("", None), ("1" * 5000, None)])  # fmt: skip
def test_a_port_number_is_read(text, port):
    assert parse_port(text) == port


@with_api()
async def test_out_of_range_numbers_get_a_response(api):
    await api.must("POST", CMS, config_map("a"))
    for limit in (str(MAX_INT64), "-1"):
        assert len((await api.must("GET", f"{CMS}?limit={limit}"))["items"]) == 1
    for query in (f"limit={'1' * 5000}", "timeoutSeconds=" + "9" * 400 + "&watch=1", "limit=1_0", "limit=%D9%A3"):
        assert (await api.get(f"{CMS}?{query}"))[0] == 400
    await api.must("POST", CMS, config_map("held", finalizers=["a.b/c"]))
    going = await api.must("DELETE", f"{CMS}/held?gracePeriodSeconds={MAX_INT64}")
    assert going["metadata"]["deletionTimestamp"]


@with_api()
async def test_huge_grace_period_is_capped_at_year_9999(api):
    await with_account(api)
    await api.must("POST", "/api/v1/namespaces/default/pods", pod("p", "n1"))
    going = await api.must("DELETE", f"/api/v1/namespaces/default/pods/p?gracePeriodSeconds={MAX_INT64}")
    assert going["metadata"]["deletionTimestamp"] == "9999-12-31T23:59:59Z"
    again = await api.must("DELETE", "/api/v1/namespaces/default/pods/p?gracePeriodSeconds=60")
    assert again["metadata"]["deletionGracePeriodSeconds"] == 60


@with_api()
async def test_a_watch_accepts_a_resource_version_with_many_leading_zeros(api):
    version = (await api.must("POST", CMS, config_map("a")))["metadata"]["resourceVersion"]
    watch = await api.watch(f"{CMS}?watch=1&resourceVersion={'0' * 5000}{version}")
    await api.must("POST", CMS, config_map("b"))
    assert await watch.names(1) == [("ADDED", "b")]
    await watch.close()
