"""Static descriptions of CEL values: a type for the checker and a maximum size for the cost estimator.

A schema is converted to a tree of `Declared`. Untyped parts become `ANYTHING`. Sizes are upper bounds in characters,
elements or entries. If the schema sets no bound, it is derived from the API server's maximum request size. Numbers and
objects have size 0, as in Kubernetes.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

MAX_REQUEST_BYTES = 3 * 1024 * 1024

OBJECT, MAP, LIST = "object", "map", "list"
STRING, BYTES, INT, DOUBLE, BOOL = "string", "bytes", "int", "double", "bool"
TIMESTAMP, DURATION, DYN = "timestamp", "duration", "dyn"
OPAQUE, OPTIONAL = "opaque", "optional"  # used only by the checker: types from `opaque`, and optional values

SCALARS = frozenset({STRING, BYTES, INT, DOUBLE, BOOL, TIMESTAMP, DURATION})

RESERVED_WORDS = frozenset(
    {
        "true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function", "if", "import",
        "let", "loop", "package", "namespace", "return", "var", "void", "while",
    }
)  # fmt: skip
_NAME_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}


@dataclass(frozen=True, slots=True)
class Declared:
    """The static type and maximum size of a value.

    `fields` holds an object's fields by escaped name. `element` describes the content of a list, map or optional.
    `name` identifies an opaque type. `smallest_bytes` is the minimum JSON size of the value, which bounds how many fit
    in one request.
    """

    kind: str
    max_size: int = 0
    smallest_bytes: int = 1
    fields: Mapping[str, Declared] = field(default_factory=dict)
    element: Declared | None = None
    name: str = ""
    key: Declared | None = None  # of a map whose keys are not strings
    sizes_selected_values: bool = False  # cost estimates know the size of `map.name`, not only of `map["name"]`


ANYTHING = Declared(DYN, MAX_REQUEST_BYTES - 2)
ANY_STRING = Declared(STRING, MAX_REQUEST_BYTES - 2, 2)
KEY = Declared(STRING, 0, 2)  # a map key


def list_of(element: Declared, max_items: int | None = None) -> Declared:
    most = (MAX_REQUEST_BYTES - 2) // (element.smallest_bytes + 1) if max_items is None else max(max_items, 0)
    return Declared(LIST, most, 2, element=element)


def map_of(element: Declared, max_properties: int | None = None) -> Declared:
    # Every entry has a key of at least one character in quotes, a colon and a comma.
    most = (MAX_REQUEST_BYTES - 2) // (element.smallest_bytes + 6) if max_properties is None else max(max_properties, 0)
    return Declared(MAP, most, 2, element=element)


def escape(name: str) -> str:
    """Return the CEL identifier for a property name, or "" if expressions cannot access the property."""
    if name in RESERVED_WORDS:
        return f"__{name}__"
    if name.isascii() and name.isalpha():
        return name
    if not name or name[0].isdigit() or not all(c.isascii() and (c.isalnum() or c in "_.-/") for c in name):
        return ""
    parts = [_NAME_ESCAPES.get(part, part) for part in re.split(r"(__|[./-])", name)]
    return "".join(parts)
