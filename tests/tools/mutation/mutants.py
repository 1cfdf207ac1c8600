"""Generates the mutants of a module.

Only function bodies are mutated, and of numbers only the smallest, so that no survivor asks for a test of a tuning
constant. Messages, logs and assertions are left alone for the same reason.
"""

import ast
import copy
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

OTHER_BOUNDARY = {ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt}
OTHER_OPERATOR = {
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
    ast.Mult: ast.FloorDiv,
    ast.FloorDiv: ast.Mult,
    ast.Div: ast.Mult,
    ast.BitOr: ast.BitAnd,
    ast.BitAnd: ast.BitOr,
}
OTHER_FUNCTION = {"min": "max", "max": "min", "any": "all", "all": "any", "sorted": "list", "reversed": "iter"}
LOG_METHODS = {"debug", "info", "warning", "error", "exception"}
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


@dataclass(frozen=True)
class Mutant:
    file: Path
    function: ast.FunctionDef | ast.AsyncFunctionDef  # the outermost one
    statement: ast.stmt  # the innermost one; a test that does not run it cannot notice the mutant
    original: ast.stmt | ast.expr
    replacement: ast.stmt | ast.expr

    def __str__(self) -> str:
        before, after = (ast.unparse(each).partition("\n")[0] for each in (self.original, self.replacement))
        after = "(deleted)" if isinstance(self.replacement, ast.If) else after
        return f"{self.file}:{self.original.lineno}:{self.original.col_offset + 1}: {before}  ->  {after}"

    def plant(self) -> None:
        """Change the syntax tree from which the mutant was generated."""
        _Replacer(self.original, self.replacement).visit(self.function)


class _Replacer(ast.NodeTransformer):
    def __init__(self, original: ast.AST, replacement: ast.AST) -> None:
        self._original, self._replacement = original, replacement

    def visit(self, node: ast.AST) -> ast.AST:
        return ast.copy_location(self._replacement, node) if node is self._original else self.generic_visit(node)


def outermost_functions(parent: ast.AST) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    for child in ast.iter_child_nodes(parent):
        yield from [child] if isinstance(child, FUNCTIONS) else outermost_functions(child)


def mutants_of(file: Path, module: ast.Module) -> list[Mutant]:
    return [
        Mutant(file, function, statement, node, replacement)
        for function in outermost_functions(module)
        for top in function.body
        for statement, parent, node in _walk(top, function, top)
        for replacement in _replacements(parent, node)
    ]


def _walk(statement: ast.stmt, parent: ast.AST, node: ast.AST) -> Iterator[tuple[ast.stmt, ast.AST, ast.AST]]:
    if isinstance(node, ast.Assert | ast.JoinedStr | ast.arguments | ast.pattern) or _is_log(node):
        return
    statement = node if isinstance(node, ast.stmt) else statement
    yield statement, parent, node
    if not isinstance(node, ast.Raise):
        annotations = (getattr(node, "annotation", None), getattr(node, "returns", None))
        for child in ast.iter_child_nodes(node):
            if child not in annotations:
                yield from _walk(statement, node, child)


def _is_log(node: ast.AST) -> bool:
    match node:
        case ast.Expr(ast.Call(ast.Attribute(logger, method))):
            return method in LOG_METHODS and "log" in ast.unparse(logger).lower()
        case ast.If(body=[only], orelse=[]):
            return _is_log(only) and not any(isinstance(each, ast.NamedExpr) for each in ast.walk(node.test))
    return False


def _replacements(parent: ast.AST, node: ast.AST) -> Iterator[ast.stmt | ast.expr]:
    is_condition = node is getattr(parent, "test", None) or node in getattr(parent, "ifs", ())
    if isinstance(node, ast.stmt):
        if _has_effect(node):
            yield ast.If(ast.Constant(False), [node], [])  # its names stay local, or free, in the compiled function
    elif isinstance(node, ast.BoolOp):
        for operand in node.values:
            rest = [each for each in node.values if each is not operand]
            yield rest[0] if len(rest) == 1 else ast.BoolOp(node.op, rest)
    elif is_condition and not isinstance(node, ast.Constant):
        yield from (_forced(node, value) for value in ([False] if isinstance(parent, ast.While) else [False, True]))
    elif isinstance(node, ast.Compare | ast.UnaryOp) and _is_boolean(node) and not _is_part_of_condition(parent):
        yield from (ast.Constant(False), ast.Constant(True))
    yield from _changed_values(node, is_condition)


def _has_effect(statement: ast.stmt) -> bool:
    """A deleted assignment to a local name mostly ends in a NameError, which says little about the tests."""
    match statement:
        case ast.Assign(targets=targets):
            return any(not isinstance(target, ast.Name | ast.Tuple) for target in targets)
        case ast.Expr(value):
            return not isinstance(value, ast.Constant)
        case ast.Return(value):
            return value is None
    return isinstance(statement, ast.AugAssign | ast.Break | ast.Continue | ast.Delete | ast.Raise)


def _is_boolean(node: ast.expr) -> bool:
    return not isinstance(node, ast.UnaryOp) or isinstance(node.op, ast.Not)


def _is_part_of_condition(parent: ast.AST) -> bool:
    return isinstance(parent, ast.BoolOp | ast.UnaryOp)


def _forced(condition: ast.expr, value: bool) -> ast.expr:
    """The condition is still evaluated if it assigns a name."""
    if any(isinstance(each, ast.NamedExpr) for each in ast.walk(condition)):
        return ast.BoolOp(ast.Or() if value else ast.And(), [condition, ast.Constant(value)])
    return ast.Constant(value)


def _changed_values(node: ast.AST, is_condition: bool) -> Iterator[ast.stmt | ast.expr]:
    match node:
        case ast.Compare(ops=operators):
            for index, operator in enumerate(operators):
                if other := OTHER_BOUNDARY.get(type(operator)):
                    yield ast.Compare(
                        node.left, [*operators[:index], other(), *operators[index + 1 :]], node.comparators
                    )
        case ast.BinOp(op=operator) | ast.AugAssign(op=operator) if type(operator) in OTHER_OPERATOR:
            changed = copy.copy(node)
            changed.op = OTHER_OPERATOR[type(operator)]()
            yield changed
        case ast.Call(ast.Name(name)) if name in OTHER_FUNCTION:
            keywords = [] if name == "sorted" else node.keywords
            yield ast.Call(ast.Name(OTHER_FUNCTION[name], ast.Load()), node.args, keywords)
        case ast.Constant(bool(value)) if not is_condition:
            yield ast.Constant(not value)
        case ast.Constant(int(value)) if value in (0, 1, 2) and not is_condition:
            yield ast.Constant(0 if value == 1 else value + 1)
