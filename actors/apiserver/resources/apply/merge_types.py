"""Merge types, which define how field managers own the parts of a value, and comparison of values by type.

The fields of a `GranularObject` and the items of an `AssociativeList` are owned individually. Every other value has the
type None and is owned as a whole: scalars, atomic lists and atomic objects. For a field without a schema the type is
deduced: objects are granular and other values are atomic.

`compare` returns the fields that the new value adds or modifies, which the writer then owns, and the fields that it
removes. It runs on every write, so it descends only into parts that differ and caches path elements.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Union

from kubus.actors.apiserver.resources.apply import field_set
from kubus.actors.apiserver.resources.apply.field_set import EMPTY_SET, LEAF_MEMBER, SELF_ELEMENT, Fields

MergeType = Union["GranularObject", "AssociativeList", None]
FieldChanges = tuple[Fields | None, Fields | None]  # (taken, removed) fields of a node; None if there are none

_ABSENT = object()


class GranularObject:
    """The merge type of an object whose fields are owned individually.

    `fields` holds the types of the declared fields. If `is_open` is set, other fields are allowed and have the type
    `other`. Fields in `untracked` are set by the server or identify the object, and have no owner. `zeros` holds the
    value that Go serializes for a field that is absent. Such a field is owned together with the object that has it.
    """

    __slots__ = ("_elements", "_implied", "atomic_items", "fields", "is_open", "other", "untracked", "zeros")

    def __init__(
        self,
        fields: Mapping[str, MergeType] | None = None,
        *,
        other: MergeType = None,
        is_open: bool = False,
        untracked: frozenset[str] = frozenset(),
    ) -> None:
        self.fields: dict[str, MergeType] = dict(fields or {})
        self.atomic_items: dict[str, MergeType] = {}  # of atomic lists, whose nested lists must also have unique keys
        self.other = other
        self.is_open = is_open
        self.untracked = untracked
        self.zeros: dict[str, Any] = {}
        self._implied: Fields = {SELF_ELEMENT: LEAF_MEMBER}  # the field set node of the zero value
        self._elements: dict[str, tuple[str, MergeType]] = {}

    def set_always_serialized_fields(self, zeros: dict[str, Any]) -> None:
        self.zeros = zeros
        self._implied = self.fields_of_new_value(zeros) or self._implied

    def field_path_element_and_type(self, name: str) -> tuple[str, MergeType]:
        """Return a field's FieldsV1 path element (`f:NAME`) and the server-side apply merge rules of its value."""
        found = self._elements.get(name)
        if found is None:
            found = (field_set.FIELD_PREFIX + name, self.fields.get(name, self.other))
            if name in self.fields:  # undeclared names come from clients and would grow the cache without bound
                self._elements[name] = found
        return found

    def fields_of_new_value(self, value: Any) -> Fields:
        """Return the FieldsV1 set for a newly added object, which contains the object and all its nested fields."""
        if type(value) is not dict or not (value or self.zeros):
            return LEAF_MEMBER
        found = self._implied.copy()
        if not self.fields and self.other is None:
            for name in value:
                found["f:" + name] = LEAF_MEMBER
            return found
        known = self._elements
        for name, part in value.items():
            element, inner = known.get(name) or self.field_path_element_and_type(name)
            found[element] = LEAF_MEMBER if inner is None else inner.fields_of_new_value(part)
        return found

    def fields_set_on_create(self, value: dict[str, Any]) -> Fields:
        """Return the fields that a new object sets. This is a faster form of `compare` with an empty old object."""
        taken: Fields = {}
        untracked, known, zeros = self.untracked, self._elements, self.zeros
        for name, part in value.items():
            if name in untracked:
                continue
            element, inner = known.get(name) or self.field_path_element_and_type(name)
            if name not in zeros:
                taken[element] = LEAF_MEMBER if inner is None else inner.fields_of_new_value(part)
            elif (zero := zeros[name]) == part:
                continue
            elif inner is None:
                taken[element] = LEAF_MEMBER
            elif type(inner) is GranularObject and zero is not None and type(part) is dict:
                if node := inner.fields_set_on_create(part):
                    taken[element] = node
            elif (change := inner.compare(zero, part)[0]) is not None:
                taken[element] = change
        return taken or EMPTY_SET

    def compare(self, old: Any, new: Any) -> FieldChanges:
        """Return two field sets: the fields that `new` adds or modifies, and the fields that it removes from `old`."""
        if type(old) is not dict or type(new) is not dict:
            return _compare_null_or_mistyped_values(self, old, new)
        taken: Fields = {}
        removed: Fields = {}
        if self.zeros:
            old, new = self.zeros | old, self.zeros | new
        untracked, known, before_of = self.untracked, self._elements, old.get
        for name, part in new.items():
            before = before_of(name, _ABSENT)
            if before is part or before == part or name in untracked:
                continue
            element, inner = known.get(name) or self.field_path_element_and_type(name)
            if inner is None:
                taken[element] = LEAF_MEMBER
            elif before is _ABSENT:
                taken[element] = inner.fields_of_new_value(part)
            else:
                _record_changed_and_removed_fields(element, inner.compare(before, part), taken, removed)
        if not old.keys() <= new.keys():
            for name in old.keys() - new.keys() - untracked:
                element, inner = self.field_path_element_and_type(name)
                removed[element] = LEAF_MEMBER if inner is None else inner.fields_of_new_value(old[name])
        return taken or None, removed or None


class AssociativeList:
    """The merge type of a list whose items are owned individually: objects identified by `keys`, or else a set.

    Duplicate items are owned as a whole. An object may contain them, but an applied configuration may not.
    """

    __slots__ = ("defaults", "item", "keys")

    def __init__(self, item: MergeType, keys: tuple[str, ...] = (), defaults: dict[str, Any] | None = None) -> None:
        self.item = item
        self.keys = tuple(sorted(keys))
        self.defaults = {key: value for key, value in (defaults or {}).items() if key in keys}

    def path_element(self, item: Any) -> str:
        if self.keys:
            return field_set.keyed_item_path_element(item, self.keys, self.defaults)
        return field_set.set_item_path_element(item)

    def with_path_elements(self, items: list) -> Iterator[tuple[str, Any]]:
        for item in items:
            yield self.path_element(item), item

    def group_by_path_element(self, items: list) -> dict[str, list]:
        """Group list items by their FieldsV1 path element. A group has several items only if they are duplicates."""
        found: dict[str, list] = {}
        for item in items:
            found.setdefault(self.path_element(item), []).append(item)
        return found

    def fields_of_new_value(self, value: Any) -> Fields:
        if type(value) is not list or not value:
            return LEAF_MEMBER
        found: Fields = {SELF_ELEMENT: LEAF_MEMBER}
        inner = self.item
        for item in value:
            element = self.path_element(item)
            found[element] = LEAF_MEMBER if inner is None or element in found else inner.fields_of_new_value(item)
        return found

    def compare(self, old: Any, new: Any) -> FieldChanges:
        if type(old) is not list or type(new) is not list:
            return _compare_null_or_mistyped_values(self, old, new)
        taken: Fields = {}
        removed: Fields = {}
        before, now = self.group_by_path_element(old), self.group_by_path_element(new)
        for element, items in now.items():
            _record_changed_and_removed_fields(element, self._compare_item(before.get(element), items), taken, removed)
        for element in before.keys() - now.keys():
            removed[element] = self._fields_of_new_item(before[element])
        return taken or None, removed or None

    def _compare_item(self, old: list | None, new: list) -> FieldChanges:
        if old == new:
            return None, None
        if old is None:
            return self._fields_of_new_item(new), None
        if len(old) == len(new) == 1:
            return (LEAF_MEMBER, None) if self.item is None else self.item.compare(old[0], new[0])
        if len(old) > 1 and len(new) > 1:
            return LEAF_MEMBER, None
        return self._fields_of_new_item(new), self._fields_of_new_item(old)

    def _fields_of_new_item(self, items: list) -> Fields:
        return LEAF_MEMBER if self.item is None or len(items) > 1 else self.item.fields_of_new_value(items[0])


def _record_changed_and_removed_fields(element: str, change: FieldChanges, taken: Fields, removed: Fields) -> None:
    if change[0] is not None:
        taken[element] = change[0]
    if change[1] is not None:
        removed[element] = change[1]


def _compare_null_or_mistyped_values(merge_type: GranularObject | AssociativeList, old: Any, new: Any) -> FieldChanges:
    """Return the changed and the removed fields of an object or list whose old or new value is null or mistyped."""
    lost, gained = (
        {element: node for element, node in merge_type.fields_of_new_value(value).items() if element != SELF_ELEMENT}
        for value in (old, new)
    )
    if (old is None and gained) or (new is None and lost):  # the field itself exists in both
        return gained or None, lost or None
    return merge_type.fields_of_new_value(new), lost or None


DEDUCED_TYPE = GranularObject(is_open=True)
DEDUCED_TYPE.other = DEDUCED_TYPE
