"""Answers queries from lists of the whole cluster, so that judging many objects costs no request for each."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from kubus.api.selectors import fields_match, parse_field_selector
from kubus.diagnosis.facts import Query
from kubus.runtime.objects import Object


class Listings:
    def __init__(self, by_resource: Mapping[str, Sequence[Object]]) -> None:
        self._by_resource = by_resource
        self._answers: dict[Query, list[Object]] = {}
        # By resource and fields, and then by the values of these fields.
        self._indexes: dict[tuple[str, ...], dict[tuple[str, ...], list[Object]]] = {}

    def answer(self, query: Query) -> list[Object] | None:
        """Return None if the resource is not listed."""
        if query.resource not in self._by_resource:
            return None
        if query not in self._answers:
            self._answers[query] = self._select(query)
        return self._answers[query]

    def _select(self, query: Query) -> list[Object]:
        requirements = parse_field_selector(query.field_selector)
        place = {"metadata.namespace": query.namespace, "metadata.name": query.name}
        wanted = {field: value for field, value in place.items() if value}
        wanted |= {each.field: each.value for each in requirements if each.equal}
        if (key := (query.resource, *wanted)) not in self._indexes:
            index = self._indexes[key] = {}
            for each in self._by_resource[query.resource]:
                index.setdefault(tuple(_read_field(each, field) for field in wanted), []).append(each)
        found = self._indexes[key].get(tuple(wanted.values()), [])
        if not all(each.equal for each in requirements):
            found = [each for each in found if fields_match(requirements, partial(_read_field, each))]
        return found[: query.limit or None]


def _read_field(found: Object, path: str) -> str:
    value: Any = found
    for key in path.split("."):
        value = value and value.get(key)
    return value or ""
