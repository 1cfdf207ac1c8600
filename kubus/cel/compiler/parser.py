"""A recursive descent parser for the grammar of the CEL specification, with the syntax for optional values.

Operators become calls of functions such as `_+_`, and macros are expanded. Parsing stops at the first error.
"""

from collections.abc import Collection, Iterator

from kubus.cel.compiler.expansion import expand_macro
from kubus.cel.compiler.lexer import END, Token, number_value, string_value, tokenize
from kubus.cel.compiler.syntax import TOO_DEEP, Kind, Node, SourceError
from kubus.cel.declared import RESERVED_WORDS

MAX_NESTING = 50  # brackets and conditionals; each level takes up to 12 of Python's 1,000 stack frames

_PRECEDENCE = {
    operator: level
    for level, operators in enumerate(("||", "&&", "== != < <= > >= in", "+ -", "* / %"), 1)
    for operator in operators.split()
}
_KEYWORD_VALUES = {"true": True, "false": False, "null": None}
_FIELD_NAMES = ("name", "quoted_name")
_OPERAND_STARTS = frozenset({*"[{(.-!", *_KEYWORD_VALUES, "double", "int", "uint", "string", "name"})
_EXPECTED_OPERAND = (
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}"
)


def parse(source: str) -> Node:
    """Return the AST of an expression. Raises SourceError."""
    return _Parser(tokenize(source)).parse()


class _Parser:
    def __init__(self, tokens: list[Token]) -> None:
        self._remaining = iter(tokens)
        self._token = next(self._remaining)
        self._lookahead = next(self._remaining, self._token)
        self._nesting = 0

    def parse(self) -> Node:
        root = self._expression()
        if self._token.kind != END:
            raise self._unexpected((END,), END)
        return root

    def _expression(self) -> Node:
        self._nesting += 1
        if self._nesting > MAX_NESTING:
            raise SourceError(self._token.offset, TOO_DEEP)
        node = self._binary()
        if operator := self._accept("?"):
            if_true = self._binary()
            self._expect(":")
            node = Node(Kind.CALL, operator.offset, "_?_:_", node, if_true, self._expression())
        self._nesting -= 1
        return node

    def _binary(self, outer_level: int = 0) -> Node:
        """Parse operands that are joined by operators with a higher precedence than `outer_level`."""
        node = self._unary()
        while (level := _PRECEDENCE.get(self._token.kind, 0)) > outer_level:
            operators, operands = [self._advance()], [node, self._binary(level)]
            while operators[0].kind in ("&&", "||") and (operator := self._accept(operators[0].kind)):
                operators.append(operator)
                operands.append(self._binary(level))
            node = _balanced_tree(operators, operands)
        return node

    def _unary(self) -> Node:
        operator, count = self._token, 0
        if operator.kind in ("!", "-") and not self._is_at_negative_number():
            while self._accept(operator.kind):
                count += 1
        operand = self._member()
        return Node(Kind.CALL, operator.offset, f"{operator.kind}_", operand) if count % 2 else operand

    def _is_at_negative_number(self) -> bool:
        """The sign belongs to the literal, because the smallest integer has no positive counterpart."""
        return self._token.kind == "-" and self._lookahead.kind in ("int", "double")

    def _member(self) -> Node:
        may_be_type_name = self._token.kind != "("
        node = self._primary()
        while True:
            if dot := self._accept("."):
                node = self._selection(node, dot)
            elif bracket := self._accept("["):
                function = "_[?_]" if self._accept("?") else "_[_]"
                node = Node(Kind.CALL, bracket.offset, function, node, self._expression())
                self._expect("]")
            elif self._token.kind == "{" and may_be_type_name and (name := node.qualified_name()):
                node = self._message(name)
            else:
                return node

    def _selection(self, operand: Node, dot: Token) -> Node:
        is_optional = self._accept("?")
        field = self._advance()
        if field.kind not in _FIELD_NAMES:
            text = (".?" if is_optional else ".") + ("" if field.kind == END else field.text)
            raise SourceError(field.offset, f"Syntax error: no viable alternative at input '{text}'")
        name = field.text.strip("`")
        if is_optional:
            return Node(Kind.CALL, dot.offset, "_?._", operand, Node(Kind.CONSTANT, field.offset, name))
        if field.kind == "name" and self._token.kind == "(":
            return self._call(Kind.METHOD, name, [operand])
        return Node(Kind.SELECT, dot.offset, name, operand)

    def _primary(self) -> Node:
        kind, _, offset = self._token
        if kind in ("name", "."):
            return self._identifier_or_call()
        if kind == "string":
            return Node(Kind.CONSTANT, offset, string_value(self._advance()))
        if kind in ("int", "uint", "double") or self._is_at_negative_number():
            sign = -1 if self._accept("-") else 1
            return Node(Kind.CONSTANT, offset, number_value(self._advance()._replace(offset=offset), sign))
        if kind in _KEYWORD_VALUES:
            return Node(Kind.CONSTANT, offset, _KEYWORD_VALUES[self._advance().kind])
        if kind in ("[", "{"):
            return self._collection(Kind.LIST, "]") if kind == "[" else self._collection(Kind.MAP, "}")
        if not self._accept("("):
            raise self._unexpected(_OPERAND_STARTS, _EXPECTED_OPERAND)
        node = self._expression()
        self._expect(")")
        return node

    def _identifier_or_call(self) -> Node:
        prefix = "." if self._accept(".") else ""
        if self._token.kind != "name":
            raise self._unexpected(("name",), "IDENTIFIER")
        _, name, offset = self._advance()
        if name in RESERVED_WORDS:
            raise SourceError(offset, f"reserved identifier: {name}")
        if self._token.kind == "(":
            return self._call(Kind.CALL, prefix + name, [])
        return Node(Kind.IDENTIFIER, offset, prefix + name)

    def _call(self, kind: Kind, name: str, arguments: list[Node]) -> Node:
        offset = self._advance().offset
        if self._token.kind != ")":
            if self._token.kind not in _OPERAND_STARTS:
                raise self._unexpected({*_OPERAND_STARTS, ")"}, _EXPECTED_OPERAND.replace("'(',", "'(', ')',"))
            arguments.append(self._expression())
            while self._accept(","):
                arguments.append(self._expression())
        self._expect(")")
        return expand_macro(Node(kind, offset, name, *arguments))

    def _collection(self, kind: Kind, closing: str) -> Node:
        offset = self._advance().offset
        children, optional_indexes = [], set()
        for index, is_optional in enumerate(self._entries(closing)):
            if is_optional:
                optional_indexes.add(index)
            children.append(self._expression())
            if kind is Kind.MAP:
                self._expect(":")
                children.append(self._expression())
        return Node(kind, offset, optional_indexes, *children)

    def _message(self, name: str) -> Node:
        offset = self._advance().offset
        values = []
        for _ in self._entries("}"):
            if self._token.kind not in _FIELD_NAMES:
                raise self._unexpected(_FIELD_NAMES, "{'}', ',', '?', IDENTIFIER, ESC_IDENTIFIER}")
            self._advance()
            self._expect(":")
            values.append(self._expression())
        return Node(Kind.MESSAGE, offset, name, *values)

    def _entries(self, closing: str) -> Iterator[bool]:
        """Consume the punctuation of a literal. Yield whether the next entry, which the caller parses, is optional."""
        has_more = not self._accept(",")
        while has_more and self._token.kind != closing:
            yield self._accept("?") is not None
            has_more = self._accept(",") is not None
        if not self._accept(closing):
            raise self._unexpected((closing, ","), f"{{'{closing}', ','}}")

    def _advance(self) -> Token:
        token, self._token = self._token, self._lookahead
        self._lookahead = next(self._remaining, self._token)
        return token

    def _accept(self, kind: str) -> Token | None:
        return self._advance() if self._token.kind == kind else None

    def _expect(self, kind: str) -> None:
        if self._accept(kind):
            return
        if self._token.kind == END and kind != ":" and self._nesting == 1:
            raise SourceError(self._token.offset, f"Syntax error: missing '{kind}' at '{END}'")
        raise self._unexpected((kind,), f"'{kind}'")

    def _unexpected(self, kinds: Collection[str], expected: str) -> SourceError:
        problem = "extraneous" if self._lookahead.kind in kinds else "mismatched"
        _, text, offset = self._token
        return SourceError(offset, f"Syntax error: {problem} input '{text}' expecting {expected}")


def _balanced_tree(operators: list[Token], operands: list[Node]) -> Node:
    """Join operands in a tree of minimal depth, so that the depth limit allows long chains of `&&` or `||`."""
    if not operators:
        return operands[0]
    middle = len(operators) // 2
    left = _balanced_tree(operators[:middle], operands[: middle + 1])
    right = _balanced_tree(operators[middle + 1 :], operands[middle + 1 :])
    _, text, offset = operators[middle]
    return Node(Kind.CALL, offset, "@in" if text == "in" else f"_{text}_", left, right)
