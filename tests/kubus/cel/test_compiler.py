"""The CEL front end: literals, precedence, declared types and size limits."""

import pytest

from kubus.cel import declared, literal_checks
from kubus.cel.compiler import inference, type_checker
from kubus.cel.cost import cost
from kubus.cel.declared import Declared, list_of, map_of
from kubus.cel.environment import dynamic_environment
from kubus.cel.errors import CompileError, EvaluationError
from kubus.cel.typecheck import checking_environment

ENV = dynamic_environment("o")


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        (r"'\a\?\`\x41\101\u00e4\U0001F600\xff'", "\a?`AAä😀ÿ"),
        (r"b'\xff\377ä'", b"\xff\xff\xc3\xa4"),
        (r"r'\d\' + R'''\n'a'''", r"\d\\n'a"),
        ('"""a\r\n"b"\r""" + ""', 'a\n"b"\n'),
        ("[0x1F, -0x10, 010, 0xAu, .5, 1e2, - 1.5E-1,]", [31, -16, 10, 10, 0.5, 100.0, -0.15]),
        ("10 - 3 - 2 * 2 % 3 -1", 5),
        ("true || false && false", True),
        ("1 + 1 < 3 == true in [true]", True),
        ("true ? 1 : false ? 2 : 3", 1),
        ("[--1, ---1, !!true, -[1][0]]", [1, -1, True, -1]),
        ("{'a-b': 1}.`a-b` // comment\n + 1", 2),
        ("[{'protobuf': {'Any': 1}}].map(google, google.protobuf.Any)", [1]),
        ("[?o[?0], ?o[?1]]", [7]),
        ("optional.unwrap([o[?0], o[?1]])", [7]),
        ("[1, 3, 2].sortBy(x, -x)", [3, 2, 1]),
    ],
)
def test_an_expression_has_the_value(expression, expected):
    assert ENV.compile(expression).evaluate({"o": [7]}) == expected


@pytest.mark.parametrize(
    ("template", "deepest"),
    [("(@)", 49), ("@ + 1", 49), ("dyn(@)", 49), ("false ? 1 : @", 49), ("{1: @}", 32), ("o.map(x, @)", 16)],
)
def test_the_deepest_expression_passes_every_stage(template, deepest):
    expression = "1"
    for _ in range(deepest):
        expression = template.replace("@", expression)
    program = ENV.compile(expression)
    assert literal_checks.find_error(expression, program.serialized()) is None
    assert cost.estimate(program.serialized(), {}) >= 0
    assert program.evaluate({"o": [7]})
    with pytest.raises(CompileError, match="max recursion depth exceeded"):
        ENV.compile(template.replace("@", expression))


def test_logical_operators_form_long_chains():
    assert ENV.compile(" || ".join(f"o == {number}" for number in range(500))).evaluate({"o": 499}) is True


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("(" * 5_000, "max recursion depth exceeded"),
        ("o" + ".a" * 5_000, "max recursion depth exceeded"),
        ("9" * 5_000, "invalid int literal"),
        ("[" * 48 + "]" * 48, "too many nested"),
        ("[1]" + ".map(x, {x: x})" * 30, "too many nested"),
        ("o" + ".optFlatMap(x, x)" * 15, "more than 100000 nodes"),
        ("[" + "a," * 150 + "]", "\n50 more errors were truncated$"),
        ("'\ud800'", "invalid unicode code point"),
        ("format.uri().validate('a'", "missing '\\)'"),
    ],
    ids=lambda text: ascii(text[:20]),
)
def test_oversized_and_malformed_expressions_are_rejected(expression, message):
    with pytest.raises(CompileError, match=message):
        ENV.compile(expression)


@pytest.mark.parametrize(("module", "limit"), [(inference, "MAX_STEPS"), (type_checker, "MAX_TOTAL_TYPE_SIZE")])
def test_the_work_on_types_is_limited(monkeypatch, module, limit):
    monkeypatch.setattr(module, limit, 10)
    with pytest.raises(CompileError, match="too complex"):
        type_checker.check("[[], [], [], [], [], [1]]", {})


def test_a_message_literal_fails_at_evaluation():
    program = ENV.compile("google.protobuf.Duration{seconds: 1}")
    with pytest.raises(EvaluationError, match="message literals are not supported"):
        program.evaluate({})


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("self.groups.a[0].nmae", "1:17: undefined field 'nmae'"),
        ("self.groups.a[0].name == 1", r"'\(string, int\)'"),
        ("self.groups.a[0] == self", r"'\(object, object\)'"),
        ("oldSelf.value().other", "1:16: undefined field 'other'"),
    ],
)
def test_nested_and_optional_values_keep_their_types(expression, message):
    member = Declared(declared.OBJECT, fields={"name": declared.ANY_STRING})
    spec = Declared(declared.OBJECT, fields={"groups": map_of(list_of(member))})
    environment = checking_environment({"self": spec, "oldSelf": Declared(declared.OPTIONAL, element=spec)})
    assert environment.compile("oldSelf.orValue(self).groups.a[0].name").result_type() == "STRING"
    with pytest.raises(CompileError, match=message):
        environment.compile(expression)
