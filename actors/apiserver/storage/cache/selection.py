"""Parses the label and field selectors of a list or watch, and matches them against cache entries."""

from collections.abc import Mapping
from dataclasses import replace

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry, Fields, trait_index
from kubus.api import errors, selectors

COMMON_FIELDS = ("metadata.name", "metadata.namespace")


class Selection:
    """The label selector and field selector of a request.

    `text` identifies the two selectors. `pins` maps each field that must equal a value to that value.
    """

    __slots__ = ("_fields", "_labels", "_source", "is_everything", "pins", "text")

    def __init__(
        self, text: str, labels: selectors.Selector, fields: tuple[selectors.FieldRequirement, ...], source: Fields
    ) -> None:
        self.text = text
        self._labels = labels
        self._fields = [(trait_index(source, one.field), one.value, one.equal) for one in fields]
        self._source = source
        self.pins: Mapping[str, str] = {one.field: one.value for one in fields if one.equal}
        self.is_everything = labels.is_empty and not fields

    def matches(self, entry: Entry) -> bool:
        if self.is_everything:
            return True
        traits = entry.traits(self._source)
        for index, value, equal in self._fields:
            if (traits[index] == value) is not equal:
                return False
        return self._labels.matches(traits[-1])


MATCH_ALL = Selection("", selectors.EVERYTHING, (), {})


def parse_selectors(resource: Resource, query: Mapping[str, str], source: Fields) -> Selection:
    """Parse labelSelector and fieldSelector from a query. `source` holds the selectable fields of the cache.

    Raises ApiError (BadRequest) for an invalid selector or an unsupported field.
    """
    return build_selection(resource, query, *parse_selector_syntax(query), source)


def parse_selector_syntax(
    query: Mapping[str, str],
) -> tuple[selectors.Selector, tuple[selectors.FieldRequirement, ...]]:
    """Return the label selector and the field selector of a query. Raises ApiError (BadRequest)."""
    try:
        labels = selectors.parse_label_selector(query.get("labelSelector", ""))
        return labels, selectors.parse_field_selector(query.get("fieldSelector", ""))
    except selectors.SelectorError as error:
        raise errors.bad_request(str(error)) from error


def build_selection(
    resource: Resource,
    query: Mapping[str, str],
    labels: selectors.Selector,
    fields: tuple[selectors.FieldRequirement, ...],
    source: Fields,
) -> Selection:
    """Combine the parsed selectors of a query. Raises ApiError (BadRequest) for an unsupported field."""
    label_text, field_text = query.get("labelSelector", ""), query.get("fieldSelector", "")
    if not label_text and not field_text:
        return MATCH_ALL
    if resource.group_resource == "pods":  # spec.host is the field's former name
        fields = tuple(replace(term, field="spec.nodeName") if term.field == "spec.host" else term for term in fields)
    # In Kubernetes, a cluster-scoped kind that defines its own selectable fields leaves out the namespace.
    has_namespace = resource.namespaced or not (resource.selectable_fields or resource.custom)
    common = COMMON_FIELDS if has_namespace else ("metadata.name",)
    for required in fields:
        if required.field not in resource.selectable_fields and required.field not in common:
            raise errors.bad_request(_unknown_field_message(resource, required.field))
    return Selection(f"{label_text}\n{field_text}", labels, fields, source)


def _unknown_field_message(resource: Resource, field: str) -> str:
    if resource.group_resource == "jobs.batch":
        return f'field label "{field}" not supported for Job'
    if (resource.selectable_fields and resource.group != "apps") or resource.custom is not None:
        return f"field label not supported: {field}"
    known = ", ".join(f'"{name}"' for name in COMMON_FIELDS)
    return f'"{field}" is not a known field selector: only {known}'


def name_from_field_selector(field_text: str) -> str:
    """Return the object name that a field selector requires, for authorization, or "" if there is none."""
    return value_from_field_selector(field_text, "metadata.name")


def value_from_field_selector(field_text: str, field: str) -> str:
    """Return the value that a field selector requires for a field, or "" if it has none or is invalid."""
    if field not in field_text:
        return ""
    try:
        fields = selectors.parse_field_selector(field_text)
    except selectors.SelectorError:
        return ""
    return next((one.value for one in fields if one.equal and one.field == field), "")
