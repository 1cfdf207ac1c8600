"""The grace period and finalizers that a deletion sets, by a delete, an eviction or a deletecollection."""

import asyncio

import pytest

from tests.actors.apiserver.admission.plugins import hooks
from tests.actors.apiserver.api_harness import Api, config_map, pod, serving, with_account, with_api

PODS = "/api/v1/namespaces/default/pods"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


async def delete_pod(api: Api, how: str, options: dict) -> None:
    if how == "eviction":
        eviction = {"kind": "Eviction", "apiVersion": "policy/v1", "metadata": {"name": "p"}, "deleteOptions": options}
        await api.must("POST", f"{PODS}/p/eviction", eviction)
    else:
        await api.must("DELETE", f"{PODS}/p" if how == "delete" else PODS, options)


@pytest.mark.parametrize("how", ["delete", "eviction", "deletecollection"])
def test_the_requested_grace_period_wins_unless_no_kubelet_runs_the_pod(how):
    cases = [  # node, phase, the Pod's period, the requested one, and the result or None if the Pod is gone
        ("w1", "Running", 0, 60, 60),
        ("w1", "Running", 0, -5, 1),
        ("w1", "Running", 0, None, None),
        ("w1", "Running", 5, None, 5),
        ("w1", "Running", 5, 0, None),
        ("w1", "Failed", 5, 60, None),
        ("", "Pending", 5, 60, None),
    ]

    async def main():
        async with serving() as api:
            await with_account(api)
            for node, phase, own_s, wanted_s, result_s in cases:
                await api.must("POST", PODS, pod("p", node, terminationGracePeriodSeconds=own_s))
                await api.patch(f"{PODS}/p/status", {"status": {"phase": phase}})
                await delete_pod(api, how, {} if wanted_s is None else {"gracePeriodSeconds": wanted_s})
                status, left = await api.delete(f"{PODS}/p?dryRun=All")
                metadata = left["metadata"]
                found = None if status == 404 else (metadata["deletionGracePeriodSeconds"], metadata["generation"])
                assert found == (result_s and (result_s, 2)), (node, phase, own_s, wanted_s)
                await api.delete(f"{PODS}/p?gracePeriodSeconds=0")

    asyncio.run(main())


@with_api()
async def test_a_shorter_period_that_has_just_ended_becomes_one_second(api: Api):
    await with_account(api)
    await api.must("POST", PODS, pod("p", "w1"))
    await api.must("DELETE", f"{PODS}/p")
    api.clock.advance(5.5)
    metadata = (await api.must("DELETE", f"{PODS}/p?gracePeriodSeconds=5"))["metadata"]
    assert (metadata["deletionTimestamp"], metadata["deletionGracePeriodSeconds"]) == ("2023-11-14T22:13:25Z", 1)


@with_api()
async def test_webhooks_see_a_repeated_delete_only_if_it_shortens_the_grace_period(api: Api):
    await with_account(api)
    await api.must("POST", PODS, pod("p", "w1"))
    await api.must("DELETE", f"{PODS}/p")
    webhooks = hooks.install(api)
    webhooks.answers["no.example.com"] = lambda request: {"allowed": False}
    await hooks.configure(api, "Validating", "no", hooks.webhook("no.example.com", hooks.ALL))
    statuses = [(await api.delete(f"{PODS}/p?gracePeriodSeconds={period}"))[0] for period in ("", 30, 60, 29)]
    assert statuses == [200, 200, 200, 400]


@with_api()
async def test_a_policy_whose_finalizer_is_present_keeps_the_order_of_the_finalizers(api: Api):
    finalizers = ["foregroundDeletion", "example.com/last"]
    await api.must("POST", CONFIG_MAPS, config_map("c", finalizers=finalizers))
    deleted = await api.must("DELETE", f"{CONFIG_MAPS}/c?propagationPolicy=Foreground")
    assert deleted["metadata"]["finalizers"] == finalizers


@with_api()
async def test_a_deletecollection_with_a_limit_can_be_continued(api: Api):
    for name in "abc":
        await api.must("POST", CONFIG_MAPS, config_map(name))
    first = await api.must("DELETE", f"{CONFIG_MAPS}?limit=2")
    rest = await api.must("DELETE", f"{CONFIG_MAPS}?limit=2&continue={first['metadata']['continue']}")
    assert [[item["metadata"]["name"] for item in page["items"]] for page in (first, rest)] == [["a", "b"], ["c"]]
