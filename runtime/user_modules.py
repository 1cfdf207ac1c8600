"""Imports the classes that a config names as "module:Class", and reads the signatures of users' functions."""

import importlib
import inspect
import sys
from annotationlib import Format
from collections.abc import Callable, Iterable
from pathlib import Path

from kubus.runtime.process.stack_dump import describe_error


class UnloadableClassError(Exception):
    """A user's class cannot be imported, or has the wrong base class. The user sees the message."""


def add_to_sys_path(directories: Iterable[str]) -> None:
    """Add the user's directories to sys.path, after the standard library and before Kubus' own location."""
    installed = str(Path(__file__).parents[2])
    place = sys.path.index(installed) if installed in sys.path else len(sys.path)
    sys.path[place:place] = [directory for directory in directories if directory not in sys.path]


def import_subclass(target: str, python_path: Iterable[str], *bases: type) -> type:
    """Return the class `target`, which must extend one of Kubus' public `bases`. Raises UnloadableClassError."""
    add_to_sys_path(python_path)
    module, _, name = target.partition(":")
    try:
        found = getattr(importlib.import_module(module), name)
    except (Exception, SystemExit) as error:  # the user's module can raise anything
        raise UnloadableClassError(f"{target} can't be imported: {describe_error(error)}") from error
    if not (isinstance(found, type) and issubclass(found, bases)):
        expected = " or ".join(f"kubus.{base.__name__}" for base in bases)
        raise UnloadableClassError(f"{target} is not a subclass of {expected}")
    return found


def signature_of(function: Callable[..., object]) -> inspect.Signature:
    """Like `inspect.signature`, but an annotation may name a type that is imported only for type checkers."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)  # noqa: TID251
