"""Checks that the manual stays short, and agrees with the code and the tests."""

import re

import yaml

from kubus.actors.apiserver.resources.bootstrap.policy import default_roles_and_bindings
from kubus.api import features
from tests.pages import ROOT

DOCS = ROOT / "docs"


def test_each_limitation_names_its_tests_or_why_it_has_none():
    page = (DOCS / "getting-started/limitations.md").read_text()
    tables = re.findall(r"^\| Topic \|.*\n.*\n((?:\|.*\n)+)", page, re.M)
    topics = [re.sub(r"\]\(.*\)|[\[`]", "", row.split("|")[1]).strip() for row in "".join(tables).splitlines()]
    coverage = yaml.safe_load((ROOT / "tests/limitations/coverage.yaml").read_text())
    assert sorted(topics) == sorted([*coverage["tested"], *coverage["untested"]]), "see tests/limitations/coverage.yaml"
    tests = [test.split("::") for tests in coverage["tested"].values() for test in tests]
    assert [name for path, name in tests if f"def {name}(" not in (ROOT / "tests" / path).read_text()] == []


def test_access_guide_lists_the_roles_that_kubus_adds():
    names = set()
    for version in features.VERSIONS:
        with features.using(features.FeatureSet(version)):
            names |= {obj["metadata"]["name"] for obj in default_roles_and_bindings() if obj["kind"].endswith("Role")}
    listed = re.findall(r"^\| `(kubus:\S+)`", (DOCS / "guides/access.md").read_text(), re.M)
    assert set(listed) == {name for name in names if name.startswith("kubus:")}
