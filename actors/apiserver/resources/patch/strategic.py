"""Strategic merge patch, which uses the schema to decide which lists are merged and by which key.

List order and the directives `$patch`, `$retainKeys`, `$deleteFromPrimitiveList/FIELD` and `$setElementOrder/FIELD`
follow the upstream design document. Null deletes a field. A list without a merge strategy is replaced. Merging lists
avoids quadratic time, because clients control their length.
"""

from collections.abc import Hashable
from typing import Any

import orjson

from kubus.actors.apiserver.resources.schema.shapes import CompiledSchema, Field, ListSchema, MapSchema, ObjectSchema
from kubus.actors.apiserver.resources.validation.field import GO_TYPES, format_truncated, go_format

PATCH_DIRECTIVE = "$patch"
RETAIN_KEYS = "$retainKeys"
DELETE_FROM_LIST_PREFIX = "$deleteFromPrimitiveList/"
SET_ELEMENT_ORDER_PREFIX = "$setElementOrder/"
_RETAIN_KEYS_MESSAGE = "invalid patch format of retainKeys"


class InvalidPatchError(ValueError):
    """The patch is not a strategic merge patch."""


class PatchMergeError(InvalidPatchError):
    """A well-formed strategic merge patch cannot be applied to the object."""


def strategic_merge(original: dict[str, Any], patch: dict[str, Any], shape: CompiledSchema | None) -> dict[str, Any]:
    """Apply a strategic merge patch to `original` in place and return the result. Raises InvalidPatchError."""
    if PATCH_DIRECTIVE in patch:
        if patch[PATCH_DIRECTIVE] not in ("replace", "delete"):
            raise _unknown_directive_error(patch[PATCH_DIRECTIVE], patch)
        rest = {key: value for key, value in patch.items() if key != PATCH_DIRECTIVE}
        return rest if patch[PATCH_DIRECTIVE] == "replace" else {}
    patch = dict(patch)
    _apply_retain_keys(original, patch)
    _apply_set_element_order(original, patch, shape)
    for key, value in patch.items():
        if key.startswith(DELETE_FROM_LIST_PREFIX):
            _delete_from_primitive_list(original, key.removeprefix(DELETE_FROM_LIST_PREFIX), value)
        elif value is None:
            original.pop(key, None)
        elif type(value) is not type(original.get(key)):
            if _has_directive(value):
                original.pop(key, None)
            else:
                original[key] = without_directives(value)
        elif type(value) is dict:
            original[key] = merge_field(original[key], value, _field_schema(shape, key))
        elif type(value) is list:
            original[key] = merge_list(original[key], value, _field_schema(shape, key))
        else:
            original[key] = value
    return original


def _field_schema(shape: CompiledSchema | None, key: str) -> Field | None:
    """Return the schema and merge strategy of the field `key`. The values of a map have no merge strategy."""
    if isinstance(shape, ObjectSchema):
        return shape.resolve_fields().fields.get(key)
    if isinstance(shape, MapSchema):
        return Field(shape.value, {})
    return None


def merge_field(original: dict[str, Any], patch: dict[str, Any], field: Field | None) -> dict[str, Any]:
    if field is not None and "replace" in field.strategies:
        return patch
    return strategic_merge(original, patch, None if field is None else field.shape)


def _apply_retain_keys(original: dict[str, Any], patch: dict[str, Any]) -> None:
    """Keep only the keys that the patch's `$retainKeys` lists."""
    if RETAIN_KEYS not in patch:
        return
    retained = patch.pop(RETAIN_KEYS)
    if type(retained) is not list or not all(type(key) is str for key in retained):
        raise InvalidPatchError(_RETAIN_KEYS_MESSAGE)
    retained = set(retained)
    if any(key not in retained and not key.startswith("$") and patch[key] is not None for key in patch):
        raise InvalidPatchError(_RETAIN_KEYS_MESSAGE)
    for key in [key for key in original if key not in retained]:
        del original[key]


def merge_list(original: list, patch: list, field: Field | None) -> list:
    if field is None or "merge" not in field.strategies:
        return patch
    if _item_type(original, patch) is not dict:
        merged = list(dict.fromkeys([*original, *patch]))
        return _sort_merged_items(merged, patch, original, "")
    item_shape = field.shape.item if isinstance(field.shape, ListSchema) else None
    return _merge_object_lists(original, patch, field.merge_key, item_shape)


def _item_type(original: list, patch: list) -> type | None:
    """Return the Python type that the items of a list and its patch share, or None if empty. Raises PatchMergeError."""
    types = {type(item) for item in (*original, *patch)}
    if len(types) > 1:
        raise PatchMergeError(f"list element types are not identical: {format_truncated(go_format, [original, patch])}")
    if list in types:
        raise PatchMergeError("lists of lists are not supported")
    return next(iter(types), None)


def _merge_object_lists(original: list[dict], patch: list[dict], key: str, shape: CompiledSchema | None) -> list[dict]:
    if not key:
        raise PatchMergeError("cannot merge lists of objects without a merge key")
    kept, changes = _apply_list_directives(original, patch, key)
    if kept is None:  # a replacement list may repeat a key, such as two addresses of the same type
        return changes
    merged = list(kept)
    places: dict[Hashable, int] = {}
    for i, item in enumerate(merged):
        places.setdefault(_item_identity(item, key), i)
    for change in changes:
        at = places.setdefault(_to_hashable(_merge_key_value(change, key)), len(merged))
        if at == len(merged):
            merged.append(change)
        else:
            merged[at] = strategic_merge(merged[at], change, shape)
    return _sort_merged_items(merged, changes, original, key)


def _apply_list_directives(original: list[dict], patch: list[dict], key: str) -> tuple[list[dict] | None, list[dict]]:
    """Process `$patch` directives and return (remaining original items, patch items).

    The first value is None for `$patch: replace`, in which case the patch items are the new list.
    """
    deleted: set[Hashable] = set()
    changes, replace = [], False
    for item in patch:
        directive = item.get(PATCH_DIRECTIVE)
        if directive == "delete":
            deleted.add(_to_hashable(_merge_key_value(item, key)))
        elif directive == "replace":
            replace = True  # the items without a directive replace the whole list
        elif PATCH_DIRECTIVE not in item:
            changes.append(item)
        elif directive == "merge":
            raise PatchMergeError("merging lists cannot yet be specified in the patch")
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


def _delete_from_primitive_list(original: dict[str, Any], key: str, values: Any) -> None:
    if type(values) is not list:
        raise InvalidPatchError(f"{DELETE_FROM_LIST_PREFIX}{key} must be a list")
    if type(original.get(key)) is list:
        _item_type(original[key], values)
        deleted = {_to_hashable(value) for value in values}
        original[key] = [item for item in original[key] if _to_hashable(item) not in deleted]


def _apply_set_element_order(original: dict[str, Any], patch: dict[str, Any], shape: CompiledSchema | None) -> None:
    """Merge and reorder each list that has a `$setElementOrder`, and remove the list and directive from the patch."""
    for directive in [key for key in patch if key.startswith(SET_ELEMENT_ORDER_PREFIX)]:
        order, key = patch.pop(directive), directive.removeprefix(SET_ELEMENT_ORDER_PREFIX)
        field = _field_schema(shape, key)
        lists = [order, *(side[key] for side in (original, patch) if key in side)]
        for side in (original, patch) if type(order) is list else ():
            if type(side.get(key, [])) is not list:
                received = GO_TYPES.get(type(side[key]), "nil")
                raise InvalidPatchError(f"expected a {GO_TYPES[list]}, but received a {received}")
        is_list = shape is None or (field is not None and isinstance(field.shape, ListSchema))
        if not is_list or any(type(each) is not list for each in lists):
            raise InvalidPatchError(f"{directive} and {key} must be lists")
        before, change = original.get(key), patch.pop(key, None)
        if before is None and change is None:
            continue
        merge_key = field.merge_key if field is not None else ""
        _check_element_order(order, change or [], merge_key, directive)
        if before is None:
            merged = without_directives(change)
        else:
            merged = before if change is None else merge_list(before, change, field)
        original[key] = _sort_merged_items(merged, order, before or [], merge_key)


def _check_element_order(order: list, change: list, merge_key: str, directive: str) -> None:
    """Check that the items of a patch's list appear in its `$setElementOrder`, in the same order."""
    if not merge_key and any(type(item) in (dict, list) for item in order):
        raise PatchMergeError(f"{directive} cannot order a list of objects without a merge key")
    remaining = iter([_merge_key_value(item, merge_key) if merge_key else item for item in order])
    for item in change if order else ():
        if not _has_directive(item) and (_merge_key_value(item, merge_key) if merge_key else item) not in remaining:
            shown = format_truncated(go_format, item)
            raise PatchMergeError(f"The order in patch list doesn't match {directive} list: {shown} is out of place")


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


def _has_directive(value: Any) -> bool:
    return type(value) is dict and PATCH_DIRECTIVE in value


def without_directives(value: Any) -> Any:
    """Return a value that a patch adds as a new field, without nulls and without objects that contain `$patch`."""
    if type(value) is dict:
        return {
            key: without_directives(part)
            for key, part in value.items()
            if part is not None and not _has_directive(part)
        }
    return [without_directives(item) for item in value if not _has_directive(item)] if type(value) is list else value
