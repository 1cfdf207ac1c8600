"""Check that the generated reference pages match the code."""

import pytest

from tests.reference import DOCS, pages


@pytest.mark.parametrize(
    "name", ["configuration.md", "commands.md", "methods.md", "feature-gates.md", "upstream-bugs.md"]
)
def test_generated_page_is_up_to_date(name):
    assert (DOCS / name).read_text() == pages()[name], "regenerate it: python -m tests.reference"


def test_every_key_of_the_config_is_explained():
    rows = [line.strip("| ").split(" | ") for line in pages()["configuration.md"].splitlines() if line[:3] == "| `"]
    assert len(rows) > 100
    assert [row[0] for row in rows if len(row) < 4 and row[1] != "object"] == []
