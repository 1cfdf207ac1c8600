"""Generates the references from the code.

The configuration page comes from the fields of `kubus.api.config` and their comments, and is committed. Run
`python -m tests.tools.reference` to rewrite it. The site's build takes the commands from click, and the bus methods
from each role's messages.
"""

import inspect
import io
import re
import tokenize
import types
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import msgspec

from kubus.api import config
from kubus.bus.record import Request
from kubus.cli.root import kubus
from kubus.cluster import exits
from kubus.cluster.client import method_calls, record_json
from kubus.cluster.up.checks import ROLES
from kubus.cluster.up.ranges import RANGES

DOCS = Path(__file__).resolve().parents[2] / "docs" / "reference"

CONFIGURATION = """\
# Configuration

This page lists every key of the YAML file that describes a cluster. Pass the file with `kubus up --config FILE`, or use
one of the examples in `configs/` by name, as in `--config ha`. No key is required, and the default nodes are:

    nodes:
      m1: {roles: [state, apiserver, scheduler, controller-manager]}
      w1: {roles: [kubelet, proxy], labels: {disk: ssd}}

Kubus validates the config before it starts anything, and reports errors with their file, line and key. If an existing
cluster does not allow a change, the error message explains what to do instead.

Keys for durations end in `_s` (seconds) or `_ms`. Keys for sizes end in `_bytes` or `_mb`.
[Input files](input-files.md) describes the YAML rules and the limits of the file.
"""


def remarks(kind: type) -> dict[str, str]:
    """Return the source comment beside or above each field of a struct."""
    source = inspect.getsource(kind)
    comments = {
        token.start[0]: (token.string.lstrip("# "), not token.line.strip().startswith("#"))
        for token in tokenize.generate_tokens(io.StringIO(source).readline)
        if token.type == tokenize.COMMENT
    }
    found, above = {}, []
    for number, line in enumerate(source.splitlines(), 1):
        text, is_beside = comments.get(number, ("", False))
        field = re.match(r"    (\w+): ", line)
        if text and not is_beside:
            above.append(text)
            continue
        if field:
            found[field[1]] = " ".join([*above, text]).strip()
        above = []
    return found


def type_name(kind: Any) -> str:
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is typing.Literal:
        return ", ".join(f"`{value}`" if value else "empty" for value in arguments)
    if origin in (types.UnionType, typing.Union):
        return type_name(next(kind for kind in arguments if kind is not type(None)))
    if origin is list:
        return f"list[{type_name(arguments[0])}]"
    if origin is dict:
        return f"map[string, {type_name(arguments[1])}]"
    names = {str: "string", int: "integer", float: "number", bool: "boolean", Any: "any"}
    return names.get(kind) or "object"


def default_of(field: msgspec.structs.FieldInfo) -> str:
    if field.required:
        return "" if field.name == "nodes" else "required"  # the loader adds the nodes
    value = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
    if isinstance(value, msgspec.Struct | msgspec.UnsetType):
        return ""
    text = msgspec.json.encode(value).decode()
    return "" if text in ('""', "null", "[]", "{}") else f"`{text}`"


def struct_of(kind: Any) -> type[msgspec.Struct] | None:
    """Return the struct that a field holds, by itself, in a list, or in a map."""
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        return kind
    return next((found for part in typing.get_args(kind) if (found := struct_of(part))), None)


def anchor(path: str) -> str:
    return re.sub(r"[^a-z0-9_]", "", path.lower())


def sections(kind: type[msgspec.Struct], path: str, described: dict[type, str]) -> Iterator[str]:
    """Yield the sections of a struct and its nested structs. `described` has the path of each struct listed so far."""
    if (first := described.setdefault(kind, path)) != path:
        yield f"\n## {path}\n\nThe keys are the same as in [{first}](#{anchor(first)}).\n"
        return
    fields, descriptions = msgspec.structs.fields(kind), remarks(kind)
    rows = []
    for field in fields:
        remark = descriptions.get(field.name, "").replace("|", "\\|")
        if not remark and struct_of(field.type):
            remark = f"See [its keys](#{anchor(path + field.encode_name)})."
        allowed = RANGES.get(kind, {}).get(field.name)
        type_cell = type_name(field.type) + (f", {allowed[0]} to {allowed[1]}" if allowed else "")
        rows.append(f"| `{field.encode_name}` | {type_cell} | {default_of(field)} | {remark} |")
    about = (
        inspect.cleandoc(kind.__doc__) + "\n\n" if kind.__doc__ and not kind.__doc__.startswith(kind.__name__) else ""
    )
    table = "\n".join(["| Key | Type | Default | Description |", "|---|---|---|---|", *rows])
    yield f"\n## {path or 'Top-level keys'}\n\n{about}{table}\n"
    for field in fields:
        inner = struct_of(field.type)
        if inner is not None:
            below = f"{path}.{field.encode_name}".lstrip(".")
            is_optional = msgspec.UnsetType in typing.get_args(field.type)
            origin = typing.get_origin(typing.get_args(field.type)[0] if is_optional else field.type)
            is_map, is_list = origin is dict, origin is list
            yield from sections(inner, f"{below}.NAME" if is_map else f"{below}[]" if is_list else below, described)


def commands(command: click.Command, words: str, parent: click.Context | None = None) -> Iterator[str]:
    context = click.Context(command, info_name=words.rpartition(" ")[2], parent=parent)
    if parent is not None:
        about = inspect.cleandoc(command.help or "").replace("\b\n", "").replace("\f", "")
        takes = [param.metavar or (param.name or "").upper() for param in command.params if is_argument(param)]
        yield f"\n## {' '.join([words, *takes])}\n\n{about}\n"
        visible = [param for param in command.params if isinstance(param, click.Option) and not param.hidden]
        is_described_once = "--data-dir" in {option.opts[0] for option in visible}  # at the top of the page
        omitted = ("--data-dir", "--name") if is_described_once else ()
        options = [option_row(option, context) for option in visible if option.opts[0] not in omitted]
        if options:
            yield "\n".join(["", "| Option | Description |", "|---|---|", *options, ""])
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            found = command.get_command(context, name)
            assert found is not None, f"{name} is listed"
            yield from commands(found, f"{words} {name}", context)


def is_argument(param: click.Parameter) -> bool:
    return isinstance(param, click.Argument)


def option_row(option: click.Option, context: click.Context) -> str:
    """Return a row with the choices, default and variable that `--help` shows."""
    names = ", ".join(f"`{name}`" for name in [*option.opts, *option.secondary_opts])
    has_choices = isinstance(option.type, click.Choice)
    value = option.metavar or (f"[{'|'.join(option.type.choices)}]" if has_choices else option.name.upper())
    cells = (names if option.is_flag else f"{names} {value}", " ".join(option.get_help_record(context)[1].split()))
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def command_sections() -> str:
    rows = [f"| {status} | {meaning} |" for status, meaning in re.findall(r"(\d+) ([^;.]+)", exits.EXIT_STATUS_HELP)]
    statuses = "\n".join(["## Exit statuses", "", "| Status | Meaning |", "|---|---|", *rows, ""])
    return statuses + "".join(commands(kubus, "kubus"))


def kind_of(request: type[Request]) -> str:
    return "bidirectional stream" if request.input is not None else "stream" if request.stream else "unary"


def code_cell(texts: list[str]) -> str:
    return ", ".join(f"`{text}`" for text in texts).replace("|", "\\|")


def method_rows(title: str, found: dict[str, type[Request]]) -> str:
    """Return the table of a socket's methods, and that of the records in their parameters and replies."""
    rows = ["| Method | Parameters | Reply | Type | Allowed roles | Description |", "|---|---|---|---|---|---|"]
    for name, request in sorted(found.items()):
        fields, reply = (
            code_cell(record_json.list_fields(request)),
            code_cell([record_json.describe_type(request.reply)]),
        )
        accepts = f" of {code_cell([record_json.describe_type(request.input)])}" if request.input is not None else ""
        about = method_calls.describe_method(request).description.replace("|", "\\|")
        callers = ", ".join(sorted(request.roles)).replace("*", "all")
        rows.append(f"| `{name}` | {fields} | {reply} | {kind_of(request)}{accepts} | {callers} | {about} |")
    records = record_json.records_in(kind for each in found.values() for kind in method_calls.types_of_method(each))
    assert len({record.__name__ for record in records}) == len(records), f"{title}: two records have the same name"
    rows += ["", "| Record | Fields |", "|---|---|"]
    rows += [f"| `{record.__name__}` | {code_cell(record_json.list_fields(record))} |" for record in records]
    return "\n".join([f"\n## {title}\n", *rows, ""])


def method_sections() -> str:
    by_role = {f"{role}@NODE": method_calls.role_methods(role) for role in ROLES}
    answered = {
        "Control socket of every actor": method_calls.control_methods(),
        "Every actor that listens on TCP": method_calls.key_methods(),
        "Supervisor": method_calls.supervisor_methods(),
    }
    return "".join(method_rows(title, found) for title, found in (answered | by_role).items() if found)


def configuration_page() -> str:
    return CONFIGURATION + "".join(sections(config.ClusterConfig, "", {}))


if __name__ == "__main__":
    (DOCS / "configuration.md").write_text(configuration_page())
