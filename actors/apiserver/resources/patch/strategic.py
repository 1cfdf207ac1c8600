"""Strategic merge patch, which uses the schema to decide which lists are merged and by which key.

List order and the directives `$patch`, `$retainKeys`, `$deleteFromPrimitiveList/FIELD` and `$setElementOrder/FIELD`
follow the upstream design document. Null deletes a field. A list without a merge strategy is replaced. Merging lists
avoids quadratic time, because clients control their length.
"""

from collections.abc import Hashable
from typing import Any

import orjson

from kubus.actors.apiserver.resources.schema.shapes import Field, ListOf, MapOf, Shape, Struct
from kubus.actors.apiserver.resources.validation.field import format_truncated, go_format

PATCH_DIRECTIVE = "$patch"
RETAIN_KEYS = "$retainKeys"
DELETE_FROM_LIST_PREFIX = "$deleteFromPrimitiveList/"
SET_ELEMENT_ORDER_PREFIX = "$setElementOrder/"


class InvalidPatchError(ValueError):
    """The patch is not a strategic merge patch."""


class PatchMergeError(InvalidPatchError):
    """A well-formed strategic merge patch cannot be applied to the object."""


def merge(original: dict[str, Any], patch: dict[str, Any], shape: Shape | None) -> dict[str, Any]:
    """Merge the patch into `original` in place and return the result. `shape` may be None. Raises InvalidPatchError."""
    patch = dict(patch)
    directive = patch.pop(PATCH_DIRECTIVE, None)
    if directive == "replace":
        return without_directives(patch)
    if directive == "delete":
        return {}
    if directive not in (None, "merge"):
        raise _unknown_directive_error(directive, {PATCH_DIRECTIVE: directive, **patch})
    _retain_keys(original, patch)
    _merge_ordered_lists(original, patch, shape)
    for key, value in patch.items():
        if key.startswith(DELETE_FROM_LIST_PREFIX):
            _delete_primitives(original, key.removeprefix(DELETE_FROM_LIST_PREFIX), value)
        elif value is None:
            original.pop(key, None)
        elif type(value) is not type(original.get(key)):
            original[key] = without_directives(value)
        elif type(value) is dict:
            original[key] = merge_field(original[key], value, _lookup_field(shape, key))
        elif type(value) is list:
            original[key] = merge_list(original[key], value, _lookup_field(shape, key))
        else:
            original[key] = value
    return original


def _lookup_field(shape: Shape | None, key: str) -> Field | None:
    """Return the Field for a key. The values of a map have no merge strategy."""
    if isinstance(shape, Struct):
        return shape.resolve_fields().fields.get(key)
    if isinstance(shape, MapOf):
        return Field(shape.value, {})
    return None


def merge_field(original: dict[str, Any], patch: dict[str, Any], field: Field | None) -> dict[str, Any]:
    if field is not None and "replace" in field.strategies:
        return without_directives(patch)
    return merge(original, patch, None if field is None else field.shape)


def _retain_keys(original: dict[str, Any], patch: dict[str, Any]) -> None:
    """Keep only the keys that the patch's `$retainKeys` lists."""
    if RETAIN_KEYS not in patch:
        return
    retained = patch.pop(RETAIN_KEYS)
    if type(retained) is not list or not all(type(key) is str for key in retained):
        raise InvalidPatchError("$retainKeys must be a list of keys")
    retained = set(retained)
    if missing := [k for k in patch if k not in retained and not k.startswith("$") and patch[k] is not None]:
        raise PatchMergeError(f"patch contains keys that are not in its $retainKeys list: {', '.join(missing)}")
    for key in [key for key in original if key not in retained]:
        del original[key]


def merge_list(original: list, patch: list, field: Field | None) -> list:
    """Return the result of patching a list field."""
    if field is None or "merge" not in field.strategies:
        return without_directives(patch)
    if not any(type(item) is dict for item in (*original, *patch)):
        if any(type(item) is list for item in patch):
            raise PatchMergeError("a merged list of scalars must not contain a list")
        merged = list(dict.fromkeys([*original, *patch]))
        return _sort_merged_items(merged, patch, original, "")
    item_shape = field.shape.item if isinstance(field.shape, ListOf) else None
    return _merge_object_lists(original, patch, field.merge_key, item_shape)


def _merge_object_lists(original: list[dict], patch: list[dict], key: str, shape: Shape | None) -> list[dict]:
    if not key:
        raise PatchMergeError("cannot merge lists of objects without a merge key")
    kept, changes = _apply_list_directives(original, patch, key)
    if kept is None:  # a replacement list may repeat a key, such as two addresses of the same type
        return [without_directives(change) for change in changes]
    merged = list(kept)
    places: dict[Hashable, int] = {}
    for i, item in enumerate(merged):
        places.setdefault(_item_identity(item, key), i)
    for change in changes:
        at = places.setdefault(_to_hashable(_merge_key_value(change, key)), len(merged))
        if at == len(merged):
            merged.append(without_directives(change))
        else:
            merged[at] = merge(merged[at], change, shape)
    return _sort_merged_items(merged, changes, original, key)


def _apply_list_directives(original: list[dict], patch: list[dict], key: str) -> tuple[list[dict] | None, list[dict]]:
    """Process `$patch` directives and return (remaining original items, patch items).

    The first value is None for `$patch: replace`, in which case the patch items are the new list.
    """
    deleted: set[Hashable] = set()
    changes, replace = [], False
    for item in patch:
        if type(item) is not dict:
            raise PatchMergeError(f"a list merged by {key!r} contains an item that is not an object")
        directive = item.get(PATCH_DIRECTIVE)
        if directive == "delete":
            deleted.add(_to_hashable(_merge_key_value(item, key)))
        elif directive == "replace":
            replace = True  # the items without a directive replace the whole list
        elif directive is None:
            changes.append(item)
        else:
            raise _unknown_directive_error(directive, item)
    if replace:
        return None, changes
    return [item for item in original if _item_identity(item, key) not in deleted], changes


def _unknown_directive_error(directive: Any, part: dict[str, Any]) -> PatchMergeError:
    return PatchMergeError(
        f"unknown patch type: {format_truncated(go_format, directive)} in map: {format_truncated(go_format, part)}"
    )


def _merge_key_value(item: Any, key: str) -> Any:
    if type(item) is not dict or key not in item:
        raise PatchMergeError(f"map: {format_truncated(go_format, item)} does not contain declared merge key: {key}")
    return item[key]


def _delete_primitives(original: dict[str, Any], key: str, values: Any) -> None:
    if type(values) is not list:
        raise InvalidPatchError(f"{DELETE_FROM_LIST_PREFIX}{key} must be a list")
    if type(original.get(key)) is list:
        deleted = {_to_hashable(value) for value in values}
        original[key] = [item for item in original[key] if _to_hashable(item) not in deleted]


def _merge_ordered_lists(original: dict[str, Any], patch: dict[str, Any], shape: Shape | None) -> None:
    """Merge and reorder each list that has a `$setElementOrder`, and remove the list and directive from the patch."""
    for directive in [key for key in patch if key.startswith(SET_ELEMENT_ORDER_PREFIX)]:
        order, key = patch.pop(directive), directive.removeprefix(SET_ELEMENT_ORDER_PREFIX)
        before, change = original.get(key), patch.pop(key, None)
        if type(order) is not list or not isinstance(change, list | None):
            raise InvalidPatchError(f"{directive} and {key} must be lists")
        if type(before) is not list:
            if change is not None:
                original[key] = without_directives(change)
            continue
        field = _lookup_field(shape, key)
        merge_key = field.merge_key if field is not None else ""
        _check_order(order, change or [], merge_key, directive)
        merged = before if change is None else merge_list(before, change, field)
        original[key] = _sort_merged_items(merged, order, before, merge_key)


def _check_order(order: list, change: list, merge_key: str, directive: str) -> None:
    """Check that every item in the patch's list appears in its `$setElementOrder`."""
    listed = {_item_identity(item, merge_key) for item in order}
    for item in change:
        deletes = type(item) is dict and item.get(PATCH_DIRECTIVE) is not None
        if not deletes and _item_identity(item, merge_key) not in listed:
            raise PatchMergeError(f"The order in patch list doesn't match {directive} list: {item} is missing")


def _to_hashable(value: Any) -> Hashable:
    """Return a hashable form of a value: the value itself for strings and integers, and otherwise its JSON."""
    return value if type(value) in (str, int) else orjson.dumps(value, option=orjson.OPT_SORT_KEYS)


def _item_identity(item: Any, key: str) -> Hashable:
    """Return the identity of a list item: the value of its merge key, or else the item itself."""
    return _to_hashable(item.get(key) if key and type(item) is dict else item)


def _positions_by_identity(order: list, key: str) -> dict[Hashable, int]:
    found: dict[Hashable, int] = {}
    for i, item in enumerate(order):
        found.setdefault(_item_identity(item, key), i)
    return found


def _sort_merged_items(merged: list, patch_order: list, server_order: list, key: str) -> list:
    """Sort merged items into the patch's order, interleaved with the items that exist only on the server.

    Both relative orders are preserved. Where they leave a choice, the server's order wins.
    """
    wanted, place = _positions_by_identity(patch_order, key), _positions_by_identity(server_order, key)
    items = [(_item_identity(item, key), item) for item in merged]
    mine = sorted(((i, item) for i, item in items if i in wanted), key=lambda pair: wanted[pair[0]])
    theirs = [(i, item) for i, item in items if i not in wanted]
    theirs.sort(key=lambda pair: place.get(pair[0], len(place)))
    ordered: list = []
    at = 0
    for identity, item in mine:
        here = place.get(identity, -1)
        while at < len(theirs) and place.get(theirs[at][0], len(place)) < here:
            ordered.append(theirs[at][1])
            at += 1
        ordered.append(item)
    return ordered + [item for _, item in theirs[at:]]


def without_directives(value: Any) -> Any:
    """Return a patch value without directives and nulls, for use where there is nothing to merge it with."""
    if type(value) is dict:
        return {
            key: without_directives(part)
            for key, part in value.items()
            if part is not None
            and key not in (PATCH_DIRECTIVE, RETAIN_KEYS)
            and not key.startswith((DELETE_FROM_LIST_PREFIX, SET_ELEMENT_ORDER_PREFIX))
        }
    if type(value) is list:
        kept = [
            item for item in value if not (type(item) is dict and item.get(PATCH_DIRECTIVE) in ("delete", "replace"))
        ]
        return [without_directives(item) for item in kept]
    return value
