"""Loads authentication, authorization and admission configuration, either inline in the cluster config or from a
file.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from kubus.api.config import AccessConfig
from kubus.runtime.user_files.documents import read_settings
from kubus.runtime.user_files.files import UserFileError
from kubus.runtime.user_files.scalars import BOOLEANS


class InvalidConfigurationError(Exception):
    """A configuration is invalid. The message gives the location and the expected value."""


def load_configuration[T](config: AccessConfig, data_dir: Path, key: str, parse: Callable[[Any, str], T]) -> T:
    """Call `parse` with a configuration and its name for error messages. Raises InvalidConfigurationError."""
    if config.config and config.config_file:
        raise InvalidConfigurationError(f"apiserver.{key}: config and config_file are mutually exclusive")
    if config.config:
        return parse(config.config, f"apiserver.{key}.config")
    path = data_dir / config.config_file
    try:
        document = read_settings(path)
    except OSError as error:
        raise InvalidConfigurationError(f"the configuration {path} cannot be read: {error.strerror}") from error
    except UserFileError as error:
        raise InvalidConfigurationError(str(error)) from error
    with document.locate_errors(InvalidConfigurationError):
        return parse(document.value, document.source)


def check_kind(source: Any, name: str, kind: str, versions: Sequence[str], known: Sequence[str]) -> Mapping[str, Any]:
    """Check the kind and apiVersion of a configuration, and return its fields. Raises InvalidConfigurationError."""
    found = expect_fields(source, name, ("apiVersion", "kind", *known))
    if found.get("kind") != kind or found.get("apiVersion") not in versions:
        raise InvalidConfigurationError(f"{name}: expected {versions[0]}, kind {kind}")
    return found


def expect_fields(source: Any, at: str, known: Sequence[str]) -> Mapping[str, Any]:
    """Check that a configuration value is a mapping with only the `known` fields. Raises InvalidConfigurationError."""
    if source is None:
        return {}
    if not isinstance(source, dict):
        raise InvalidConfigurationError(f"{at}: expected a mapping")
    if unknown := sorted(str(one) for one in source.keys() - set(known)):
        raise InvalidConfigurationError(f"{at}: unknown field {unknown[0]}")
    return source


def expect_list(source: Any, at: str) -> list[Any]:
    """Check that a configuration value is a list or absent. Raises InvalidConfigurationError."""
    if not isinstance(source, list | None):
        raise InvalidConfigurationError(f"{at}: expected a list")
    return source or []


def expect_bool(source: Any, at: str) -> bool:
    """Return a boolean configuration value, which is false if absent. Raises InvalidConfigurationError."""
    value = BOOLEANS.get(source, source) if isinstance(source, str) else source  # `y` and `n` arrive as strings
    if value not in (True, False, None):
        raise InvalidConfigurationError(f"{at}: expected true or false")
    return bool(value)
