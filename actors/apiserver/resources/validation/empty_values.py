"""Restore the empty lists and maps of a request in the errors that quote the object.

Decoding drops an empty list or map, like an absent one. Kubernetes validates both alike, but quotes the first as `[]`
or `{}` and the second as `null`.
"""

from collections.abc import Callable
from typing import Any

import orjson

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.schema.shapes import ListSchema, MapSchema, ObjectSchema
from kubus.api.errors import Cause
from kubus.api.meta import Object


def quote_as_sent(
    causes: list[Cause], obj: Object, body: bytes, validate: Callable[[Object], list[Cause]]
) -> list[Cause]:
    """Return the errors that `validate` found in `obj`, with the empty values of a JSON body in their messages."""
    try:
        sent = orjson.loads(body)
    except orjson.JSONDecodeError:  # YAML is too slow to parse again for a message
        return causes
    restored = _with_empty_values(obj, sent, schema.schema_for_kind(obj["apiVersion"], obj["kind"]))
    if restored == obj:
        return causes
    reworded = validate(restored)
    return reworded if [cause.field for cause in reworded] == [cause.field for cause in causes] else causes


def _with_empty_values(value: Any, sent: Any, shape: object) -> Any:
    if isinstance(shape, ListSchema) and type(value) is type(sent) is list and len(value) == len(sent):
        return [_with_empty_values(item, sent_item, shape.item) for item, sent_item in zip(value, sent, strict=True)]
    if not (isinstance(shape, ObjectSchema) and type(value) is type(sent) is dict):
        return value
    restored, fields = dict(value), shape.resolve_fields().fields
    for name in filter(fields.__contains__, sent):
        if name in value:
            restored[name] = _with_empty_values(value[name], sent[name], fields[name].shape)
        elif sent[name] in ([], {}) and isinstance(fields[name].shape, ListSchema | MapSchema):
            restored[name] = sent[name]
    return restored
