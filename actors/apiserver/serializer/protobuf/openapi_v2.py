"""Encode an OpenAPI v2 document in gnostic's Protobuf form, which kubectl requests if a kind is missing from v3.

kubectl reads the definitions for `explain` and finds kinds by `x-kubernetes-group-version-kind`. It reads the paths to
learn whether PATCH supports `dryRun` and `fieldValidation`.

Concatenated Protobuf messages merge, so the parts of a document are encoded separately and joined. The encoder is
hand-written for speed, because a definition can have thousands of fields. Field numbers come from
`protos/openapi_v2.proto`, which is based on gnostic's OpenAPIv2.proto.
"""

import struct
from collections.abc import Callable, Iterable, Mapping
from functools import cache, lru_cache
from typing import Any

import orjson

from kubus.actors.apiserver.serializer.protobuf.catalog import find_message
from kubus.api.protobuf.wire import BYTES, FIXED64, VARINT, varint
from kubus.runtime.objects import ReadOnlyObject

MEDIA_TYPE = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"

_INT64 = (1 << 64) - 1
_WIRE_TYPES = {"int64": VARINT, "bool": VARINT, "double": FIXED64}


def encode_document_header(info: ReadOnlyObject, parameters: ReadOnlyObject) -> bytes:
    """Encode the start of a document: the Swagger version, the info and the shared parameters."""
    document = _field_tags("Document")
    named = b"".join(
        _encode_map_entry("ParameterDefinitions", name, _encode_parameter(value)) for name, value in parameters.items()
    )
    return (
        _encode_field(document["swagger"], b"2.0")
        + _encode_field(document["info"], _encode_simple_fields("Info", info))
        + _encode_field(document["parameters"], named)
    )


def encode(paths: ReadOnlyObject, definitions: ReadOnlyObject) -> bytes:
    """Encode the given paths and definitions as a part of an OpenAPI v2 document."""
    document, tag = _field_tags("Document"), _field_tags("Paths")["path"]
    items = b"".join(
        _encode_field(tag, _encode_name_and_value("NamedPathItem", path, _encode_path_item(item)))
        for path, item in paths.items()
    )
    schemas = b"".join(
        _encode_map_entry("Definitions", name, _encode_schema(schema)) for name, schema in definitions.items()
    )
    return _encode_field(document["paths"], items) + _encode_field(document["definitions"], schemas)


@cache
def _field_tags(name: str) -> dict[str, bytes]:
    """Return the encoded tag of each field of a message, by field name."""
    message = find_message(f"openapi_v2.{name}")
    assert message is not None, f"Protobuf message {name} is referenced but not defined"
    return {
        field.name: varint(number << 3 | _WIRE_TYPES.get(field.kind, BYTES)) for number, field in message.fields.items()
    }


def _encode_field(tag: bytes, data: bytes) -> bytes:
    return b"%b%b%b" % (tag, varint(len(data)), data)


def _encode_name_and_value(message: str, name: str, value: bytes) -> bytes:
    tags = _field_tags(message)
    return _encode_field(tags["name"], name.encode()) + _encode_field(tags["value"], value)


_MAP_ENTRY_MESSAGES = {
    "Definitions": "NamedSchema",
    "Properties": "NamedSchema",
    "ParameterDefinitions": "NamedParameter",
}


def _encode_map_entry(message: str, name: str, value: bytes) -> bytes:
    """Encode one entry of a message that represents a map."""
    return _encode_field(
        _field_tags(message)["additional_properties"], _encode_name_and_value(_MAP_ENTRY_MESSAGES[message], name, value)
    )


def _encode_simple_fields(message: str, values: ReadOnlyObject, but: Iterable[str] = ()) -> bytes:
    """Encode the string, string list and boolean fields of a Protobuf message, skipping the fields named in `but`."""
    out = []
    for name, tag in _field_tags(message).items():
        value = values.get(name)
        if not value or name in but:
            continue
        if value is True:
            out.append(tag + b"\1")
        else:
            out += [_encode_field(tag, text.encode()) for text in ((value,) if isinstance(value, str) else value)]
    return b"".join(out)


def _encode_path_item(item: ReadOnlyObject) -> bytes:
    tags, out = _field_tags("PathItem"), []
    for name, value in item.items():
        if name == "parameters":
            out += [_encode_field(tags[name], _encode_parameter_or_reference(parameter)) for parameter in value]
        else:
            out.append(_encode_field(tags[name], _encode_operation(value)))
    return b"".join(out)


def _encode_operation(operation: ReadOnlyObject) -> bytes:
    tags = _field_tags("Operation")
    out = [_encode_simple_fields("Operation", operation, ("parameters", "responses"))]
    out += [
        _encode_field(tags["parameters"], _encode_parameter_or_reference(parameter))
        for parameter in operation.get("parameters", ())
    ]
    responses = (_encode_response(status, **response) for status, response in operation["responses"].items())
    out.append(_encode_field(tags["responses"], b"".join(responses)))
    out += [_encode_vendor_extension(tags, name, value) for name, value in operation.items() if name.startswith("x-")]
    return b"".join(out)


@lru_cache(maxsize=1024)
def _encode_response_for_status(status: str, description: str, reference: str, kind: str) -> bytes:
    response = _encode_simple_fields("Response", {"description": description})
    if reference or kind:
        schema = _encode_schema({"$ref": reference} if reference else {"type": kind})
        response += _encode_field(
            _field_tags("Response")["schema"], _encode_field(_field_tags("SchemaItem")["schema"], schema)
        )
    value = _encode_field(_field_tags("ResponseValue")["response"], response)
    return _encode_field(
        _field_tags("Responses")["response_code"], _encode_name_and_value("NamedResponseValue", status, value)
    )


def _encode_response(status: str, description: str, schema: ReadOnlyObject | None = None) -> bytes:
    schema = schema or {}
    return _encode_response_for_status(status, description, schema.get("$ref", ""), schema.get("type", ""))


def _encode_parameter_or_reference(parameter: ReadOnlyObject) -> bytes:
    tags = _field_tags("ParametersItem")
    if "$ref" in parameter:
        return _encode_parameter_reference(parameter["$ref"])
    return _encode_field(tags["parameter"], _encode_parameter(parameter))


@lru_cache(maxsize=256)
def _encode_parameter_reference(to: str) -> bytes:
    return _encode_field(
        _field_tags("ParametersItem")["json_reference"],
        _encode_field(_field_tags("JsonReference")["_ref"], to.encode()),
    )


def _encode_parameter(parameter: ReadOnlyObject) -> bytes:
    if parameter["in"] == "body":
        body = _encode_simple_fields("BodyParameter", parameter, ("schema",))
        body += _encode_field(_field_tags("BodyParameter")["schema"], _encode_schema(parameter["schema"]))
        return _encode_field(_field_tags("Parameter")["body_parameter"], body)
    kind = "Query" if parameter["in"] == "query" else "Path"
    other = _encode_field(
        _field_tags("NonBodyParameter")[f"{kind.lower()}_parameter_sub_schema"],
        _encode_simple_fields(f"{kind}ParameterSubSchema", parameter),
    )
    return _encode_field(_field_tags("Parameter")["non_body_parameter"], other)


def _encode_schema(schema: ReadOnlyObject) -> bytes:
    tags, out = _field_tags("Schema"), []
    for name, value in schema.items():
        write = _KEYWORD_ENCODERS.get(name)
        if write is not None:
            out.append(write(tags, name, value))
        elif name.startswith("x-"):
            out.append(_encode_vendor_extension(tags, name, value))
        elif name == "type":
            out.append(_encode_type(value))
    return b"".join(out)


def _encode_string(tags: Mapping[str, bytes], name: str, value: str) -> bytes:
    data = value.encode()
    return b"%b%b%b" % (tags[name], varint(len(data)), data)


def _encode_integer(tags: Mapping[str, bytes], name: str, value: int | bool) -> bytes:
    return tags[name] + varint(value & _INT64) if value else b""


def _encode_double(tags: Mapping[str, bytes], name: str, value: float) -> bytes:
    return tags[name] + struct.pack("<d", value)


def _encode_required(tags: Mapping[str, bytes], name: str, value: Iterable[str]) -> bytes:
    return b"".join([_encode_string(tags, name, one) for one in value])


def _encode_ref(tags: Mapping[str, bytes], name: str, value: str) -> bytes:
    return _encode_field(tags["_ref"], value.encode())


def _encode_default(tags: Mapping[str, bytes], name: str, value: Any) -> bytes:
    return _encode_field(tags[name], _encode_any(value))


def _encode_enum(tags: Mapping[str, bytes], name: str, value: Iterable[Any]) -> bytes:
    return b"".join([_encode_field(tags[name], _encode_any(one)) for one in value])


def _encode_items(tags: Mapping[str, bytes], name: str, value: ReadOnlyObject) -> bytes:
    return _encode_field(tags[name], _encode_field(_field_tags("ItemsItem")["schema"], _encode_schema(value)))


def _encode_properties(tags: Mapping[str, bytes], name: str, value: ReadOnlyObject) -> bytes:
    return _encode_field(
        tags[name], b"".join([_encode_map_entry("Properties", key, _encode_schema(one)) for key, one in value.items()])
    )


def _encode_additional_properties(tags: Mapping[str, bytes], name: str, value: ReadOnlyObject | bool) -> bytes:
    more = _field_tags("AdditionalPropertiesItem")
    made = (
        more["boolean"] + varint(value)
        if isinstance(value, bool)
        else _encode_field(more["schema"], _encode_schema(value))
    )
    return _encode_field(tags["additional_properties"], made)


_KEYWORD_ENCODERS: dict[str, Callable[[Mapping[str, bytes], str, Any], bytes]] = {
    **dict.fromkeys(("description", "format", "title", "pattern"), _encode_string),
    **dict.fromkeys(
        ("maxLength", "minLength", "maxItems", "minItems", "maxProperties", "minProperties"), _encode_integer
    ),
    **dict.fromkeys(("uniqueItems", "exclusiveMaximum", "exclusiveMinimum"), _encode_integer),
    **dict.fromkeys(("multipleOf", "maximum", "minimum"), _encode_double),
    "$ref": _encode_ref,
    "required": _encode_required,
    "default": _encode_default,
    "enum": _encode_enum,
    "items": _encode_items,
    "properties": _encode_properties,
    "additionalProperties": _encode_additional_properties,
}


@lru_cache(maxsize=64)
def _encode_type(name: str) -> bytes:
    return _encode_field(_field_tags("Schema")["type"], _encode_field(_field_tags("TypeItem")["value"], name.encode()))


def _encode_any(value: Any) -> bytes:
    return _encode_field(_field_tags("Any")["yaml"], orjson.dumps(value, option=orjson.OPT_APPEND_NEWLINE))


def _encode_vendor_extension(tags: Mapping[str, bytes], name: str, value: Any) -> bytes:
    return _encode_field(tags["vendor_extension"], _encode_name_and_value("NamedAny", name, _encode_any(value)))
