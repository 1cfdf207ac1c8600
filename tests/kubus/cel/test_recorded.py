"""Kubus agrees with the recorded results of two other CEL implementations.

selected.jsonl    expressions on OBJECT, with their values in cel-expr-python 0.1.3 (Google's C++ implementation)
generated.jsonl   random expressions and their variables, with their values in the same library
compiled.jsonl    expressions with their type or first error in cel-go 0.26.0
"""

import json
from pathlib import Path

import pytest

from kubus.cel.compiler.static_types import Type
from kubus.cel.compiler.type_checker import check
from kubus.cel.environment import dynamic_environment
from kubus.cel.errors import CompileError, EvaluationError
from kubus.cel.values import TypeOf

OBJECT = {
    "i": 7, "n": -7, "f": 2.5, "s": "Größe", "e": "", "b": True, "l": [3, 1, 2], "t": ["a", "b", "a"], "z": None,
    "m": {"a": 1, "b": {"c": "d"}}, "d": [{"k": "x", "v": 1}, {"k": "y"}], "empty": [], "none": {},
}  # fmt: skip


def recorded(name: str) -> list[list]:
    path = Path(__file__).parent / "recorded" / f"{name}.jsonl"
    return [json.loads(line) for line in path.read_bytes().splitlines()]


def describe(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(sorted(f"{describe(key)}: {describe(item)}" for key, item in value.items())) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(describe, value)) + "]"
    return "type" if isinstance(value, TypeOf) else repr(value)


def outcome(expression: str, variables: dict) -> str:
    try:
        return describe(dynamic_environment(*variables).compile(expression).evaluate(variables))
    except EvaluationError:
        return "error"


def test_selected_expressions_have_the_recorded_values():
    expected = dict(recorded("selected"))
    assert {expression: outcome(expression, {"o": OBJECT, "x": 1}) for expression in expected} == expected


def test_generated_expressions_have_the_recorded_values():
    cases = recorded("generated")
    assert [[expression, variables, outcome(expression, variables)] for expression, variables, _ in cases] == cases


@pytest.mark.parametrize(("expression", "expected"), recorded("compiled"))
def test_types_and_errors_are_those_of_cel_go(expression, expected):
    try:
        actual = str(check(expression, {"o": Type.DYN}).result_type)
    except CompileError as error:
        actual = str(error).partition("\nERROR")[0]
    assert actual == expected
