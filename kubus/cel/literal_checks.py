"""The checks that Kubernetes makes on a new expression after type checking.

They find invalid literals such as `duration('1d')` or `[1, 'a']`, and functions that Kubernetes does not have. Stored
expressions are not checked, so they keep working.
"""

import re
from collections.abc import Callable, Collection, Iterator
from typing import Any

from kubus.api import features
from kubus.api.patterns import BadPattern, compile_pattern
from kubus.cel import tree
from kubus.cel.compiler.lexer import tokenize
from kubus.cel.compiler.syntax import SourceError, to_compile_error
from kubus.cel.errors import CompileError, EvaluationError, InstantiationError
from kubus.cel.evaluation.conversions import CONVERSIONS
from kubus.cel.library import formatting, times
from kubus.cel.values import MISSING, Uint

_EXTENSION_CALL = re.compile(r"(?<!\. )\b(math|base64|cel|jsonpatch) \. (\w+) \(")
_EXTENSION_FUNCTIONS = {"base64": ("encode", "decode"), "cel": ("bind",), "jsonpatch": ("escapeKey",)}
# The calls of each library that not every version has, in an expression whose tokens are separated by spaces.
_LATER_LIBRARIES = {
    "CelTwoVariableComprehensions": re.compile(
        r"\. (transformList|transformMap|transformMapEntry) \(|\. (all|exists|exists_one|existsOne) \( \w+ , \w+ ,"
    ),
    "CelOptionalListFunctions": re.compile(r"\. (first|last|unwrap|unwrapOpt) \("),
    "CelSemanticVersions": re.compile(r"\b(semver|isSemver) \("),
    "CelListFunctions": re.compile(r"\. (distinct|flatten|reverse|slice|sort|sortBy) \(|\b(lists) \. range \("),
    "CelIncludes": re.compile(r"\. (includes) \("),
}
_PRIMITIVE_NAMES = {1: "bool", 2: "int", 3: "uint", 4: "double", 5: "string", 6: "bytes"}
_PRINTABLE_TYPES = "strings, bools, bytes, ints, doubles, maps, lists, types, durations, and timestamps"
_FORMAT_SAMPLES = {"bool": True, "int": 1, "uint": Uint(1), "double": 1.0, "string": "NaN", "bytes": b"a"}


def find_error(
    source: str,
    serialized: bytes,
    allowed: Collection[str] = (),
    has_objects: bool = False,
) -> CompileError | None:
    """Return why Kubernetes rejects an expression that passed type checking, or None if it does not.

    `allowed` has the namespaces of extra libraries, such as "cel" for `cel.bind`, and keys of `_LATER_LIBRARIES` that
    every version has here. With `has_objects`, map literals may stand for objects.
    """
    parsed = tree.parse(serialized)
    calls, literals = _nodes_by_kind(parsed)
    if unavailable := next(_unavailable_function_errors(source, calls, allowed), ""):
        return CompileError(unavailable)
    errors = [*_invalid_literal_errors(parsed, calls), *_conversion_and_format_errors(parsed, calls)]
    errors += () if has_objects else _mixed_type_literal_errors(parsed, calls, literals)
    compile_errors = [error for error in errors if isinstance(error, SourceError)]
    if compile_errors and not has_objects:  # rewriting the objects has shifted the offsets
        return to_compile_error(source, compile_errors)
    if not errors:
        return None
    return errors[0] if isinstance(errors[0], InstantiationError) else CompileError(str(errors[0]))


def _nodes_by_kind(parsed: tree.Tree) -> tuple[list[Any], list[Any]]:
    """Return the calls of an expression, and its list and map literals."""
    nodes = [*tree.subexpressions(parsed.root)]
    calls = [node for kind, node in nodes if kind == "call_expr"]
    return calls, [node for kind, node in nodes if kind in ("list_expr", "struct_expr")]


def _unavailable_function_errors(source: str, nodes: list[Any], allowed: Collection[str]) -> Iterator[str]:
    calls = [node.call_expr for node in nodes]
    has_math = any(call.function.startswith("math.") for call in calls)
    code = " ".join(token.text for token in tokenize(source) if token.kind != "string")
    for namespace, name in _EXTENSION_CALL.findall(code):
        if namespace not in allowed and (
            name in _EXTENSION_FUNCTIONS.get(namespace, ()) or (has_math and namespace == "math")
        ):
            yield _undeclared_call_error(source, namespace, name)
    for change, pattern in _LATER_LIBRARIES.items():
        if change not in allowed and not features.enabled(change) and (match := pattern.search(code)):
            yield f"undeclared reference to '{match[match.lastindex or 0]}' (in container '')"
    if any(call.function == "sign" and call.HasField("target") for call in calls):
        yield "found no matching overload for 'sign' as a method; write sign(quantity)"


def _undeclared_call_error(source: str, namespace: str, name: str) -> str:
    """Return the errors for the calls of a library function, at its namespace and at its opening parenthesis."""
    tokens, errors = [*tokenize(source)], []
    for i, token in enumerate(tokens):
        if [part.text for part in tokens[i : i + 4]] == [namespace, ".", name, "("]:
            for word, at in ((namespace, token), (name, tokens[i + 3])):
                errors.append(SourceError(at.offset, f"undeclared reference to '{word}' (in container '')"))
    return str(to_compile_error(source, errors))


def _conversion_and_format_errors(parsed: tree.Tree, calls: list[Any]) -> Iterator[SourceError | InstantiationError]:
    """Yield an error for each invalid type conversion of a constant and each invalid format string."""
    for node in calls:
        call = node.call_expr
        try:
            _constant_value(node)
            if call.function == "format" and call.args and call.args[0].HasField("list_expr"):
                kinds = [_type_name(parsed.types.get(one.id)) for one in call.args[0].list_expr.elements]
                if (text := _string_literal_value(call.target)) is not None:
                    formatting.check_format(text, [_FORMAT_SAMPLES.get(kind, MISSING) for kind in kinds])
                    for verb, argument in zip(
                        formatting.clause_verbs(text), call.args[0].list_expr.elements, strict=True
                    ):
                        yield from _unprintable_value_errors(parsed, argument) if verb == "s" else ()
        except EvaluationError as error:
            if call.function == "format":
                yield SourceError(parsed.offsets[node.id], str(error))
            else:
                yield InstantiationError(error)


def _unprintable_value_errors(parsed: tree.Tree, node: Any) -> Iterator[SourceError]:
    """Yield an error for each optional or object in an argument of `%s`, even if a literal unwraps it with `?`."""
    kind = parsed.types.get(node.id)
    if node.HasField("list_expr") or node.HasField("struct_expr"):
        for inner in (*node.list_expr.elements, *(entry.value for entry in node.struct_expr.entries)):
            yield from _unprintable_value_errors(parsed, inner)
    elif kind is not None and (name := kind.abstract_type.name or kind.message_type):
        detail = f"string clause can only be used on {_PRINTABLE_TYPES}, was given {name}"
        yield SourceError(parsed.offsets[node.id], f"error during formatting: {detail}")


def _constant_value(node: Any) -> Any:
    """Return the value of a literal or of a type conversion of a literal, and MISSING for any other AST node.

    Raises EvaluationError if the conversion fails.
    """
    if kind := node.const_expr.WhichOneof("kind"):
        value = getattr(node.const_expr, kind)
        return None if kind == "null_value" else Uint(value) if kind == "uint64_value" else value
    call = node.call_expr
    if call.function in CONVERSIONS and len(call.args) == 1 and (value := _constant_value(call.args[0])) is not MISSING:
        return CONVERSIONS[call.function](value)
    return MISSING


def _mixed_type_literal_errors(parsed: tree.Tree, calls: list[Any], literals: list[Any]) -> Iterator[SourceError]:
    """Yield errors for list and map literals with mixed types. The arguments of `format` are exempt."""
    exempt = {
        inner.id for node in calls if node.call_expr.function == "format" for _, inner in tree.subexpressions(node)
    }
    for node in literals:
        listed, entries = node.list_expr, node.struct_expr.entries
        if node.id in exempt or node.struct_expr.message_name:
            continue
        for group in (
            [one for i, one in enumerate(listed.elements) if i not in listed.optional_indices],
            [entry.map_key for entry in entries],
            [entry.value for entry in entries if not entry.optional_entry],
        ):
            kinds = [_type_name(parsed.types.get(one.id)) for one in group]
            if not any("dyn" in kind for kind in kinds):
                optionals = [_abstract_type_name(parsed.types.get(one.id)) for one in group]
                if any("dyn" in name or "?" in name for name in optionals):  # the parameter is not always inferred
                    optionals = [name.partition("(")[0] for name in optionals]
                kinds = [optional or kind for optional, kind in zip(optionals, kinds, strict=True)]
            known = [kind for kind in dict.fromkeys(kinds) if "?" not in kind]
            if len(known) > 1:
                offset = parsed.offsets[group[kinds.index(known[1])].id]
                yield SourceError(offset, f"expected type '{known[0]}' but found '{known[1]}'")


def _abstract_type_name(kind: Any) -> str:
    if kind is None or not kind.abstract_type.name:
        return ""
    return f"{kind.abstract_type.name}({', '.join(map(_type_name, kind.abstract_type.parameter_types))})"


def _type_name(kind: Any) -> str:
    """Return the name of a CEL type, with "?" in place of each part that the checked AST does not identify."""
    if kind is None:
        return "?"
    if kind.HasField("dyn"):
        return "dyn"
    if kind.HasField("list_type"):
        return f"list({_type_name(kind.list_type.elem_type)})"
    if kind.HasField("map_type"):
        return f"map({_type_name(kind.map_type.key_type)}, {_type_name(kind.map_type.value_type)})"
    return _PRIMITIVE_NAMES.get(kind.primitive, "?" if kind.ByteSize() else "null")


_LITERAL_PARSERS: dict[str, Callable[[str], Any]] = {
    "duration": times.parsed_duration,
    "timestamp": times.parsed_timestamp,
    "matches": compile_pattern,
    "find": compile_pattern,
    "findAll": compile_pattern,
}


def _invalid_literal_errors(parsed: tree.Tree, calls: list[Any]) -> Iterator[SourceError | InstantiationError]:
    for node in (call.call_expr for call in calls):
        if node.function not in _LITERAL_PARSERS or not node.args:
            continue
        argument = node.args[0 if node.HasField("target") else -1]
        text = _string_literal_value(argument)
        try:
            if text is None or _LITERAL_PARSERS[node.function](text) is not None:
                continue
        except (BadPattern, EvaluationError) as error:
            if node.function in ("find", "findAll"):
                yield InstantiationError(error)
                continue
        yield SourceError(parsed.offsets[argument.id], f"invalid {node.function} argument")


def _string_literal_value(node: Any) -> str | None:
    constant = node.const_expr
    return constant.string_value if constant.WhichOneof("kind") == "string_value" else None
