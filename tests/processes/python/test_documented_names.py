"""Tests that the Python names in the documentation exist, and that the public names are documented."""

import builtins
import pkgutil
import re
import textwrap

import kubus
from tests.support.pages import PAGES, PART, ROOT, examples, site_text

REFERENCE = ROOT / "docs/reference/python-api.md"
DOTTED_NAME = re.compile(r"(?<![\w./-])(?:kubus|bus(?=\.[A-Z]))(?:\.[A-Za-z_]\w*)+")
# Domains, labels and files, such as kubus.local
NOT_PYTHON = {"conf", "dev", "internal", "io", "local", "node", "yaml"}
RAISED = re.compile(r"\b(?:[Rr]aises?|catch(?:es)?)\s+(?:an?\s+)?\[?`([A-Z][a-z]\w+)`")


def exists(name: str) -> bool:
    try:
        pkgutil.resolve_name(name if name.startswith("kubus.") else f"kubus.{name}")
    except ImportError, AttributeError:
        return False
    return True


def is_exception(value: object) -> bool:
    return isinstance(value, type) and issubclass(value, BaseException)


def test_dotted_names_exist():
    names = {name for page in PAGES for name in DOTTED_NAME.findall(site_text(page))}
    assert {"kubus.connect", "bus.Overloaded"} <= names
    assert [name for name in names if name.split(".")[1] not in NOT_PYTHON and not exists(name)] == []


def test_raised_exceptions_are_public_or_built_in():
    names = {name for page in PAGES for name in RAISED.findall(site_text(page))}
    assert "Overloaded" in names
    assert [name for name in names if not is_exception(getattr(kubus, name, getattr(builtins, name, None)))] == []


def test_reference_lists_exactly_the_public_exceptions():
    table = site_text(REFERENCE).partition("## Exceptions")[2].partition("\n## ")[0]
    public = {name for name in kubus.__all__ if is_exception(getattr(kubus, name))}
    assert set(re.findall(r"^### kubus\.(\w+)", table, re.M)) == public


def test_examples_of_the_package_help_are_excerpts_of_the_tested_guide():
    blocks = [textwrap.dedent(part["indented"] or "").strip() for part in PART.finditer(kubus.__doc__)]
    guide = "\n".join(examples("python.md") + examples("pytest.md"))
    assert [block in guide for block in blocks if block] == [True] * 3
