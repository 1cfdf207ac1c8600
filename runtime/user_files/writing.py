"""Writes YAML that Kubernetes and PyYAML both read back with the same values."""

from typing import Any

import yaml

from kubus.runtime.user_files.scalars import needs_quotes
from kubus.runtime.user_files.syntax import PLAIN_TAG, STRING_TAG

LINE_WIDTH = 1 << 30  # long values stay on one line


def dump_yaml(value: Any, *, sort_keys: bool = False, text_blocks: bool = False) -> str:
    """Return a JSON value as YAML without aliases. With `text_blocks`, a multi-line string keeps its lines."""
    dumper = _BlockDumper if text_blocks else _ValueDumper
    return str(yaml.dump(value, Dumper=dumper, sort_keys=sort_keys, allow_unicode=True, width=LINE_WIDTH))


def dump_api_yaml(value: Any) -> str:
    """Return a JSON value as YAML in the style of API responses: sorted keys, double quotes and folded lines."""
    return str(yaml.dump(value, Dumper=_ApiDumper, allow_unicode=True))


def dump_nodes(root: yaml.Node) -> str:
    """Return nodes from `parse_nodes` as YAML, in which each value keeps its spelling and its quotes."""
    return str(yaml.serialize(root, Dumper=_NodeDumper, width=LINE_WIDTH, allow_unicode=True))


def string_node(text: str, quote: str = "'") -> yaml.ScalarNode:
    return yaml.ScalarNode(STRING_TAG, text, style=quote if needs_quotes(text) else None)


class _ValueDumper(yaml.CSafeDumper):
    quote = "'"

    def represent_data(self, data: Any) -> yaml.Node:
        return string_node(str(data), self.quote) if isinstance(data, str) else super().represent_data(data)

    def ignore_aliases(self, data: Any) -> bool:
        return True


class _ApiDumper(_ValueDumper):
    quote = '"'


class _BlockDumper(_ValueDumper):
    def represent_data(self, data: Any) -> yaml.Node:
        if isinstance(data, str) and "\n" in data:
            return yaml.ScalarNode(STRING_TAG, data, style="|")
        return super().represent_data(data)


class _NodeDumper(yaml.SafeDumper):
    def emit(self, event: Any) -> None:
        if isinstance(event, yaml.ScalarEvent):
            if event.tag == PLAIN_TAG:
                event.implicit = (True, True)
                event.value = event.value or "null"  # inside braces, an empty value would get quotes
            elif event.tag == STRING_TAG and needs_quotes(event.value):
                event.implicit = (False, True)
        super().emit(event)
