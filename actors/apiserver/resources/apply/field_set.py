"""Field sets, stored directly in the JSON form of FieldsV1, so they need no decoding or encoding.

    {"f:spec": {"f:replicas": {}, "f:template": {".": {}, "f:metadata": {...}}}}

A node `{}` is a member without children. A node with `"."` is a member with children. A node with children and no `"."`
is not a member. The root is never a member, so `{}` at the root is the empty set. Internally, None stands for a node
with no members left.

No function modifies its arguments. `union` and `difference` return their first argument itself if it is the result, so
callers can detect changes with `is`.
"""

from collections.abc import Iterator
from typing import Any

import orjson

FIELD_PREFIX, KEY_PREFIX, VALUE_PREFIX, INDEX_PREFIX = "f:", "k:", "v:", "i:"
EMPTY_KEY_ELEMENT = "k:{}"  # an item that lacks all key fields; invalid in an applied configuration


def keyed_item_path_element(item: Any, keys: tuple[str, ...], defaults: dict[str, Any]) -> str:
    """Return the FieldsV1 path element `k:{...}` that identifies a list item by its key fields (`keys`, sorted)."""
    if type(item) is not dict:
        return EMPTY_KEY_ELEMENT
    if len(keys) == 1:
        value = item.get(keys[0])
        if type(value) is str and '"' not in value and "\\" not in value and value.isprintable():
            return f'k:{{"{keys[0]}":"{value}"}}'
    found = {}
    for key in keys:
        if key in item:  # an explicit null is a key of its own, even if defaulting replaces it later
            found[key] = without_zero_fraction(item[key])
        elif (default := defaults.get(key)) is not None:
            found[key] = without_zero_fraction(default)
    return KEY_PREFIX + orjson.dumps(found, option=orjson.OPT_SORT_KEYS).decode()


def set_item_path_element(item: Any) -> str:
    return VALUE_PREFIX + orjson.dumps(without_zero_fraction(item), option=orjson.OPT_SORT_KEYS).decode()


def without_zero_fraction(value: Any) -> Any:
    """Return 2 for 2.0, because both identify the same item."""
    return int(value) if type(value) is float and value.is_integer() and abs(value) < 2**63 else value


def canonicalize_element(element: str) -> str:
    """Return the canonical form of a FieldsV1 path element. Raises InvalidFieldsError if it is invalid.

    `f:NAME` selects a field, `k:{...}` a list item by its keys, `v:VALUE` a set item, and `i:INDEX` an item by index.
    Keys and values are compact JSON with sorted keys, so equal elements are equal strings.
    """
    kind, rest = element[:2], element[2:]
    if kind == FIELD_PREFIX:
        return element
    if kind not in (KEY_PREFIX, VALUE_PREFIX, INDEX_PREFIX):
        raise InvalidFieldsError(f"missing or unknown path element type in {element!r}")
    try:
        value = orjson.loads(rest)
    except orjson.JSONDecodeError as error:
        raise InvalidFieldsError(f"path element {element!r} is not JSON: {error}") from error
    if kind == KEY_PREFIX and type(value) is not dict:
        raise InvalidFieldsError(f"the key of path element {element!r} is not an object")
    if kind == INDEX_PREFIX and type(value) is not int:
        raise InvalidFieldsError(f"the index of path element {element!r} is not an integer")
    return kind + orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()


def format_element(element: str) -> str:
    """Format a path element for error messages."""
    kind, rest = element[:2], element[2:]
    if kind == FIELD_PREFIX:
        return "." + rest
    if kind == KEY_PREFIX:
        return f"[{','.join(f'{key}={orjson.dumps(value).decode()}' for key, value in orjson.loads(rest).items())}]"
    return f"[={rest}]" if kind == VALUE_PREFIX else f"[{rest}]"


Fields = dict[str, Any]

SELF_ELEMENT = "."
LEAF_MEMBER: Fields = {}  # a leaf member, shared by all sets
EMPTY_SET: Fields = {}


class InvalidFieldsError(ValueError):
    """A client sent an invalid FieldsV1 value or path element."""


def is_member(node: Fields) -> bool:
    return not node or SELF_ELEMENT in node


def union(a: Fields, b: Fields) -> Fields:
    if not b or a is b:
        return a
    return _union_children(a, b) if a else b


def _union_children(a: Fields, b: Fields) -> Fields:
    merged: Fields | None = None
    for element, theirs in b.items():
        mine = a.get(element)
        joined = theirs if mine is None else _union_of_nodes(mine, theirs)
        if joined is not mine:
            if merged is None:
                merged = dict(a)
            merged[element] = joined
    return a if merged is None else merged


def _union_of_nodes(a: Fields, b: Fields) -> Fields:
    if not b:
        return a if is_member(a) else {SELF_ELEMENT: LEAF_MEMBER, **a}
    if not a:
        return b if SELF_ELEMENT in b else {SELF_ELEMENT: LEAF_MEMBER, **b}
    return _union_children(a, b)


def difference(a: Fields, b: Fields) -> Fields:
    """Return the fields of `a` that are not in `b`. A field in `b` does not remove its child fields from the result."""
    if not a or not b:
        return a
    return _subtract_children(a, b) or EMPTY_SET


def _difference_of_nodes(a: Fields, b: Fields) -> Fields | None:
    if not a:
        return None if is_member(b) else a
    if not b:
        rest = {element: node for element, node in a.items() if element != SELF_ELEMENT} if SELF_ELEMENT in a else a
        return rest or None
    return _normalize_node(_subtract_children(a, b))


def _subtract_children(a: Fields, b: Fields) -> Fields:
    """Return the FieldsV1 node `a` without the child fields that are in `b`, or `a` itself if it has none of them."""
    kept: Fields | None = None
    for element in a.keys() & b.keys():
        mine = a[element]
        rest = _difference_of_nodes(mine, b[element])
        if rest is not mine:
            if kept is None:
                kept = dict(a)
            if rest is None:
                del kept[element]
            else:
                kept[element] = rest
    return a if kept is None else kept


def _normalize_node(node: Fields) -> Fields | None:
    """Normalize a FieldsV1 tree node: return None if it has no fields, or `{}` for a field without children."""
    if not node:
        return None
    return LEAF_MEMBER if len(node) == 1 and SELF_ELEMENT in node else node


def without_subtrees(fields: Fields, roots: Fields) -> Fields:
    """Return the field set `fields` without the fields in `roots` and without their descendants."""
    if fields.keys().isdisjoint(roots):
        return fields
    kept = dict(fields)
    for element in fields.keys() & roots.keys():
        if not roots[element]:
            del kept[element]
        elif fields[element]:
            rest = _normalize_node(without_subtrees(fields[element], roots[element]))
            if rest is None:
                del kept[element]
            else:
                kept[element] = rest
    return kept


def from_dotted_paths(*paths: str) -> Fields:
    """Return the set of the fields at dotted paths, such as `metadata.labels`."""
    found: Fields = {}
    for path in paths:
        node = found
        for name in path.split("."):
            node = node.setdefault(FIELD_PREFIX + name, {})
    return found


def intersection(a: Fields, b: Fields) -> Fields:
    found: Fields = {}
    for element in a.keys() & b.keys():
        node = _intersection_of_nodes(a[element], b[element])
        if node is not None:
            found[element] = node
    return found


def _intersection_of_nodes(a: Fields, b: Fields) -> Fields | None:
    both = is_member(a) and is_member(b)
    if not a or not b:
        return LEAF_MEMBER if both else None
    found = intersection({k: v for k, v in a.items() if k != SELF_ELEMENT}, b)
    if both:
        return {SELF_ELEMENT: LEAF_MEMBER, **found} if found else LEAF_MEMBER
    return found or None


def member_paths(fields: Fields, prefix: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield the path of each field in a field set, as a tuple of path elements."""
    for element in sorted(fields):
        node = fields[element]
        if element == SELF_ELEMENT:
            yield prefix
            continue
        path = (*prefix, element)
        if not node:
            yield path
        else:
            yield from member_paths(node, path)


def format_path(path: tuple[str, ...]) -> str:
    """Format a path for error messages, such as `.spec.containers[name="web"].image`."""
    return "".join(format_element(element) for element in path)


def decode_field_set(value: Any) -> Fields:
    """Validate a field set from a client and return it with canonical path elements. Raises InvalidFieldsError."""
    return _decode_node(value) if value else EMPTY_SET


def _decode_node(value: Any) -> Fields:
    if type(value) is not dict:
        raise InvalidFieldsError("fieldsV1 must be an object of objects")
    found: Fields = {}
    for element, node in value.items():
        if element == SELF_ELEMENT:
            found[SELF_ELEMENT] = LEAF_MEMBER
            continue
        found[canonicalize_element(element)] = _decode_node(node)
    return LEAF_MEMBER if len(found) == 1 and SELF_ELEMENT in found else found
