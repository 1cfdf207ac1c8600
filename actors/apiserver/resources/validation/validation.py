"""Validate an object and raise all errors as a single ApiError (Invalid).

Errors in the metadata come first, then errors found along the schema, then errors from the strategy of the kind. A
field that fails both the schema rules and the strategy is reported once. Errors that the stored object already has do
not block an update of it or of its subresources (ratcheting), so an object that was stored under laxer rules can still
be updated and finalized.
"""

import re
from collections.abc import Callable

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field, walk
from kubus.actors.apiserver.resources.validation.later_rules import of_current_version
from kubus.actors.apiserver.resources.validation.metadata import validate_object_meta
from kubus.api import errors
from kubus.api.errors import Cause
from kubus.api.meta import Object, deep_copy

MAX_NAME_CHARS_IN_ERROR = 256  # longer names are invalid and are truncated in the error message
_LIST_INDEX_PATTERN = re.compile(r"\[\d+\]")


def validate_object(resource: Resource, obj: Object, old: Object | None = None, body: bytes = b"") -> None:
    """Validate a new object, or an update of `old` by the request `body`. Raises ApiError (Invalid) with all causes."""
    causes = [] if resource.is_virtual else validate_object_meta(resource, obj, old)
    strategy = resource.strategy
    if old is None:
        causes += _merge_schema_and_strategy_causes(walk.validate_spec_and_data(resource, obj), strategy.validate(obj))
        causes += strategy.validate_create(obj)
    else:
        of_content = _validate_with_ratcheting(_validate_spec_and_data, resource, obj, old)
        of_change = strategy.validate_update(obj, old)
        if of_change and body and resource.custom is None:
            from kubus.actors.apiserver.resources.validation import empty_values  # only errors need it

            of_change = empty_values.quote_as_sent(of_change, obj, body, lambda new: strategy.validate_update(new, old))
        causes += of_change + of_content if strategy.reports_update_errors_first else of_content + of_change
    _raise_if_invalid(resource, obj, causes)


def _validate_spec_and_data(resource: Resource, obj: Object, old: Object) -> list[Cause]:
    strategy = resource.strategy
    return _merge_schema_and_strategy_causes(
        walk.validate_spec_and_data(resource, obj), [] if strategy.ratchets else strategy.validate(obj)
    )


def _validate_status(resource: Resource, obj: Object, old: Object) -> list[Cause]:
    return _merge_schema_and_strategy_causes(
        walk.validate_status(resource, obj), resource.strategy.validate_status_update(obj, old)
    )


def _merge_schema_and_strategy_causes(schema_causes: list[Cause], strategy_causes: list[Cause]) -> list[Cause]:
    if not schema_causes:
        return strategy_causes
    named = {cause.field for cause in strategy_causes}
    # A missing struct is reported through its missing fields, because Go decodes it as an empty one.
    parents = {path.rpartition(".")[0] for path in named}
    return [
        cause
        for cause in schema_causes
        if cause.field not in named and not (cause.field in parents and cause == field.required(cause.field))
    ] + strategy_causes


def _validate_with_ratcheting(
    check: Callable[[Resource, Object, Object], list[Cause]], resource: Resource, obj: Object, old: Object
) -> list[Cause]:
    """Return the validation errors of an update, except those that the stored object already has."""
    causes = check(resource, obj, old)
    if not causes:
        return causes
    stored = {"status": {}} | deep_copy(old)
    resource.strategy.default(stored)
    known = {_ratcheting_key(cause) for cause in check(resource, stored, stored)}
    return [cause for cause in causes if _ratcheting_key(cause) not in known]


def _ratcheting_key(cause: Cause) -> tuple[str, str]:
    return _LIST_INDEX_PATTERN.sub("[]", cause.field), cause.message


def validate_status(resource: Resource, obj: Object, old: Object) -> None:
    """Raise ApiError (Invalid) if an update of the status subresource is invalid."""
    causes = validate_object_meta(resource, obj, old, is_status=True)
    if resource.custom is None:
        causes += _validate_with_ratcheting(_validate_status, resource, obj, old)
    else:
        causes += resource.strategy.validate_status_update(obj, old)
    _raise_if_invalid(resource, obj, causes)


def validate_subresource(resource: Resource, part: str, obj: Object, old: Object) -> None:
    """Raise ApiError (Invalid) if an update through another subresource, such as pods/resize, is invalid."""
    causes = validate_object_meta(resource, obj, old)
    causes += _validate_with_ratcheting(_validate_spec_and_data, resource, obj, old)
    _raise_if_invalid(resource, obj, causes + resource.strategy.validate_subresource_update(part, obj, old))


def _raise_if_invalid(resource: Resource, obj: Object, causes: list[Cause]) -> None:
    if causes and resource.custom is None:
        causes = of_current_version(resource.kind, causes)
    if not causes:
        return
    name = (obj.get("metadata") or {}).get("name") or (obj.get("metadata") or {}).get("generateName", "")
    group, kind = resource.strategy.kind_in_errors or (resource.group, resource.kind)
    raise errors.invalid(kind, name[:MAX_NAME_CHARS_IN_ERROR], list(dict.fromkeys(causes)), group=group)
