"""sig-api-machinery: custom resources with a conversion webhook."""

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.definitions import DEFINITIONS, definition, established, strings, version
from tests.judges.conformance.lives import holds
from tests.judges.conformance.pods import Space
from tests.judges.conformance.watching import watching
from tests.processes.e2e.conversion_webhook import ConversionWebhook
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(60)]


def two_versions(webhook: ConversionWebhook) -> Object:
    client_config = {"url": webhook.url, "caBundle": webhook.ca_bundle}
    return definition(
        version("v1", strings("hostPort"), selectableFields=[{"jsonPath": ".spec.hostPort"}]),
        version(
            "v2",
            strings("host", "port"),
            storage=False,
            selectableFields=[{"jsonPath": ".spec.host"}, {"jsonPath": ".spec.port"}],
        ),
        conversion={
            "strategy": "Webhook",
            "webhook": {"clientConfig": client_config, "conversionReviewVersions": ["v1"]},
        },
    )


@pytest.fixture(scope="module")
def conversion():
    webhook = ConversionWebhook()
    yield webhook
    webhook.close()


def test_custom_resource_definition_conversion_webhook_conversion_custom_resource(
    space: Space, whole: Space, conversion: ConversionWebhook
):
    """Custom Resource Definition Conversion Webhook, conversion custom resource"""
    with established(whole, two_versions(conversion)) as custom:
        space.create(custom.resource(), custom.object("one", spec={"hostPort": "localhost:8080"}))
        found = space.get(custom.resource("v2"), "one")
        assert (found["apiVersion"], found["spec"]) == (
            f"{custom.group}/v2",
            {"host": "localhost", "port": "8080"},
        )
        assert [item["spec"] for item in space.list(custom.resource("v2"))] == [found["spec"]]


def test_list_converts_objects_of_different_stored_versions(space: Space, whole: Space, conversion: ConversionWebhook):
    """Custom Resource Definition Conversion Webhook, convert mixed version list"""

    def store_v2(found: Object) -> None:
        for served in found["spec"]["versions"]:
            served["storage"] = served["name"] == "v2"

    with established(whole, two_versions(conversion)) as custom:
        space.create(custom.resource(), custom.object("first", spec={"hostPort": "old:1"}))
        whole.modify(DEFINITIONS, custom.name, store_v2)
        eventually(lambda: "v2" in whole.get(DEFINITIONS, custom.name)["status"]["storedVersions"], "v2 is stored", 10)
        space.create(custom.resource(), custom.object("second", spec={"hostPort": "new:2"}))
        expected = {
            "v1": [{"hostPort": "old:1"}, {"hostPort": "new:2"}],
            "v2": [{"host": "old", "port": "1"}, {"host": "new", "port": "2"}],
        }
        for name, specs in expected.items():
            items = space.list(custom.resource(name))
            assert [item["spec"] for item in items] == specs
            assert {item["apiVersion"] for item in items} == {f"{custom.group}/{name}"}


def test_custom_resource_definition_field_selectors_list_watch_register_informers(
    space: Space, api: Api, whole: Space, conversion: ConversionWebhook
):
    """custom-resource-definition-field-selectors-list-watch-register-informers"""
    with established(whole, two_versions(conversion)) as custom:
        v1, v2 = custom.resource("v1"), custom.resource("v2")

        def selected(resource: str, selector: str) -> set[str]:
            found = api.json("GET", space.path(resource), fieldSelector=selector)["items"]
            return {item["metadata"]["name"] for item in found}

        first = {"fieldSelector": "spec.host=host1"}
        exact = {"fieldSelector": "spec.hostPort=host1:80"}
        with watching(api, space.path(v2), **first) as of_host, watching(api, space.path(v1), **exact) as of_port:
            for name, host_port in (("a", "host1:80"), ("b", "host1:8080"), ("c", "host2:80")):
                space.create(v1, custom.object(name, spec={"hostPort": host_port}))
            assert [selected(v2, "spec.host=host1"), selected(v1, "spec.hostPort=host1:80")] == [{"a", "b"}, {"a"}]
            assert selected(v2, "spec.host=host1,spec.port=80") == {"a"}
            assert selected(v2, "spec.host!=host1") == {"c"}
            assert of_port.until("ADDED", "a")["spec"] == {"hostPort": "host1:80"}
            assert of_host.until("ADDED", "b")["spec"] == {"host": "host1", "port": "8080"}
            space.patch(v2, "a", {"spec": {"host": "host2"}})
            of_host.until("DELETED", "a")
            of_port.until("DELETED", "a")
            space.patch(v2, "c", {"spec": {"host": "host1"}})
            assert holds(of_host.until("ADDED", "c"), {"apiVersion": f"{custom.group}/v2"})
            assert of_port.until("ADDED", "c")["apiVersion"] == f"{custom.group}/v1"
            space.delete(v1, "b")
            of_host.until("DELETED", "b")
            assert selected(v2, "spec.host=host1") == {"c"}
            api.json("DELETE", space.path(v2), **first)
            of_host.until("DELETED", "c")
            assert selected(v1, "spec.hostPort=host1:80") == set()
            assert {item["metadata"]["name"] for item in space.list(v1)} == {"a"}
