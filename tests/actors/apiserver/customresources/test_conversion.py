"""Tests for conversion webhooks: reads, storage, watches and webhook failures."""

import asyncio
from collections.abc import Callable
from typing import Any

import orjson

from kubus.actors.apiserver.admission.webhooks.errors import WebhookCallError
from tests.actors.apiserver.api_harness import Api, with_api
from tests.actors.apiserver.customresources.definitions import DEFINITIONS, definition, established, is_gone, version
from tests.support.polling import until

FIRST = "/apis/stable.example.com/v1/namespaces/default/crontabs"
SECOND = "/apis/stable.example.com/v2/namespaces/default/crontabs"
HOST_PORT = {"type": "object", "properties": {"hostPort": {"type": "string"}}}
HOST_AND_PORT = {"type": "object", "properties": {"host": {"type": "string"}, "port": {"type": "string"}}}


def converted(obj: dict[str, Any], api_version: str) -> dict[str, Any]:
    """The webhook of Kubernetes' own tests: v1 has hostPort, v2 host and port."""
    spec = dict(obj.get("spec") or {})
    if api_version.endswith("/v2"):
        host, _, port = spec.pop("hostPort").partition(":")
        spec |= {"host": host, "port": port}
    else:
        spec["hostPort"] = f"{spec.pop('host')}:{spec.pop('port')}"
    return {**obj, "apiVersion": api_version, "spec": spec}


class FakeClient:
    def __init__(self) -> None:
        self.calls = 0
        self.change: Callable[[dict[str, Any]], None] = lambda response: None
        self.down = False
        self.review_version = ""

    async def call(self, endpoint: Any, body: bytes, timeout_s: float) -> bytes:
        self.calls += 1
        await asyncio.sleep(0)
        if self.down:
            raise WebhookCallError('Post "https://hook.example.com/": dial tcp: connect: connection refused')
        request, self.review_version = orjson.loads(body)["request"], orjson.loads(body)["apiVersion"]
        made = [converted(obj, request["desiredAPIVersion"]) for obj in request["objects"]]
        response = {"uid": request["uid"], "result": {"status": "Success"}, "convertedObjects": made}
        self.change(response)
        return orjson.dumps({"kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1", "response": response})

    async def close(self) -> None:
        return None


def with_webhook() -> dict[str, Any]:
    client = {"url": "https://hook.example.com/"}
    conversion = {"strategy": "Webhook", "webhook": {"clientConfig": client, "conversionReviewVersions": ["v1"]}}
    fields = [{"jsonPath": ".spec.host"}]
    versions = [
        version(spec=HOST_PORT),
        version("v2", storage=False, spec=HOST_AND_PORT, selectableFields=fields),
    ]
    return definition(versions=versions, conversion=conversion)


def first(name: str, host_port: str = "localhost:8080") -> dict[str, Any]:
    return {
        "apiVersion": "stable.example.com/v1",
        "kind": "CronTab",
        "metadata": {"name": name},
        "spec": {"hostPort": host_port},
    }


async def converting(api: Api) -> FakeClient:
    client = FakeClient()
    api.extensions._webhooks._client = client
    await established(api, with_webhook())
    return client


@with_api()
async def test_objects_are_read_and_written_in_either_version(api: Api):
    """Custom Resource Definition Conversion Webhook, conversion custom resource."""
    await converting(api)
    await api.must("POST", FIRST, first("one"))
    shown = await api.must("GET", f"{SECOND}/one")
    assert (shown["apiVersion"], shown["spec"]) == ("stable.example.com/v2", {"host": "localhost", "port": "8080"})
    shown["spec"]["port"] = "90"
    written = await api.must("PUT", f"{SECOND}/one", shown)
    assert (written["apiVersion"], written["spec"]["port"]) == ("stable.example.com/v2", "90")
    assert (await api.must("GET", f"{FIRST}/one"))["spec"] == {"hostPort": "localhost:90"}
    listed = await api.must("GET", SECOND)
    assert [one["spec"]["host"] for one in listed["items"]] == ["localhost"]


@with_api()
async def test_webhook_that_knows_only_v1beta1_gets_that_version(api: Api):
    client = api.extensions._webhooks._client = FakeClient()
    client.change = lambda response: response.pop("uid")
    old = with_webhook()
    old["spec"]["conversion"]["webhook"]["conversionReviewVersions"] = ["v1beta1"]
    await established(api, old)
    await api.must("POST", FIRST, first("one"))
    assert (await api.must("GET", f"{SECOND}/one"))["spec"]["port"] == "8080"
    assert client.review_version == "apiextensions.k8s.io/v1beta1"


@with_api()
async def test_one_review_for_a_list(api: Api):
    """Custom Resource Definition Conversion Webhook, a list of objects of both versions."""
    client = await converting(api)
    for number in range(20):
        await api.must("POST", FIRST, first(f"n{number}"))
    assert client.calls == 0
    assert len((await api.must("GET", SECOND))["items"]) == 20
    assert client.calls == 1
    assert len((await api.must("GET", SECOND))["items"]) == 20
    assert client.calls == 1


@with_api()
async def test_a_non_homogeneous_list(api: Api):
    """Custom Resource Definition Conversion Webhook, convert mixed version list."""
    await converting(api)
    await api.must("POST", FIRST, first("old"))
    made = await api.must("GET", f"{DEFINITIONS}/crontabs.stable.example.com")
    for one in made["spec"]["versions"]:
        one["storage"] = one["name"] == "v2"
    made = await api.must("PUT", f"{DEFINITIONS}/crontabs.stable.example.com", made)
    assert made["status"]["storedVersions"] == ["v1", "v2"]
    await api.must("POST", FIRST, first("new"))
    for path, field in ((FIRST, "hostPort"), (SECOND, "host")):
        listed = await api.must("GET", path)
        assert [field in one["spec"] for one in listed["items"]] == [True, True]
    made["spec"]["versions"] = made["spec"]["versions"][1:]
    status, answer = await api.put(f"{DEFINITIONS}/crontabs.stable.example.com", made)
    assert (status, answer["details"]["causes"][0]["field"]) == (422, "status.storedVersions[0]")


@with_api()
async def test_watches_and_selectors_see_converted_objects(api: Api):
    """custom-resource-definition-field-selectors-list-watch-register-informers."""
    await converting(api)
    await api.must("POST", FIRST, first("one", "a:1"))
    listed = await api.must("GET", f"{SECOND}?fieldSelector=spec.host%3Da")
    assert len(listed["items"]) == 1
    watch = await api.watch(
        f"{SECOND}?watch=1&fieldSelector=spec.host%3Da&resourceVersion={listed['metadata']['resourceVersion']}"
    )
    await api.must("POST", FIRST, first("two", "b:1"))
    await api.must("POST", FIRST, first("three", "a:2"))
    kind, seen = await watch.next()
    assert (kind, seen["metadata"]["name"], seen["spec"]) == ("ADDED", "three", {"host": "a", "port": "2"})
    await api.patch(f"{FIRST}/three", {"spec": {"hostPort": "c:3"}})
    kind, seen = await watch.next()
    assert (kind, seen["metadata"]["name"], seen["spec"]["host"]) == ("DELETED", "three", "a")
    await watch.close()
    assert (await api.get(f"{FIRST}?fieldSelector=spec.host%3Da"))[0] == 400


@with_api()
async def test_conversion_recovers_after_webhook_failure(api: Api):
    client = await converting(api)
    await api.must("POST", FIRST, first("one"))
    client.down = True
    status, answer = await api.get(f"{SECOND}/one")
    assert (status, answer["reason"]) == (500, "InternalError")
    assert "conversion webhook for stable.example.com/v1, Kind=CronTab failed: Post" in answer["message"]
    assert (await api.must("GET", f"{FIRST}/one"))["spec"] == {"hostPort": "localhost:8080"}
    client.down = False
    assert (await api.must("GET", f"{SECOND}/one"))["spec"]["host"] == "localhost"
    watch = await api.watch(f"{SECOND}?watch=1&resourceVersion=0")
    assert (await watch.next())[0] == "ADDED"
    client.down = True
    await api.patch(f"{FIRST}/one", {"spec": {"hostPort": "x:1"}})
    await asyncio.sleep(0.05)
    client.down = False
    assert (await watch.next())[1]["spec"]["host"] == "x"
    await watch.close()


@with_api()
async def test_a_failing_get_calls_the_webhook_once(api: Api):
    client = await converting(api)
    await api.must("POST", FIRST, first("one"))
    client.down = True
    for _ in range(2):  # without a cache, and then with an outdated revision in its queue
        client.calls = 0
        assert ((await api.get(f"{SECOND}/one"))[0], client.calls) == (500, 1)
        await api.patch(f"{FIRST}/one", {"spec": {"hostPort": "x:1"}})


@with_api()
async def test_gets_alone_fill_the_cache(api: Api):
    async def needs_no_call() -> bool:
        calls = client.calls
        await api.must("GET", f"{SECOND}/one")
        return client.calls == calls

    client = await converting(api)
    await api.must("POST", FIRST, first("one"))
    await until(needs_no_call, "a GET is served from the cache")


@with_api()
async def test_lists_work_without_the_webhook_once_the_object_that_needs_it_is_gone(api: Api):
    client = await converting(api)
    assert (await api.must("GET", SECOND))["items"] == []
    client.down = True
    await api.must("POST", FIRST, first("one"))
    assert (await api.get(SECOND))[0] == 500
    await api.must("DELETE", f"{FIRST}/one")
    assert (await api.must("GET", SECOND))["items"] == []


def refuse_missing_port(response: dict[str, Any]) -> None:
    if any(obj["spec"].get("port") == "" for obj in response["convertedObjects"]):
        response["result"] = {"status": "Failed", "message": "no port"}


@with_api()
async def test_a_refused_object_blocks_only_lists_until_it_is_deleted(api: Api):
    await check_recovery_from_a_refused_object(api, is_deleted=True)


@with_api()
async def test_a_refused_object_blocks_only_lists_until_it_is_repaired(api: Api):
    await check_recovery_from_a_refused_object(api, is_deleted=False)


async def check_recovery_from_a_refused_object(api: Api, *, is_deleted: bool) -> None:
    (await converting(api)).change = refuse_missing_port
    await api.must("POST", FIRST, first("good"))
    revision = (await api.must("GET", SECOND))["metadata"]["resourceVersion"]
    await api.must("POST", FIRST, first("bad", "localhost"))
    await api.must("POST", FIRST, first("later"))
    assert [(await api.get(SECOND + name))[0] for name in ("", "/bad", "/missing")] == [500, 500, 404]
    assert [(await api.must("GET", f"{SECOND}/{name}"))["spec"]["port"] for name in ("good", "later")] == ["8080"] * 2
    await (api.must("DELETE", f"{FIRST}/bad") if is_deleted else api.patch(f"{FIRST}/bad", first("bad")))
    listed = [one["metadata"]["name"] for one in (await api.must("GET", SECOND))["items"]]
    assert listed == (["good", "later"] if is_deleted else ["bad", "good", "later"])
    watch = await api.watch(f"{SECOND}?watch=1&resourceVersion={revision}")
    kind, status = await watch.next()
    assert (kind, status["code"]) == ("ERROR", 410)
    await watch.close()


@with_api()
async def test_crd_can_be_deleted_after_its_webhook(api: Api):
    client = FakeClient()
    api.extensions._webhooks._client = client
    made = with_webhook()
    made["spec"]["versions"].reverse()  # so that the stored version comes last
    await established(api, made)
    await api.must("POST", FIRST, first("one"))
    client.down = True
    await api.must("DELETE", f"{DEFINITIONS}/{made['metadata']['name']}")
    await is_gone(api, f"{DEFINITIONS}/{made['metadata']['name']}")


@with_api()
async def test_invalid_webhook_response_is_rejected(api: Api):
    client = await converting(api)
    await api.must("POST", FIRST, first("one"))

    def failed(response: dict[str, Any]) -> None:
        response["result"] = {"status": "Failure", "message": "no idea"}

    def renamed(response: dict[str, Any]) -> None:
        response["convertedObjects"][0]["metadata"]["name"] = "other"

    def too_few(response: dict[str, Any]) -> None:
        response["convertedObjects"] = []

    def stranger(response: dict[str, Any]) -> None:
        response["uid"] = "x"

    for change, word in (
        (failed, "no idea"),
        (renamed, "metadata.name changed"),
        (too_few, "expected 1"),
        (stranger, "expected response.uid"),
    ):
        client.change = change
        status, answer = await api.get(f"{SECOND}/one")
        assert (status, word in answer["message"]) == (500, True), answer

    def labelled(response: dict[str, Any]) -> None:
        response["convertedObjects"][0]["metadata"] |= {"labels": {"a": "b"}, "generation": 77}

    client.change = labelled
    shown = await api.must("GET", f"{SECOND}/one")
    assert (shown["metadata"]["labels"], shown["metadata"]["generation"]) == ({"a": "b"}, 1)


@with_api()
async def test_later_page_includes_an_object_that_was_deleted_before_the_version_was_first_read(api: Api):
    await converting(api)
    for name in "abc":
        await api.must("POST", FIRST, first(name))
    token = (await api.must("GET", f"{FIRST}?limit=1"))["metadata"]["continue"]
    await api.must("DELETE", f"{FIRST}/b")
    await api.server.barrier.wait_until_fresh()
    page = await api.must("GET", f"{SECOND}?continue={token}")
    assert [one["metadata"]["name"] for one in page["items"]] == ["b", "c"]
