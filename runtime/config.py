"""Loading of YAML files into typed configuration, with errors that name the file, line, key and expected type.

`load` also returns the line number of each key. Callers use `LoadedConfig.error` to report their own validation errors,
such as conflicting ports, in the same format.
"""

import math
import re
import types
import typing
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from kubus.errors import KubusError
from kubus.runtime.user_files.documents import SETTINGS, Document, Key, KeyPath, format_key_path, parse_document
from kubus.runtime.user_files.files import MAX_SETTINGS_BYTES, UserFileError, read_bytes, shorten
from kubus.runtime.user_files.scalars import parse_scalar

_CLOCK_DURATION = re.compile(r"[0-9]{1,9}(?::[0-5]?[0-9]){1,2}(?:\.[0-9]*)?")  # such as 1:30 or 6:00:00

Completer = Callable[[Any], Any]  # returns a file's content, or a copy with the defaults that its type cannot express


class ConfigError(KubusError):
    """A config file is unreadable or invalid. The message is for the user, and `place` is the path of the wrong key."""

    place: KeyPath = ()  # the key path of the invalid setting, if there is one


@dataclass(frozen=True)
class LoadedConfig[T]:
    """A parsed config with the line number of each key."""

    value: T
    source: str
    lines: dict[KeyPath, int] = field(default_factory=dict)
    is_completed: bool = False  # whether the loader's `complete` has added to the file's content

    def error(self, place: Sequence[Key], problem: str) -> ConfigError:
        """Return a ConfigError with the file and line of a config value that has the right type but is invalid."""
        return _build_config_error(Document(self.source, lines=self.lines), tuple(place), problem)


def load[T](
    path: Path,
    kind: type[T],
    describe_foreign: Callable[[object], str] = lambda _: "",
    complete: Completer | None = None,
) -> LoadedConfig[T]:
    """Load a YAML file as the msgspec.Struct type `kind`. Raises ConfigError.

    `describe_foreign` gets the file's content, and returns an error message if the file is another program's.
    """
    try:
        content = read_bytes(path, MAX_SETTINGS_BYTES, allow_pipe=True)
    except UserFileError as error:
        raise ConfigError(str(error)) from error
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from error
    document = _parse_document(content, str(path))
    if problem := describe_foreign(document.value):
        raise ConfigError(f"{path}: {problem}")
    if complete and not content.strip():  # a failed pipe gives this, so it does not select the defaults
        raise ConfigError(f"{path}: the file is empty; for the default settings, write {{}}")
    return _convert_document(document, kind, complete)


def parse[T](content: bytes, source: str, kind: type[T], complete: Completer | None = None) -> LoadedConfig[T]:
    """Parse YAML as the type `kind`. `source` is the file name for error messages. Raises ConfigError."""
    return _convert_document(_parse_document(content, source), kind, complete)


def parse_as_go[T](content: bytes, source: str, kind: type[T]) -> tuple[T, list[str]]:
    """Like `parse`, for a Go program's file: a string accepts any scalar, and null selects a key's default.

    An invalid setting is left out, and its problem is returned. Raises ConfigError if the whole file is invalid.
    """
    document, problems = _parse_document(content, source), list[str]()
    value = _valid_go_value(document.value, kind, (), document, problems)
    if value is msgspec.UNSET:
        raise ConfigError("\n".join(problems))
    return value, problems


def _valid_go_value(value: Any, kind: Any, place: KeyPath, document: Document, problems: list[str]) -> Any:
    """Convert a value. If that fails, add to `problems` and return UNSET."""

    def convert(key: Key, item: Any, item_kind: Any) -> Any:
        return _valid_go_value(item, item_kind, (*place, key), document, problems)

    kind = _unwrap_optional(kind, value)
    origin, item_kind = typing.get_origin(kind), (typing.get_args(kind) or (Any,))[-1]
    if origin is list and isinstance(value, list):
        items = (convert(index, item, item_kind) for index, item in enumerate(value))
        return [item for item in items if item is not msgspec.UNSET]
    if origin is dict and isinstance(value, dict):
        pairs = ((key, convert(key, item, item_kind)) for key, item in value.items())
        return {key: item for key, item in pairs if item is not msgspec.UNSET}
    if _is_struct(kind) and isinstance(value, dict):
        fields, valid = {info.encode_name: info for info in msgspec.structs.fields(kind)}, {}
        for key, item in value.items():
            if key not in fields:
                problem = f"unknown key; {suggest_key(key, fields)}"
                problems.append(str(_build_config_error(document, (*place, key), problem)))
            elif item is not None and (converted := convert(key, item, fields[key].type)) is not msgspec.UNSET:
                valid[fields[key].name] = converted
        missing = [key for key, info in fields.items() if info.required and info.name not in valid]
        for key in (key for key in missing if value.get(key) is None):
            problems.append(str(_build_config_error(document, place, f"key {key} is missing")))
        return msgspec.UNSET if missing else kind(**valid)
    if kind is str and not isinstance(value, dict | list):
        value = "" if value is None else document.spellings.get(place, value)
    try:
        return _convert_to_type(value, kind, place, document)
    except ConfigError as error:
        problems.append(str(error))
        return msgspec.UNSET


def from_value[T](value: Any, source: str, kind: type[T]) -> LoadedConfig[T]:
    """Convert a generated config. Its keys count as set, but have no line numbers. Raises ConfigError."""
    return _convert_document(Document(source, value, dict.fromkeys(_key_paths(value, ()), 0)), kind)


def _key_paths(value: Any, place: KeyPath) -> Iterator[KeyPath]:
    yield place
    for key, item in value.items() if isinstance(value, dict) else ():
        yield from _key_paths(item, (*place, key))


def _convert_document[T](document: Document, kind: type[T], complete: Completer | None = None) -> LoadedConfig[T]:
    content = complete(document.value) if complete else document.value
    value = _convert_to_type(content, kind, (), document)
    return LoadedConfig(value, document.source, document.lines, is_completed=content is not document.value)


def _parse_document(content: bytes, source: str) -> Document:
    try:
        document = parse_document(content, source, SETTINGS)
        if document.duplicates:
            raise document.duplicates[0].error(source)
    except UserFileError as error:
        raise ConfigError(str(error)) from error
    return document


def _convert_to_type(value: Any, kind: Any, place: KeyPath, document: Document) -> Any:
    """Convert `value` to `kind` recursively, tracking the key path for error messages."""
    kind = _unwrap_optional(kind, value)
    if _is_struct(kind):
        return _convert_struct(value, kind, place, document)
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is dict and isinstance(value, dict):
        return {key: _convert_to_type(item, arguments[1], (*place, key), document) for key, item in value.items()}
    if origin is list and isinstance(value, list):
        return [_convert_to_type(item, arguments[0], (*place, index), document) for index, item in enumerate(value)]
    if kind in (bool, int, float) and isinstance(value, str) and place in document.spellings:
        value = _parse_unquoted(value, place)
    if isinstance(value, float) and not math.isfinite(value):
        raise _build_config_error(document, place, f"expected {_describe_type(kind)}, got {value}")
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError:
        _raise_type_error(value, kind, place, document)


def _parse_unquoted(text: str, place: KeyPath) -> Any:
    """Return the value of unquoted text, such as `y` or `1e3`, for a key that does not take a string."""
    if any(str(key).endswith("_s") for key in place[-2:]) and _CLOCK_DURATION.fullmatch(text):
        text = str(sum(float(part) * 60**power for power, part in enumerate(reversed(text.split(":")))))
    return parse_scalar(text)


def _unwrap_optional(kind: Any, value: Any) -> Any:
    """Return `T` for the type `T | None` if `value` is not None. Otherwise return the type unchanged."""
    if msgspec.UnsetType in typing.get_args(kind):
        return typing.get_args(kind)[0]
    choices = [choice for choice in typing.get_args(kind) if choice is not type(None)]
    optional = isinstance(kind, types.UnionType) or typing.get_origin(kind) is typing.Union
    return choices[0] if optional and value is not None and len(choices) == 1 else kind


def _convert_struct(value: Any, kind: Any, place: KeyPath, document: Document) -> Any:
    if value is None:  # an empty section such as "apiserver:" means all defaults
        value = {}
    if not isinstance(value, dict):
        _raise_type_error(value, kind, place, document)
    fields = {info.encode_name: info for info in msgspec.structs.fields(kind)}
    for key in value:
        if key not in fields:
            raise _build_config_error(document, (*place, key), f"unknown key; {suggest_key(key, fields)}")
    for name, info in fields.items():
        if info.required and name not in value:
            example = f"; expected {_example_for_type(info.type)}" if place else ""
            raise _build_config_error(document, place, f"key {name} is missing{example}")
    _check_refused_items(value, kind, place, document)
    converted = {
        fields[key].name: _convert_to_type(item, fields[key].type, (*place, key), document)
        for key, item in value.items()
    }
    return kind(**converted)


def _check_refused_items(value: dict[str, Any], kind: Any, place: KeyPath, document: Document) -> None:
    """Reject list items for which a spelling hint would mislead.

    A struct's `_refused_items(key)` returns the reasons, by item.
    """
    for key, items in value.items() if hasattr(kind, "_refused_items") else ():
        for index, item in enumerate(items if isinstance(items, list) else ()):
            if isinstance(item, str) and (reason := kind._refused_items(key).get(item)):
                raise _build_config_error(document, (*place, key, index), f"{reason}; remove it from the list")


def _raise_type_error(value: Any, kind: Any, place: KeyPath, document: Document) -> NoReturn:
    hint = ""
    if typing.get_origin(kind) is typing.Literal and isinstance(value, str):
        close = _closest(value, typing.get_args(kind), cutoff=0.6)
        hint = f"; did you mean {close[0]}?" if close else ""
    elif kind is str and isinstance(value, bool | int | float):
        hint = f'; write it in quotes: "{shorten(document.spellings.get(place) or _describe_value(value))}"'
    elif kind in (int, float) and isinstance(value, str) and _is_number(value):
        hint = "; write it without quotes"
    elif typing.get_origin(kind) is list and not isinstance(value, dict | list | None):
        hint = f"; write one value as a list: [{shorten(str(value))}]"
    raise _build_config_error(document, place, f"expected {_describe_type(kind)}, got {_describe_value(value)}{hint}")


def suggest_key(key: str, known: Iterable[str]) -> str:
    """Return a "did you mean" hint for a mistyped config key, or a list of the valid keys if none is similar."""
    known = list(known)
    close = _closest(key, known, cutoff=0.5)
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


def _build_config_error(document: Document, place: KeyPath, problem: str) -> ConfigError:
    error = ConfigError(str(document.error(place, f"{format_key_path(place)}: {problem}" if place else problem)))
    error.place = place
    return error


def _closest(word: str, choices: Iterable[str], cutoff: float) -> list[str]:
    import difflib  # imported lazily, because only an invalid config needs it

    return difflib.get_close_matches(word, choices, 1, cutoff)
