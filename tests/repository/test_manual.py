"""Checks that the manual agrees with the code and the tests."""

import re

import yaml

from kubus.actors.apiserver.resources.bootstrap.policy import default_roles_and_bindings
from kubus.api import features
from kubus.runtime.release import VERSION
from tests import releases
from tests.support.pages import PAGES, ROOT, site_text

DOCS = ROOT / "docs"
INDEX = DOCS / "README.md"
HEADING = re.compile(r"^#+ (.+)", re.M)
LINK = re.compile(r"\]\(([\w./-]+\.md)?(?:#([\w-]+))?\)")


def test_each_limitation_names_its_tests_or_why_it_has_none():
    page = (DOCS / "getting-started/limitations.md").read_text()
    tables = re.findall(r"^\| Topic \|.*\n.*\n((?:\|.*\n)+)", page, re.M)
    topics = [re.sub(r"\]\(.*\)|[\[`]", "", row.split("|")[1]).strip() for row in "".join(tables).splitlines()]
    coverage = yaml.safe_load((ROOT / "tests/simulated/limitations/coverage.yaml").read_text())
    assert sorted(topics) == sorted([*coverage["tested"], *coverage["untested"]]), (
        "see tests/simulated/limitations/coverage.yaml"
    )
    tests = [test.split("::") for tests in (coverage["tested"] | coverage["elsewhere"]).values() for test in tests]
    assert [name for path, name in tests if f"def {name}(" not in (ROOT / "tests" / path).read_text()] == []


def test_access_guide_lists_the_roles_that_kubus_adds():
    names = set()
    for version in features.VERSIONS:
        with features.using(features.FeatureSet(version)):
            names |= {obj["metadata"]["name"] for obj in default_roles_and_bindings() if obj["kind"].endswith("Role")}
    listed = re.findall(r"^\| `(kubus:\S+)`", (DOCS / "guides/access.md").read_text(), re.M)
    assert set(listed) == {name for name in names if name.startswith("kubus:")}


def test_links_lead_to_headings_and_reach_every_page():
    anchors = {
        page: {re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-") for text in HEADING.findall(site_text(page))}
        for page in PAGES
    }
    links = [
        (page, (page.parent / path).resolve() if path else page, anchor)
        for page in PAGES
        for path, anchor in LINK.findall(site_text(page))
    ]
    assert [(page.name, anchor) for page, target, anchor in links if anchor and anchor not in anchors[target]] == []
    assert set(DOCS.rglob("*.md")) - {target for page, target, _ in links if target != page} == set()


def test_the_index_lists_every_page():
    listed = {(DOCS / path).resolve() for path, _ in LINK.findall(INDEX.read_text())}
    assert set(DOCS.rglob("*.md")) - listed == {INDEX}


def test_the_changelog_has_every_release():
    assert {*releases.COMMITS, VERSION} <= set(HEADING.findall((ROOT / "CHANGELOG.md").read_text()))


def test_only_the_changelog_and_the_upgrade_guide_name_an_earlier_release():
    """The benchmarks name a release of KWOK that has the same number as one of Kubus."""
    earlier = "|".join(re.escape(release) for release in releases.COMMITS if release != VERSION)
    named = re.compile(rf"(?<![\w.])(?<!KWOK \()(?:{earlier})(?!\.?\d)")
    assert {page.name for page in PAGES if named.search(site_text(page))} - {"upgrades.md"} == {"CHANGELOG.md"}
