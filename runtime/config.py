"""Loading of YAML files into typed configuration, with errors that name the file, line, key and expected type.

`load` also returns the line number of each key. Callers use `LoadedConfig.error` to report their own validation errors,
such as conflicting ports, in the same format.
"""

import difflib
import math
import types
import typing
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Generic, NoReturn, TypeVar

import msgspec
import yaml

from kubus.thread_safety import prepared

MAX_FILE_BYTES = 1024 * 1024  # far larger than any real config file
MAX_VALUES = 100_000  # per file after alias expansion, which could otherwise exhaust memory
MAX_DEPTH = 32  # YAML nesting limit, so that a hostile file cannot exhaust the stack

T = TypeVar("T")
Key = str | int
KeyPath = tuple[Key, ...]


class ConfigError(Exception):
    """A config file is unreadable or invalid. The message can be shown to the user as it is."""


@dataclass(frozen=True)
class LoadedConfig(Generic[T]):
    """A parsed config with the line number of each key."""

    value: T
    source: str
    lines: dict[KeyPath, int] = field(default_factory=dict)

    def error(self, place: Sequence[Key], problem: str) -> ConfigError:
        """Return a ConfigError with the file and line of a config value that has the right type but is invalid."""
        return _build_config_error(self.source, self.lines, tuple(place), problem)


def load(path: Path, kind: type[T]) -> LoadedConfig[T]:
    """Load a YAML file as the msgspec.Struct type `kind`. Raises ConfigError."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from error
    return parse(content, str(path), kind)


def parse(content: bytes, source: str, kind: type[T]) -> LoadedConfig[T]:
    """Parse YAML as the type `kind`. `source` is the file name for error messages. Raises ConfigError."""
    if len(content) > MAX_FILE_BYTES:
        raise ConfigError(f"{source}: {len(content)} bytes exceed the config size limit of {MAX_FILE_BYTES}")
    lines: dict[KeyPath, int] = {}
    plain = _YamlReader(source, lines).read(content)
    value = _convert_to_type(plain, kind, (), source, lines)
    return LoadedConfig(value, source, lines)


class _YamlReader:
    """A YAML reader that records the line of each key and rejects ambiguous input such as duplicate keys."""

    def __init__(self, source: str, lines: dict[KeyPath, int]):
        self._source = source
        self._lines = lines
        self._values = 0

    def read(self, content: bytes) -> Any:
        try:
            loader = yaml.SafeLoader(content)
            node = loader.get_single_node()
            return {} if node is None else self._node_to_python(loader, node, ())
        except yaml.MarkedYAMLError as error:
            mark = error.problem_mark or error.context_mark
            line = f":{mark.line + 1}" if mark is not None else ""
            raise ConfigError(f"{self._source}{line}: not YAML: {error.problem or error.context}") from error
        except (yaml.YAMLError, UnicodeDecodeError) as error:
            raise ConfigError(f"{self._source}: not YAML: {error}") from error
        except RecursionError as error:
            raise ConfigError(f"{self._source}: nested more than {MAX_DEPTH} deep") from error

    def _node_to_python(self, loader: yaml.SafeLoader, node: yaml.Node, place: KeyPath) -> Any:
        if len(place) > MAX_DEPTH:
            raise _build_config_error(self._source, self._lines, place[:3], f"nested more than {MAX_DEPTH} deep")
        self._values += 1
        if self._values > MAX_VALUES:
            raise ConfigError(f"{self._source}: more than {MAX_VALUES} values after expanding YAML aliases")
        self._lines.setdefault(place, node.start_mark.line + 1)
        if isinstance(node, yaml.MappingNode):
            return self._mapping_to_dict(loader, node, place)
        if isinstance(node, yaml.SequenceNode):
            return [self._node_to_python(loader, item, (*place, index)) for index, item in enumerate(node.value)]
        return loader.construct_object(node)

    def _mapping_to_dict(self, loader: yaml.SafeLoader, node: yaml.MappingNode, place: KeyPath) -> dict[str, Any]:
        plain: dict[str, Any] = {}
        for key_node, value_node in node.value:
            key = key_node.value if isinstance(key_node, yaml.ScalarNode) else None
            line = key_node.start_mark.line + 1
            if key is None:
                raise ConfigError(f"{self._source}:{line}: a key must be a string")
            inner = (*place, key)
            if key in plain:
                raise ConfigError(
                    f"{self._source}:{line}: {_format_key_path(inner)}: given twice (also in line {self._lines[inner]})"
                )
            self._lines[inner] = line
            plain[key] = self._node_to_python(loader, value_node, inner)
        return plain


def _convert_to_type(value: Any, kind: Any, place: KeyPath, source: str, lines: dict[KeyPath, int]) -> Any:
    """Convert `value` to `kind` recursively, tracking the key path for error messages."""
    kind = _unwrap_optional(kind, value)
    if _is_struct(kind):
        return _convert_struct(value, kind, place, source, lines)
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is dict and isinstance(value, dict):
        return {key: _convert_to_type(item, arguments[1], (*place, key), source, lines) for key, item in value.items()}
    if origin is list and isinstance(value, list):
        return [
            _convert_to_type(item, arguments[0], (*place, index), source, lines) for index, item in enumerate(value)
        ]
    if isinstance(value, float) and not math.isfinite(value):
        raise _build_config_error(source, lines, place, f"expected {_describe_type(kind)}, got {value}")
    try:
        return msgspec.convert(value, prepared(kind))
    except msgspec.ValidationError:
        _raise_type_error(value, kind, place, source, lines)


def _unwrap_optional(kind: Any, value: Any) -> Any:
    """Return `T` for the type `T | None` if `value` is not None. Otherwise return the type unchanged."""
    if msgspec.UnsetType in typing.get_args(kind):
        return typing.get_args(kind)[0]
    choices = [choice for choice in typing.get_args(kind) if choice is not type(None)]
    optional = isinstance(kind, types.UnionType) or typing.get_origin(kind) is typing.Union
    return choices[0] if optional and value is not None and len(choices) == 1 else kind


def _convert_struct(value: Any, kind: Any, place: KeyPath, source: str, lines: dict[KeyPath, int]) -> Any:
    if value is None:  # an empty section such as "apiserver:" means all defaults
        value = {}
    if not isinstance(value, dict):
        _raise_type_error(value, kind, place, source, lines)
    fields = {info.encode_name: info for info in msgspec.structs.fields(kind)}
    for key in value:
        if key not in fields:
            raise _build_config_error(source, lines, (*place, key), f"unknown key; {suggest_key(key, fields)}")
    for name, info in fields.items():
        if info.required and name not in value:
            example = f"; expected {_example_for_type(info.type)}" if place else ""
            raise _build_config_error(source, lines, place, f"key {name} is missing{example}")
    converted = {
        fields[key].name: _convert_to_type(item, fields[key].type, (*place, key), source, lines)
        for key, item in value.items()
    }
    return kind(**converted)


def _raise_type_error(value: Any, kind: Any, place: KeyPath, source: str, lines: dict[KeyPath, int]) -> NoReturn:
    hint = ""
    if typing.get_origin(kind) is typing.Literal and isinstance(value, str):
        close = difflib.get_close_matches(value, typing.get_args(kind), 1)
        hint = f"; did you mean {close[0]}?" if close else ""
    elif kind is str and isinstance(value, bool | int | float):
        hint = f'; write it in quotes: "{_describe_value(value)}"'
    elif kind in (int, float) and isinstance(value, str) and _is_number(value):
        hint = "; write it without quotes"
    elif typing.get_origin(kind) is list and not isinstance(value, dict | list | None):
        hint = f"; write one value as a list: [{value}]"
    raise _build_config_error(
        source, lines, place, f"expected {_describe_type(kind)}, got {_describe_value(value)}{hint}"
    )


def suggest_key(key: str, known: Iterable[str]) -> str:
    """Return a "did you mean" hint for a mistyped config key, or a list of the valid keys if none is similar."""
    known = list(known)
    close = difflib.get_close_matches(key, known, 1, cutoff=0.5)
    return f"did you mean {close[0]}?" if close else f"expected one of {', '.join(known)}"


_TYPE_NAMES = {str: "a string", int: "an integer", float: "a number", bool: "true or false", type(None): "nothing"}


def _describe_type(kind: Any) -> str:
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is typing.Literal:
        return " or ".join(str(choice) for choice in arguments)
    if origin is list:
        return f"a list such as {_example_for_type(kind)}"
    if origin is dict or _is_struct(kind):
        return f"a map such as {_example_for_type(kind)}"
    if arguments:
        return " or ".join(_describe_type(argument) for argument in arguments)
    return _TYPE_NAMES.get(kind, getattr(kind, "__name__", str(kind)))


_EXAMPLE_VALUES = {str: "TEXT", int: "NUMBER", float: "NUMBER", bool: "true"}


def _example_for_type(kind: Any) -> str:
    """Return a one-line YAML example of a type, with placeholders in capitals."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is list:
        return f"[{_example_for_type(arguments[0])}]"
    if origin is dict:
        return f"{{NAME: {_example_for_type(arguments[1])}}}"
    if _is_struct(kind):
        fields = msgspec.structs.fields(kind)
        shown = [info for info in fields if info.required] or fields[:1]
        return "{" + ", ".join(f"{info.encode_name}: {_example_for_type(info.type)}" for info in shown) + "}"
    return _EXAMPLE_VALUES.get(kind, str(arguments[0]) if origin is typing.Literal else "VALUE")


def _is_number(text: str) -> bool:
    try:
        return math.isfinite(float(text))
    except ValueError:
        return False


def _describe_value(value: Any) -> str:
    if isinstance(value, dict):
        return "a map"
    if isinstance(value, list):
        return "a list"
    if value is None:
        return "nothing"
    if isinstance(value, str):
        return f"the string {value[:60]!r}"
    return str(value).lower() if isinstance(value, bool) else str(value)


def _is_struct(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, msgspec.Struct)


def _build_config_error(source: str, lines: dict[KeyPath, int], place: KeyPath, problem: str) -> ConfigError:
    known = place
    while known and known not in lines:
        known = known[:-1]
    line = f":{lines[known]}" if known in lines else ""
    where = f" {_format_key_path(place)}:" if place else ""
    return ConfigError(f"{source}{line}:{where} {problem}")


def _format_key_path(place: KeyPath) -> str:
    path = ""
    for key in place:
        path += f"[{key}]" if isinstance(key, int) else f".{key}" if path else key
    return path
