"""Writes YAML that Kubernetes and PyYAML both read back with the same values."""

import io
from collections.abc import Callable
from functools import cache
from typing import Any

import yaml

from kubus.runtime.user_files.scalars import needs_quotes
from kubus.runtime.user_files.syntax import PLAIN_TAG, STRING_TAG

LINE_WIDTH = 1 << 30  # long values stay on one line

_MAPPING_START, _MAPPING_END = yaml.MappingStartEvent(None, None, implicit=True), yaml.MappingEndEvent()
_SEQUENCE_START, _SEQUENCE_END = yaml.SequenceStartEvent(None, None, implicit=True), yaml.SequenceEndEvent()


def dump_yaml(value: Any, *, sort_keys: bool = False, text_blocks: bool = False) -> str:
    """Return a JSON value as YAML without aliases. With `text_blocks`, a multi-line string keeps its lines."""
    dumper = _BlockDumper if text_blocks else _ValueDumper
    return str(yaml.dump(value, Dumper=dumper, sort_keys=sort_keys, allow_unicode=True, width=LINE_WIDTH))


def dump_api_yaml(value: Any) -> str:
    """Return a JSON value as YAML in the style of API responses: sorted keys, double quotes and folded lines.

    Emitting events is three times as fast as `yaml.dump`, which builds a node for each value and resolves it twice.
    """
    text = io.StringIO()
    dumper = _ApiDumper(text, allow_unicode=True)
    dumper.emit(yaml.StreamStartEvent())
    dumper.emit(yaml.DocumentStartEvent())
    dumper.emit_value(value, cache(dumper.scalar_event))
    dumper.emit(yaml.DocumentEndEvent())
    dumper.emit(yaml.StreamEndEvent())
    return text.getvalue()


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

    def emit_value(self, value: Any, string_event: Callable[[str], yaml.ScalarEvent]) -> None:
        if isinstance(value, str):
            self.emit(string_event(value))
        elif isinstance(value, dict):
            self.emit(_MAPPING_START)
            for key in sorted(value):
                self.emit(string_event(key))
                self.emit_value(value[key], string_event)
            self.emit(_MAPPING_END)
        elif isinstance(value, list | tuple):
            self.emit(_SEQUENCE_START)
            for item in value:
                self.emit_value(item, string_event)
            self.emit(_SEQUENCE_END)
        else:
            self.emit(self.scalar_event(value))

    def scalar_event(self, value: Any) -> yaml.ScalarEvent:
        node: Any = self.represent_data(value)
        can_be_plain = node.tag == self.resolve(yaml.ScalarNode, node.value, (True, False))
        return yaml.ScalarEvent(None, node.tag, (can_be_plain, node.tag == STRING_TAG), node.value, style=node.style)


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
