"""The Kubernetes CEL `format` library: `format.dns1123Label().validate('a_b')` returns an optional list of errors."""

import base64
import datetime
import re
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import urlsplit

from kubus.api import names
from kubus.cel import opaque
from kubus.cel.library.declarations import FORMAT, STRING, Type, declare, function, method
from kubus.cel.values import NONE, Optional

_match_uuid = re.compile(r"[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}", re.IGNORECASE).fullmatch
_match_date_time = re.compile(r"\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(?:\.\d+)?(?:[Zz]|[+-]\d\d:?\d\d)").fullmatch

Check = Callable[[str], Iterable[str]]


def _validate_uri(text: str) -> list[str]:
    try:
        parts = urlsplit(text)
        _ = parts.port
    except ValueError as error:
        return [f"parse {text!r}: {error}"]
    if " " in parts.netloc or not text.isprintable() or not (parts.scheme or text.startswith("/")):
        return [f'parse "{text}": invalid URI for request']
    return []


def _validate_base64(text: str) -> list[str]:
    try:
        base64.b64decode(text, validate=True)
    except ValueError:
        return ["invalid base64"]
    return [] if text else ["invalid base64"]


def _validate_date(text: str) -> list[str]:
    try:
        datetime.datetime.strptime(text, "%Y-%m-%d")
    except ValueError:
        return ["invalid date"]
    return [] if len(text) == len("2006-01-02") else ["invalid date"]


def _validate_date_time(text: str) -> list[str]:
    if _match_date_time(text) is None:
        return ["invalid datetime"]
    try:
        datetime.datetime.fromisoformat(text.upper())
    except ValueError:
        return ["invalid datetime"]
    return []


FORMATS: dict[str, Check] = {
    "byte": _validate_base64,
    "date": _validate_date,
    "datetime": _validate_date_time,
    "dns1035Label": names.dns_label_1035,
    "dns1035LabelPrefix": lambda text: names.dns_label_1035(text, True),
    "dns1123Label": names.dns_label,
    "dns1123LabelPrefix": lambda text: names.dns_label(text, True),
    "dns1123Subdomain": names.dns_subdomain,
    "dns1123SubdomainPrefix": lambda text: names.dns_subdomain(text, True),
    "labelValue": names.label_value,
    "qualifiedName": names.qualified_name,
    "uri": _validate_uri,
    "uuid": lambda text: [] if _match_uuid(text) else ["does not match the UUID format"],
}


def _format_constructor(name: str) -> Callable[[], Any]:
    return lambda: opaque.make("Format", name)


def _find_format(name: str) -> Optional:
    return Optional(opaque.make("Format", name)) if name in FORMATS else NONE


def _validate_format(of: Any, text: str) -> Optional:
    errors = list(FORMATS[opaque.text_of(of)](text))
    return Optional(errors) if errors else NONE


def functions() -> list[Any]:
    texts = Type.List(STRING)
    return [
        *(
            declare(f"format.{name}", function(f"format_{name.lower()}", FORMAT, [], _format_constructor(name)))
            for name in FORMATS
        ),
        # The result is not declared as a Format, because that could invalidate stored expressions.
        declare("format.named", function("format_named", Type.Optional(Type.DYN), [STRING], _find_format)),
        declare("validate", method("format_validate", Type.Optional(texts), [FORMAT, STRING], _validate_format)),
    ]
