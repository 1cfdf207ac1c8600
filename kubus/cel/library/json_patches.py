"""The CEL function `jsonpatch.escapeKey('a/b')`, which escapes a key for use in a JSON patch path."""

from typing import Any

from kubus.cel.library.declarations import STRING, declare, function


def _escape_key(key: str) -> str:
    return key.replace("~", "~0").replace("/", "~1")


def functions() -> list[Any]:
    return [declare("jsonpatch.escapeKey", function("string_jsonpatch_escape_key", STRING, [STRING], _escape_key))]
