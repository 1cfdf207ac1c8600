"""Check that the tests listed in coverage.yaml exist and name their upstream test, and that the counts add up."""

import ast
import functools
import re
from collections.abc import Iterator
from pathlib import Path

import msgspec
import yaml

TESTS = Path(__file__).resolve().parents[1]
PAGE = TESTS.parent / "docs" / "reference" / "conformance.md"
UPSTREAM_TESTS = 446  # in test/conformance/testdata/conformance.yaml of Kubernetes 1.36


class Row(msgspec.Struct, forbid_unknown_fields=True):
    name: str  # of the upstream test
    tests: list[str]  # as FILE::FUNCTION


@functools.cache
def rows_by_area() -> dict[str, list[Row]]:
    return msgspec.convert(
        yaml.safe_load((TESTS / "judges/conformance/coverage.yaml").read_text()), dict[str, list[Row]]
    )


@functools.cache
def functions(path: str) -> dict[str, set[str]]:
    """Return the docstring lines and parameter strings of each test in a file."""
    tree = ast.parse((TESTS / path).read_text())
    constants: dict[str, set[str]] = {}
    for node in tree.body:
        for name in assigned(node):
            constants.setdefault(name, set()).update(strings(node))
    found: dict[str, set[str]] = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
            words = {line.strip() for line in (ast.get_docstring(node) or "").splitlines()}
            for decorator in node.decorator_list:
                words |= strings(decorator)
                names = {one.id for one in ast.walk(decorator) if isinstance(one, ast.Name)}
                words |= set().union(*(constants.get(name, set()) for name in names))
            found[node.name] = {" ".join(line.split()) for line in words}
    return found


def assigned(node: ast.stmt) -> Iterator[str]:
    if isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign):
        targets = node.targets if isinstance(node, ast.Assign) else [node.target]
        yield from (target.id for target in targets if isinstance(target, ast.Name))


def strings(node: ast.AST) -> set[str]:
    return {one.value for one in ast.walk(node) if isinstance(one, ast.Constant) and isinstance(one.value, str)}


def names_it(words: set[str], name: str) -> bool:
    """Return whether a test names the upstream test. A colon may follow the name, with the aspect that is covered."""
    return any(line in (name, f"{name}.") or line.startswith(f"{name}:") for line in words)


def wrong_with(row: Row) -> Iterator[str]:
    if not row.tests:
        yield f"{row.name}: no test is named"
    for path, function in (test.split("::") for test in row.tests):
        if not (TESTS / path).is_file() or function not in functions(path):
            yield f"{row.name}: there is no {path}::{function}"
        elif not names_it(functions(path)[function], row.name):
            yield f"{row.name}: {path}::{function} does not name it"


def test_covered_rows_name_existing_tests():
    assert [wrong for rows in rows_by_area().values() for row in rows for wrong in wrong_with(row)] == []


def test_the_counts_add_up():
    counts = {area: len(rows) for area, rows in rows_by_area().items()}
    assert {area: int(count) for area, count in re.findall(r"\| (sig-\S+) \| (\d+) \|", PAGE.read_text())} == counts
    assert sum(counts.values()) == UPSTREAM_TESTS
    for page in (PAGE, TESTS.parent / "README.md"):
        assert f"cover all {UPSTREAM_TESTS} conformance tests" in page.read_text()
