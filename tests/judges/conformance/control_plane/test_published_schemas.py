"""sig-api-machinery: the OpenAPI schemas of custom resources."""

import pytest

from tests.judges.conformance.access import JSON_PATCH, Api
from tests.judges.conformance.control_plane.documents import described, descriptions, is_published
from tests.judges.conformance.definitions import DEFINITIONS, GROUP, definition, established, version
from tests.judges.conformance.pods import Space

pytestmark = pytest.mark.sweep


def test_custom_resource_openapi_publish_varying_groups(api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, varying groups"""
    one = definition(version(schema=described("one")))
    two = definition(version(schema=described("two")), group=f"other.{GROUP}")
    with established(whole, one) as first, established(whole, two) as second:
        is_published(api, first, "v1", "one")
        is_published(api, second, "v1", "two")


def test_custom_resource_openapi_publish_varying_kinds(api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, varying kinds"""
    with established(whole, definition(version(schema=described("one")))) as first:
        with established(whole, definition(version(schema=described("two")))) as second:
            is_published(api, first, "v1", "one")
            is_published(api, second, "v1", "two")
        assert (descriptions(api, first, "v1"), descriptions(api, second, "v1")) == (("one", "one"), ("", ""))


def test_custom_resource_openapi_publish_varying_versions(api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, varying versions"""
    one, two = version("v2", described("two")), version("v3", described("three"), storage=False)
    with established(whole, definition(one, two)) as custom:
        is_published(api, custom, "v2", "two")
        is_published(api, custom, "v3", "three")
    four, five = definition(version("v4", described("four"))), definition(version("v5", described("five")))
    with established(whole, four) as first, established(whole, five) as second:
        is_published(api, first, "v4", "four")
        is_published(api, second, "v5", "five")


def test_custom_resource_openapi_publish_version_rename(api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, version rename"""
    one, two = version("v2", described("two")), version("v3", described("three"), storage=False)
    with established(whole, definition(one, two)) as custom:
        is_published(api, custom, "v3", "three")
        renamed = [{"op": "replace", "path": "/spec/versions/1/name", "value": "v4"}]
        whole.patch(DEFINITIONS, custom.name, renamed, kind=JSON_PATCH)
        is_published(api, custom, "v4", "three")
        assert descriptions(api, custom, "v3") == ("", "")
        assert descriptions(api, custom, "v2") == ("two", "two")


def test_custom_resource_openapi_publish_stop_serving_version(api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, stop serving version"""
    one, two = version("v5", described("five")), version("v6alpha1", described("six"), storage=False)
    with established(whole, definition(one, two)) as custom:
        is_published(api, custom, "v6alpha1", "six")
        stopped = [{"op": "replace", "path": "/spec/versions/1/served", "value": False}]
        whole.patch(DEFINITIONS, custom.name, stopped, kind=JSON_PATCH)
        whole.settle()
        assert descriptions(api, custom, "v6alpha1") == ("", ""), "it is no longer published"
        assert descriptions(api, custom, "v5") == ("five", "five")
