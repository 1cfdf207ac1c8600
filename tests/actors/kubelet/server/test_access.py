"""Tests for kubelet API authentication, authorization and result caching."""

import asyncio

import pytest

from kubus.actors.kubelet.server.access import AccessControl, authorization_verb, subresources_for_path
from kubus.api.client.delegated_auth import ReviewFailedError, User, user_from_certificate
from kubus.runtime.clock import ManualClock
from tests.actors.kubelet.server.fake_reviews import SCRAPER, Api


def access(api: Api, clock: ManualClock | None = None) -> AccessControl:
    return AccessControl("w1", api, clock or ManualClock())  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("path", "wanted"),
    [
        ("/metrics/cadvisor", ["metrics"]),
        ("/stats/summary", ["stats"]),
        ("/logs/", ["log"]),
        ("/pods", ["pods", "proxy"]),
        ("/runningpods/", ["pods", "proxy"]),
        ("/healthz/ping", ["healthz", "proxy"]),
        ("/configz", ["configz", "proxy"]),
        ("/containerLogs/a/b/c", ["proxy"]),
        ("/metricsx", ["proxy"]),
        ("//exec/a/b/c", ["proxy"]),
    ],
)
def test_paths_map_to_node_subresources(path: str, wanted: list[str]) -> None:
    assert subresources_for_path(path) == wanted


def test_exec_requires_the_create_verb_for_any_method() -> None:
    assert [authorization_verb("GET", path) for path in ("/exec/a/b/c", "//run/a/b/c", "/pods")] == [
        "create",
        "create",
        "get",
    ]


def test_client_certificate_identifies_the_user() -> None:
    subject = ((("organizationName", "system:masters"),), (("commonName", "admin"),))
    assert user_from_certificate({"subject": subject}) == User(
        "admin", groups=("system:masters", "system:authenticated")
    )
    assert user_from_certificate({"subject": ()}) is None
    assert user_from_certificate(None) is None


def test_token_reviews_are_cached() -> None:
    api, clock = Api(), ManualClock()

    async def play() -> None:
        judge = access(api, clock)
        for _ in range(3):
            user = await judge.authenticate(None, "Bearer t1")
            assert user is not None
            assert user.name == SCRAPER["username"]
            assert await judge.authenticate(None, "Bearer x") is None
        assert await judge.authenticate(None, "Basic t1") is None
        assert await judge.authenticate(User("admin"), "Bearer x") == User("admin")
        assert api.requests == ["t1", "x"]
        clock.advance(121)
        await judge.authenticate(None, "Bearer t1")
        assert api.requests == ["t1", "x", "t1"]

    asyncio.run(play())


def test_fine_grained_subresource_is_checked_before_proxy() -> None:
    async def play(*allowed: str) -> tuple[bool, list[str]]:
        api = Api(*allowed)
        judge = access(api)
        answers = {await judge.is_authorized(User("u"), "GET", "/pods") for _ in range(2)}
        return answers.pop(), api.requests

    assert asyncio.run(play("pods")) == (True, ["get pods"])
    assert asyncio.run(play("proxy")) == (True, ["get pods", "get proxy"])
    assert asyncio.run(play("metrics")) == (False, ["get pods", "get proxy"])


def test_only_cached_results_apply_during_an_api_outage() -> None:
    async def play() -> None:
        api = Api("metrics")
        judge = access(api)
        user = await judge.authenticate(None, "Bearer t1")
        assert user is not None
        assert await judge.is_authorized(user, "GET", "/metrics")
        api.is_away = True
        assert await judge.is_authorized(user, "GET", "/metrics")
        with pytest.raises(ReviewFailedError):
            await judge.is_authorized(user, "GET", "/pods")
        with pytest.raises(ReviewFailedError):
            await judge.authenticate(None, "Bearer t2")

    asyncio.run(play())


def test_users_that_differ_only_in_their_extra_do_not_share_a_decision() -> None:
    async def play() -> list[str]:
        api = Api("metrics")
        judge = access(api)
        for scopes in (["all"], ["none"], ["all"]):
            await judge.is_authorized(User("u", extra={"scopes": scopes}), "GET", "/metrics")
        return api.requests

    assert asyncio.run(play()) == ["get metrics", "get metrics"]
