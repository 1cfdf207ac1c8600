"""Tests that webhook URLs are normalized as in client-go."""

import pytest

from kubus.actors.apiserver.admission.webhooks.configuration import ServiceReference
from kubus.actors.apiserver.http.client.urls import normalize_url


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("https://hook.example", "https://hook.example/"),
        ("https://hook.example:8443/", "https://hook.example:8443/"),
        ("https://hook.example//a/./b/../c/", "https://hook.example/a/c"),
        ("https://hook.example/../../a", "https://hook.example/a"),
        ("https://hook.example/a%20b/%7Ec", "https://hook.example/a%20b/~c"),
        ("https://[fd00::1]:8443/a?b=c", "https://[fd00::1]:8443/a"),
    ],
)
def test_webhook_url_is_normalized(written: str, expected: str):
    assert normalize_url(written) == expected


@pytest.mark.parametrize(("path", "expected"), [("", "/"), ("validate", "/validate"), ("//validate/../a/", "/a")])
def test_service_path_is_normalized(path: str, expected: str):
    assert ServiceReference("shop", "hook", 8443).url(path) == f"https://hook.shop.svc:8443{expected}"
