"""Operations on values for server-side apply: merge a configuration, remove fields, and compute field sets.

Merging keeps everything that the configuration does not mention. List items in the configuration take its order, and
the other items keep the order of the live object.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any

import orjson

from kubus.actors.apiserver.resources.apply import field_set
from kubus.actors.apiserver.resources.apply.field_set import LEAF_MEMBER, SELF_ELEMENT, Fields, is_member
from kubus.actors.apiserver.resources.apply.merge_types import AssociativeList, GranularObject, MergeType

MAX_LIST_KEY_ERRORS = 100  # bounds the size of the response


class InvalidConfigurationError(ValueError):
    """An applied configuration is invalid for its kind. Each argument is a message about one field."""

    def __str__(self) -> str:
        return str(self.args[0]) if len(self.args) == 1 else "\n  ".join(["errors:", *self.args])


def check_list_keys(merge_type: MergeType, value: Any, path: str = "") -> None:
    """Raise InvalidConfigurationError with the duplicate items of associative lists, and the items without keys."""
    if problems := list(islice(_list_key_problems(merge_type, value), MAX_LIST_KEY_ERRORS)):
        raise InvalidConfigurationError(*(path + problem for problem in problems))


def _list_key_problems(merge_type: MergeType, value: Any) -> Iterator[str]:
    """Each level prepends its part of the path only to a problem, because formatting all paths is slow."""
    if isinstance(merge_type, GranularObject) and type(value) is dict:
        for name, part in value.items():
            inner = merge_type.fields.get(name, merge_type.other)
            if inner is not None:
                for problem in _list_key_problems(inner, part):
                    yield f".{name}{problem}"
            elif name in merge_type.atomic_items:
                for i, item in enumerate(part or ()):
                    for problem in _list_key_problems(merge_type.atomic_items[name], item):
                        yield f".{name}[{i}]{problem}"
    elif isinstance(merge_type, AssociativeList) and type(value) is list:
        yield from _list_item_problems(merge_type, value)


def _list_item_problems(merge_type: AssociativeList, items: list) -> Iterator[str]:
    """As in Kubernetes, an item without keys ends the check of its list."""
    seen: set[str] = set()
    for i, (element, item) in enumerate(merge_type.with_path_elements(items)):
        if item is None:
            problem = "with keys may not have a null element"
            problem = problem if merge_type.keys else "without keys has an element that's an explicit null"
            yield f": element {i}: associative list {problem}"
            return
        if element == field_set.EMPTY_KEY_ELEMENT:
            names = ", ".join(f'"{key}"' for key in merge_type.keys)
            yield (
                f": element {i}: associative list with keys has an element that omits all key fields [{names}] "
                "(and doesn't have default values for any key fields)"
            )
            return
        if element in seen:
            yield f": duplicate entries for key {field_set.format_element(element)}"
        seen.add(element)
        for problem in _list_key_problems(merge_type.item, item):
            yield field_set.format_element(element) + problem


def to_field_set(merge_type: GranularObject, value: dict[str, Any]) -> Fields:
    """Return the FieldsV1 set of an object or list: its scalar fields, list items and empty objects."""
    found: Fields = {}
    for name, part in value.items():
        if name in merge_type.untracked:
            continue
        element, inner = merge_type.field_path_element_and_type(name)
        if inner is None or part is None or part == {}:
            found[element] = LEAF_MEMBER
            continue
        node = _field_set_of_children(inner, part)
        if node is None:
            found[element] = LEAF_MEMBER
        elif name not in merge_type.fields:  # a map's entry is owned even if it has no children
            found[element] = {SELF_ELEMENT: LEAF_MEMBER, **node} if node else LEAF_MEMBER
        elif node:
            found[element] = node
    return found


def _field_set_of_children(merge_type: GranularObject | AssociativeList, value: Any) -> Fields | None:
    """Return the field set of a value's children, or None if the value does not have its declared type."""
    if isinstance(merge_type, GranularObject):
        return to_field_set(merge_type, value) if type(value) is dict else None
    if type(value) is not list:
        return None
    found: Fields = {}
    for element, items in merge_type.group_by_path_element(value).items():
        inner = (
            _field_set_of_children(merge_type.item, items[0])
            if merge_type.item is not None and len(items) == 1
            else None
        )
        found[element] = {SELF_ELEMENT: LEAF_MEMBER, **inner} if inner else LEAF_MEMBER
    return found


def merge_configuration(merge_type: MergeType, live: Any, config: Any) -> Any:
    """Merge an applied configuration into the live object. Neither is modified; the result shares their data."""
    if isinstance(merge_type, GranularObject) and type(live) is dict and type(config) is dict:
        merged = live | config
        for name, part in config.items():
            if name in live and (inner := merge_type.fields.get(name, merge_type.other)) is not None:
                merged[name] = merge_configuration(inner, live[name], part)
        return merged
    if isinstance(merge_type, AssociativeList) and type(live) is list and type(config) is list:
        if live == config and orjson.dumps(live) == orjson.dumps(config):  # JSON distinguishes 1 from true
            return config
        return list(_merge_items(merge_type, live, config))
    if (
        config is None
        and merge_type is not None
        and live
        and type(live) is (dict if isinstance(merge_type, GranularObject) else list)
    ):
        return live  # null mentions none of the parts that are owned individually
    return config


def _merge_items(merge_type: AssociativeList, live: list, config: list) -> Iterator[Any]:
    """Yield the merged items of a list in order.

    Configured items keep the configuration's order. An item that is only in the live object stays before the next
    shared item, unless that item was already yielded. If the live object has duplicates of an item, the configured item
    replaces them without merging.
    """
    before = merge_type.group_by_path_element(live)
    wanted = [merge_type.path_element(item) for item in config]
    waiting = [element for element in wanted if element in before]  # shared items, in configuration order
    configured, at, shared = set(wanted), 0, 0

    def merge_configured_item(i: int) -> Any:
        found = before.get(wanted[i], ())
        return merge_configuration(merge_type.item, found[0], config[i]) if len(found) == 1 else config[i]

    for element, item in merge_type.with_path_elements(live):
        if element not in configured:
            yield item
        elif shared < len(waiting) and element == waiting[shared]:
            upto = wanted.index(element, at) + 1
            for i in range(at, upto):
                yield merge_configured_item(i)
            at, shared = upto, shared + 1
    for i in range(at, len(config)):
        yield merge_configured_item(i)


def remove_fields(merge_type: MergeType, value: Any, fields: Fields) -> Any:
    """Return an object or list without the fields in the set `fields`, or None if nothing remains.

    As in Kubernetes, a field that is not in the set but loses all its children remains as null.
    """
    if not fields:
        return value
    if isinstance(merge_type, GranularObject) and type(value) is dict:
        kept = {}
        for name, part in value.items():
            element, inner = merge_type.field_path_element_and_type(name)
            left = _remove_fields_from_child(inner, part, fields.get(element))
            if left is not None or element not in fields or not is_member(fields[element]):
                kept[name] = left
        return kept or None
    if isinstance(merge_type, AssociativeList) and type(value) is list:
        lefts = (
            _remove_fields_from_child(merge_type.item, item, fields.get(element))
            for element, item in merge_type.with_path_elements(value)
        )
        return [left for left in lefts if left is not None] or None
    return value


def _remove_fields_from_child(merge_type: MergeType, value: Any, node: Fields | None) -> Any:
    if node is None:
        return value
    return None if is_member(node) else remove_fields(merge_type, value, node)


def include_parent_fields(merge_type: MergeType, fields: Fields) -> Fields:
    """Return a field set that also contains the parents of its fields, if the schema declares those parents."""
    found: Fields = {}
    for element, node in fields.items():
        if not node:
            found[element] = node
            continue
        inner, is_referenced = _child_type(merge_type, element)
        node = include_parent_fields(inner, node)
        found[element] = {SELF_ELEMENT: LEAF_MEMBER, **node} if is_referenced and SELF_ELEMENT not in node else node
    return found


def _child_type(merge_type: MergeType, element: str) -> tuple[MergeType, bool]:
    """Return the merge type of the child that a FieldsV1 path element selects, and whether the schema declares it."""
    if isinstance(merge_type, GranularObject):
        name = element[2:]
        return merge_type.fields.get(name, merge_type.other), name in merge_type.fields
    return (merge_type.item if isinstance(merge_type, AssociativeList) else None), False
