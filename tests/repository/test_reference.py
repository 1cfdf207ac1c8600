"""Check that the generated reference pages match the code."""

import re

from tests.support.pages import site_text
from tests.tools.reference import DOCS, configuration_page


def test_the_configuration_page_is_up_to_date():
    page = (DOCS / "configuration.md").read_text()
    assert page == configuration_page(), "regenerate it: python -m tests.tools.reference"


def test_every_key_of_the_config_is_explained():
    rows = [line.strip("| ").split(" | ") for line in configuration_page().splitlines() if line[:3] == "| `"]
    assert len(rows) > 100
    assert [row[0] for row in rows if len(row) < 4] == []


def test_every_method_is_explained():
    rows = re.findall(r"^\| `\w+\.\w+` .*", site_text(DOCS / "methods.md"), re.MULTILINE)
    assert rows and [row for row in rows if row.endswith("|  |")] == []


def test_options_have_their_choices_defaults_and_variables():
    page = site_text(DOCS / "commands.md")
    assert "\\|json]" in page and "[default: KILL]" in page and "KIND_CLUSTER_NAME" in page


def test_every_record_in_the_types_of_a_method_is_defined():
    sections = site_text(DOCS / "methods.md").split("\n## ")[1:]
    assert "`KeyValue` | `key: bytes`" in "".join(sections)
    for section in sections:
        rows = [line.split(" | ") for line in section.splitlines() if line.startswith("| `")]
        types = re.sub(r'"[^"]*"', "", " ".join(cell for row in rows for cell in row[1:3]))
        assert set(re.findall(r"\b[A-Z]\w+", types)) - {"Any", "None"} <= {row[0].strip("|` ") for row in rows}
