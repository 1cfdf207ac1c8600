"""Formats revisions as text: a heading and a YAML diff for each revision of an object, or one line for each."""

import difflib
import re
from collections.abc import Iterator, Sequence

from kubus.cluster.history.changes import Object
from kubus.cluster.history.revisions import RECREATED, Cause, Revision
from kubus.runtime.user_files.writing import dump_yaml

CONTEXT_LINES = 2
MAX_LISTED_FIELDS = 4
_CONTROL_CHARACTERS = re.compile(r"[\x00-\x1f\x7f-\x9f]")


def summary_line(revision: Revision) -> str:
    """Return one line with the time, the object, the author and the changed fields of a revision."""
    fields = _list_fields([change.path for change in revision.changes]) if revision.event == "updated" else ""
    subject = _object_name(revision.resource, revision.namespace, revision.name)
    author = f" by {_author(revision)}" if revision.author else ""
    return _printable(f"{_time(revision)}  {subject} {revision.event}{author}{fields and ': '}{fields}")


def diff_lines(revisions: Sequence[Revision]) -> Iterator[str]:
    """Yield the lines that show consecutive revisions of one object. Headings are the only unindented text."""
    for before, revision in zip([None, *revisions], revisions, strict=False):
        if before is not None:
            yield ""
        yield _printable(_heading(revision))
        if revision.trigger is not None:
            yield _printable(f"  Trigger: {describe_cause(revision.trigger)}")
        for note in revision.notes:
            yield _printable(f"  Note: {note}")
        if revision.object is None:
            continue
        old = before.object if before is not None and RECREATED not in revision.notes else None
        if old is None:
            sign = "+" if revision.event == "created" else " "
            yield from (f"  {sign} {line}" for line in _yaml_lines(revision.object))
        elif revision.changes:
            yield from _diff(_yaml_lines(old), _yaml_lines(revision.object))
        elif revision.event == "updated" and revision.time is not None:
            yield "  Note: Only metadata.managedFields changed."


def describe_cause(cause: Cause) -> str:
    text = f"{_object_name(cause.resource, cause.namespace, cause.name)} {cause.event}"
    if cause.author:
        text += f" by {cause.author}"
    if cause.resource_version:
        text += f" in revision {cause.resource_version}"
    if cause.fields:
        text += f" ({_list_fields(cause.fields)})"
    if cause.later_events:
        text += f", and {cause.later_events} later change{'s' if cause.later_events > 1 else ''}"
    return text


def _heading(revision: Revision) -> str:
    heading = f"Revision {revision.resource_version or 'unknown'}"
    if revision.time is None:
        return f"{heading}  {'deleted' if revision.event == 'deleted' else 'current state'}"
    request = f"{revision.verb} {revision.subresource}".rstrip()
    return f"{heading}  {_time(revision)}  {revision.event} by {_author(revision)}: {request}"


def _author(revision: Revision) -> str:
    client = f"{revision.trigger.controller} controller" if revision.trigger else revision.user_agent.partition("/")[0]
    details = [client] if client and not revision.author.endswith(client) else []
    if revision.impersonator:
        details.append(f"impersonated by {revision.impersonator}")
    return f"{revision.author} ({', '.join(details)})" if details else revision.author


def _time(revision: Revision) -> str:
    return f"{revision.time:%Y-%m-%dT%H:%M:%S.%f}"[:-3] + "Z" if revision.time else "unknown time"


def _object_name(resource: str, namespace: str, name: str) -> str:
    return f"{resource} {namespace}/{name}" if namespace else f"{resource} {name}"


def _list_fields(paths: Sequence[str]) -> str:
    rest = len(paths) - MAX_LISTED_FIELDS
    return ", ".join(paths[:MAX_LISTED_FIELDS]) + (f" and {rest} more" if rest > 0 else "")


def _printable(text: str) -> str:
    """Escape control characters, because clients choose user agents and some names."""
    return _CONTROL_CHARACTERS.sub(lambda match: f"\\x{ord(match[0]):02x}", text)


def _yaml_lines(obj: Object) -> list[str]:
    metadata = {name: value for name, value in obj["metadata"].items() if name != "resourceVersion"}
    # With text blocks, a diff shows only the lines of a string that changed.
    return dump_yaml(obj | {"metadata": metadata}, sort_keys=True, text_blocks=True).splitlines()


def _diff(old: list[str], new: list[str]) -> Iterator[str]:
    for group in difflib.SequenceMatcher(None, old, new).get_grouped_opcodes(CONTEXT_LINES):
        first, old_index, _, new_index, _ = next(opcode for opcode in group if opcode[0] != "equal")
        place = _enclosing_fields(old, old_index) if first == "delete" else _enclosing_fields(new, new_index)
        yield f"  @@ {place}".rstrip()
        for operation, old_start, old_end, new_start, new_end in group:
            if operation == "equal":
                yield from (f"    {line}" for line in new[new_start:new_end])
            else:
                yield from (f"  - {line}" for line in old[old_start:old_end])
                yield from (f"  + {line}" for line in new[new_start:new_end])


def _enclosing_fields(lines: Sequence[str], index: int) -> str:
    """Return the names of the YAML mappings that contain a line, such as `spec.template.spec.containers`."""
    names: list[str] = []
    depth = _depth(lines[index])
    for line in reversed(lines[:index]):
        if line and _depth(line) < depth:
            depth = _depth(line)
            names.append(line[depth:].partition(":")[0])
    return ".".join(reversed(names))


def _depth(line: str) -> int:
    return len(line) - len(line.lstrip(" -"))
