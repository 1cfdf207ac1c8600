"""Writes the subset of TOML that containerd's config and hosts files need."""

import json
from collections.abc import Mapping
from typing import Any


def to_toml(tree: Mapping[str, Any]) -> str:
    """Render a minimal subset of TOML: scalars followed by one level of tables."""
    scalars = {key: value for key, value in tree.items() if not isinstance(value, Mapping)}
    tables = {key: value for key, value in tree.items() if isinstance(value, Mapping)}
    head = "".join(f"{key} = {to_toml_value(value)}\n" for key, value in scalars.items())
    return head + "".join(to_toml_table(key, value) for key, value in tables.items())


def to_toml_table(path: str, values: Mapping[str, Any]) -> str:
    return f"\n[{path}]\n" + "".join(f"{key} = {to_toml_value(value)}\n" for key, value in values.items())


def to_toml_value(value: Any) -> str:
    """Render a TOML string, integer, boolean or array. The syntax is JSON's, except that DEL must also be escaped."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007F")
