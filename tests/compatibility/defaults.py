"""Describe the default values in a release's interface, which its record from interface.py only marks with `=`.

A program can rely on a default by omitting the argument, or by passing the documented value. To record the defaults
of a release, write its record with interface.py, and then run this in the same checkout:

    PYTHONPATH=. python tests/compatibility/defaults.py VERSION-COMMIT
"""

import contextlib
import enum
import inspect
import os
import sys
from annotationlib import Format
from collections.abc import Iterator
from pathlib import Path, PurePath

import click
import msgspec

if __name__ == "__main__":
    import interface  # the one beside this file, and not that of the checkout
else:
    from tests.compatibility import interface

RECORDS = Path(__file__).resolve().parent / "releases"
DIRECTORY = RECORDS / "defaults"
COMPUTED = "<computed>"

Defaults = dict[str, str]  # by "NAME PARAMETER"


def describe(value: object) -> str:
    """Return a text that is the same in every process. A nested struct's fields have their own entries."""
    if isinstance(value, enum.Enum):
        return "<unset>" if value.name == "UNSET" else describe(value.value)
    if isinstance(value, set | frozenset):
        return f"{{{', '.join(sorted(map(describe, value)))}}}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(describe, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{key!r}: {describe(item)}' for key, item in value.items())}}}"
    if value is msgspec.UNSET:
        return "<unset>"
    return repr(value) if isinstance(value, str | bytes | int | float | PurePath | None) else COMPUTED


def of_callable(thing: object) -> Iterator[tuple[str, object]]:
    if inspect.isclass(thing) and issubclass(thing, dict):  # a TypedDict has no defaults
        return
    if any(name.endswith("=") for name in interface.parameters(thing)):
        parameters = inspect.signature(thing, annotation_format=Format.FORWARDREF).parameters.values()
        yield from ((each.name, each.default) for each in parameters if each.default is not each.empty)


def _of_struct(kind: msgspec.inspect.StructType) -> Iterator[tuple[str, object]]:
    for field in msgspec.structs.fields(kind.cls):
        if not field.required:
            yield field.encode_name, field.default_factory() if field.default is msgspec.NODEFAULT else field.default


def _of_command(command: click.Command) -> Iterator[tuple[str, object]]:
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    for each in command.params:
        name = f"argument{arguments.index(each) + 1}" if each in arguments else max(each.opts, key=len)
        # The releases of click differ in how they store the absence of a default.
        is_absent = describe(each.default) in ("<unset>", "None", "False")
        if not each.required:
            yield name, None if is_absent else each.default


def current(record: interface.Interface) -> Defaults:
    """Return today's defaults of the callables in a record, and of all options, config keys and bus messages."""
    sources = {"pytest plugin": interface.pytest_defaults().items()}
    for name in (name for name in record if ":" in name and record[name] != [interface.NOT_CALLABLE]):
        with contextlib.suppress(AttributeError, ImportError):  # the comparison of signatures reports a missing name
            sources[name] = of_callable(interface.resolve(name))
    sources |= {name: _of_command(command) for name, command in interface.click_commands()}
    sources |= {name: _of_struct(kind) for name, kind in (*interface.config_structs(), *interface.bus_structs())}
    return {f"{name} {parameter}": describe(value) for name, pairs in sources.items() for parameter, value in pairs}


def load(path: Path) -> Defaults:
    return dict(line.split(" = ", 1) for line in path.read_text().splitlines())


if __name__ == "__main__":
    sys.path[0] = os.getcwd()
    output = DIRECTORY / f"{sys.argv[1]}.txt"
    rows = current(interface.load(RECORDS / output.name)).items()
    output.write_text("".join(f"{key} = {value}\n" for key, value in rows))
