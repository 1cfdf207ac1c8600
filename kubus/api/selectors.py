"""Parse and match label selectors and field selectors.

`parse_label_selector` parses the query syntax (`app=web,tier in (a,b),!old`). `from_label_selector` converts the object
form (`matchLabels` and `matchExpressions`). Both return a reusable `Selector`. An empty selector matches everything.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from kubus.api import names
from kubus.api.integers import parse_int64

LONGEST = 65_536  # maximum length of a selector in a query, in characters

_TOKEN_PATTERN = re.compile(r"\s*(!=|==|=|>|<|!|\(|\)|,|[^\s,()=!<>]+)")


class SelectorError(ValueError):
    """The selector is invalid."""


class Requirement(msgspec.Struct, frozen=True, gc=False):
    """A condition on one label key. `operator` is one of in, notin, exists, !exists, gt and lt.

    A selector can have tens of thousands of these, so this is a Struct, which is three times faster to create and hash.
    """

    key: str
    operator: str
    values: frozenset[str] = frozenset()

    def matches(self, labels: Mapping[str, str]) -> bool:
        value = labels.get(self.key)
        match self.operator:
            case "in":
                return value is not None and value in self.values
            case "notin":
                return value is None or value not in self.values
            case "exists":
                return value is not None
            case "!exists":
                return value is None
        return _compare_integers(value, self.operator, next(iter(self.values)))


class Selector(msgspec.Struct, frozen=True, gc=False):
    """A label selector that matches if all of its requirements match."""

    requirements: tuple[Requirement, ...] = ()
    nothing: bool = False

    def matches(self, labels: Mapping[str, str] | None) -> bool:
        if self.nothing:
            return False
        labels = labels or {}
        for requirement in self.requirements:  # noqa: SIM110 - `all` with a generator takes twice as long
            if not requirement.matches(labels):
                return False
        return True

    @property
    def is_empty(self) -> bool:
        """Return whether the selector matches everything."""
        return not self.requirements and not self.nothing


EVERYTHING = Selector()
NOTHING = Selector(nothing=True)

_OPERATORS = {"In": "in", "NotIn": "notin", "Exists": "exists", "DoesNotExist": "!exists", "Gt": "gt", "Lt": "lt"}


def matches(selector: Mapping[str, Any] | None, labels: Mapping[str, str] | None) -> bool:
    """Return whether a LabelSelector object matches labels; a missing selector matches nothing."""
    return from_label_selector(selector).matches(labels)


def from_label_selector(selector: Mapping[str, Any] | None) -> Selector:
    """Convert a LabelSelector object. A missing selector matches nothing, and an empty one matches everything."""
    if selector is None:
        return NOTHING
    return from_match(selector.get("matchLabels"), selector.get("matchExpressions"))


def from_labels(labels: Mapping[str, str] | None) -> Selector:
    """Convert a label map, such as a Service's selector. An empty map matches nothing."""
    return from_match(labels, None) if labels else NOTHING


def from_match(labels: Mapping[str, str] | None, expressions: Any) -> Selector:
    """Build a selector from `matchLabels` and `matchExpressions`."""
    found = [Requirement(key, "in", frozenset((value,))) for key, value in sorted((labels or {}).items())]
    for expression in expressions or ():
        operator = _OPERATORS.get(expression.get("operator"))
        if operator is None:
            raise SelectorError(f"{expression.get('operator')!r} is not a valid label selector operator")
        values = frozenset(expression.get("values") or ())
        if operator in ("in", "notin", "gt", "lt") and not values:
            raise SelectorError(f"operator {expression['operator']} of key {expression.get('key')!r} needs values")
        found.append(Requirement(expression["key"], operator, values))
    return Selector(tuple(found))


def format_selector(selector: Mapping[str, Any] | None) -> str:
    """Format a LabelSelector or a label map as in `!a,b=c,d in (e,f)`. Terms are sorted by key, as in Kubernetes."""
    selector = selector or {}
    if "matchLabels" not in selector and "matchExpressions" not in selector:
        selector = {"matchLabels": selector}
    terms = [(key, f"{key}={value}") for key, value in (selector.get("matchLabels") or {}).items()]
    for expression in selector.get("matchExpressions") or ():
        key, values = expression["key"], ",".join(sorted(expression.get("values") or ()))
        forms = {"In": f"{key} in ({values})", "NotIn": f"{key} notin ({values})", "Exists": key}
        terms.append((key, forms.get(expression["operator"], f"!{key}")))
    return ",".join(text for _, text in sorted(terms, key=lambda term: term[0]))


def parse_label_selector(text: str) -> Selector:
    """Parse a `labelSelector` query parameter. Raises SelectorError if it is invalid."""
    if not text.strip():
        return EVERYTHING
    return Selector(tuple(_LabelSelectorParser(text).parse_requirements()))


class _LabelSelectorParser:
    """A recursive descent parser for one label selector."""

    def __init__(self, text: str):
        if len(text) > LONGEST:
            raise SelectorError(f"selector has more than {LONGEST} characters")
        self._text = text
        self._tokens = _TOKEN_PATTERN.findall(text)
        if "".join(self._tokens) != re.sub(r"\s+", "", text):
            raise self._parse_error("unexpected characters")
        self._at = 0

    def parse_requirements(self) -> list[Requirement]:
        found = [self._parse_requirement()]
        while self._peek() == ",":
            self._next_token()
            if not self._peek():
                raise SelectorError("found '', expected: identifier after ','")
            found.append(self._parse_requirement())
        if self._peek():
            raise SelectorError(f"found '{self._peek()}', expected: ',' or 'end of string'")
        return found

    def _parse_requirement(self) -> Requirement:
        if self._peek() == "!":
            self._next_token()
            return Requirement(self._parse_key(), "!exists")
        key = self._parse_key()
        operator = self._peek()
        if operator in ("", ","):
            return Requirement(key, "exists")
        self._next_token()
        if operator in ("=", "=="):
            return Requirement(key, "in", frozenset((self._parse_value(key),)))
        if operator == "!=":
            return Requirement(key, "notin", frozenset((self._parse_value(key),)))
        if operator in (">", "<"):
            return Requirement(key, "gt" if operator == ">" else "lt", frozenset((self._parse_integer(),)))
        if operator in ("in", "notin"):
            return Requirement(key, operator, self._parse_value_set(key))
        raise self._parse_error(f"found '{operator}', expected: in, notin, =, ==, !=, gt, lt")

    def _parse_key(self) -> str:
        key = self._next_token()
        self._raise_if_invalid("<nil>", key, names.qualified_name(key))
        return key

    def _parse_value(self, key: str, index: int = 0) -> str:
        if self._peek() in ("", ","):
            return ""
        value = self._next_token()
        self._raise_if_invalid(f"values[{index}][{key}]", value, names.label_value(value))
        return value

    def _parse_integer(self) -> str:
        value = self._next_token()
        if parse_int64(value) is None:
            self._raise_if_invalid("values[0]", value, ["for 'Gt', 'Lt' operators, the value must be an integer"])
        return value

    def _parse_value_set(self, key: str) -> frozenset[str]:
        if (token := self._next_token()) != "(":
            raise self._parse_error(f"found '{token}' expected: '('")
        values: list[str] = []
        while True:
            values.append("" if self._peek() in (",", ")") else self._parse_value(key, len(values)))
            token = self._next_token()
            if token == ")":
                return frozenset(values)
            if token != ",":
                raise self._parse_error(f"found '{token}', expected: ',' or ')'")

    def _peek(self) -> str:
        return self._tokens[self._at] if self._at < len(self._tokens) else ""

    def _next_token(self) -> str:
        token = self._peek()
        self._at += 1
        return token

    def _raise_if_invalid(self, path: str, word: str, wrong: Sequence[str]) -> None:
        if wrong:
            raise self._parse_error(f'{path}: Invalid value: "{word[:256]}": {"; ".join(wrong)}')

    def _parse_error(self, why: str) -> SelectorError:
        return SelectorError(f"unable to parse requirement: {why}")


@dataclass(frozen=True, slots=True)
class FieldRequirement:
    field: str
    equal: bool
    value: str


def parse_field_selector(text: str) -> tuple[FieldRequirement, ...]:
    """Parse a `fieldSelector` query parameter such as `a=b,c!=d`. A backslash escapes a backslash, comma or `=`."""
    found = []
    for term in re.split(r"(?<!\\),", text):
        if term in ("", "=", "==", "!="):  # Kubernetes ignores a term without a field and a value
            continue
        match = re.match(r"^((?:[^=!\\]|\\.)+)(==|!=|=)((?:[^=\\]|\\.)*)$", term)
        if match is None and re.fullmatch(r"[^=]+==?[^=]+=.*", term):
            raise SelectorError(f"invalid field selector: unescaped character in value: {ord('=')}")
        if match is None:
            raise SelectorError(f"invalid selector: '{text[:256]}'; can't understand '{term[:256]}'")
        field, operator, value = match.groups()
        found.append(FieldRequirement(field.strip(), operator != "!=", re.sub(r"\\(.)", r"\1", value)))
    return tuple(found)


def fields_match(requirements: tuple[FieldRequirement, ...], read: Callable[[str], str]) -> bool:
    """Return whether an object meets all requirements. `read` returns the value of one of its fields."""
    return all((read(requirement.field) == requirement.value) == requirement.equal for requirement in requirements)


def _compare_integers(value: str | None, operator: str, bound: str) -> bool:
    number, limit = parse_int64(value or ""), parse_int64(bound)
    if number is None or limit is None:
        return False
    return number > limit if operator == "gt" else number < limit
