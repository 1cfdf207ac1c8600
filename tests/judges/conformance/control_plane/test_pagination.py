"""sig-api-machinery: lists that are read in pages."""

import pytest

from tests.judges.conformance.access import Object, Refused
from tests.judges.conformance.control_plane.workloads import template
from tests.judges.conformance.pods import Space

pytestmark = pytest.mark.sweep

TEMPLATES = "podtemplates"
NAMES = [f"item-{number:03}" for number in range(100)]
PAGE_SIZE = 17  # the last page is not full
EXPIRY_LIMIT_S = 600  # upstream's test waits this long, which is two compaction intervals


@pytest.fixture(autouse=True)
def pod_templates(space: Space) -> None:
    for name in reversed(NAMES):
        space.create(TEMPLATES, {"kind": "PodTemplate", "metadata": {"name": name}, "template": template("pages")})


def read_page(space: Space, token: str = "") -> Object:
    return space.api.json("GET", space.path(TEMPLATES), limit=PAGE_SIZE, **{"continue": token})


def check_pages(space: Space, token: str, expected: list[str]) -> str:
    """Assert that the pages from a token onwards have these names and one resourceVersion, and return that version."""
    versions = set()
    while expected:
        page = read_page(space, token)
        assert [item["metadata"]["name"] for item in page["items"]] == expected[:PAGE_SIZE]
        expected, token = expected[PAGE_SIZE:], page["metadata"].get("continue", "")
        assert bool(token) == bool(expected)
        assert page["metadata"].get("remainingItemCount") == (len(expected) or None)
        versions.add(page["metadata"]["resourceVersion"])
        # Without a write between the pages, their versions would be equal by chance.
        space.patch(TEMPLATES, NAMES[-1], {"metadata": {"labels": {"remaining": str(len(expected))}}})
    (version,) = versions
    return version


def test_pages_form_one_consistent_list(space: Space):
    """API Chunking, server should return chunks of results for list calls"""
    check_pages(space, "", NAMES)
    assert [item["metadata"]["name"] for item in space.list(TEMPLATES)] == NAMES


@pytest.mark.parametrize(
    "behaviour",
    [
        "API Chunking, server should support continue listing from the last key "
        "even if the original version has been compacted away"
    ],
)
def test_expired_list_continues_at_a_newer_version(behaviour: str, space: Space):
    first = read_page(space)["metadata"]
    assert first["remainingItemCount"] == len(NAMES) - PAGE_SIZE
    space.api.cluster.advance(EXPIRY_LIMIT_S)
    with pytest.raises(Refused) as refused:
        read_page(space, first["continue"])
    assert (refused.value.code, refused.value.reason) == (410, "Expired")
    token = refused.value.status["metadata"]["continue"]
    assert check_pages(space, token, NAMES[PAGE_SIZE:]) != first["resourceVersion"]
