"""Compares the variables and arguments that a container got with those that its spec seems to ask for.

A remark never contains a value from a Secret or ConfigMap.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import chain, islice
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment.environment import referenced_variables
from kubus.actors.kubelet.runtime.runtime import ContainerSpec
from kubus.api.pod_reports import Remark

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, EnvVar

MAX_REMARKS = 64  # of one container; further ones are dropped
MAX_STRING_BYTES = 128 * 1024  # MAX_ARG_STRLEN of Linux with pages of 4 KiB, including the final NUL
_TOO_LONG = "list too long"  # of the message for E2BIG
_USUAL_NAME = re.compile(r"[A-Z][A-Z\d_]*")  # unlike the command in a shell's $(date)
_SHELL_REFERENCE = re.compile(r"\$(?:\{\w+\}|[A-Za-z_]\w*)")


def remarks_on_variables(container: Container, spec: ContainerSpec) -> tuple[Remark, ...]:
    values = dict(spec.env)
    remarks = chain(
        _on_arguments(container, spec, values), _on_definitions(container, values), _on_values(container, values)
    )
    return tuple(dict.fromkeys(islice(remarks, MAX_REMARKS)))


def _on_arguments(container: Container, spec: ContainerSpec, values: Mapping[str, str]) -> Iterator[Remark]:
    written, given = [*(container.get("command") or ()), *(container.get("args") or ())], [*spec.command, *spec.args]
    for index, (text, result) in enumerate(zip(written, given, strict=True)):
        is_script = index > 0 and re.fullmatch(r"-[a-z]{0,8}c[a-z]{0,8}", written[index - 1])
        yield from _on_references(text, result, "its command line", values, is_script=bool(is_script))
        if (size := len(result.encode())) >= MAX_STRING_BYTES:
            yield Remark(f"an argument has {size} bytes, but Linux allows only 128 KiB", _TOO_LONG)


def _on_definitions(container: Container, values: Mapping[str, str]) -> Iterator[Remark]:
    entries = container.get("env") or ()
    counts = Counter(entry["name"] for entry in entries)
    for name, entry in {entry["name"]: entry for entry in entries}.items():
        if name not in values:
            yield Remark(
                f"the variable {name} is not set, because the optional {_describe_key(entry)} is missing", name
            )
            continue
        yield from _on_references(text := entry.get("value") or "", values[name], f"the variable {name}", values)
        if re.search(r"\$\$(?![({])", text):
            yield Remark(f"the kubelet reduced $$ to $ in the variable {name}")
        if counts[name] > 1:
            yield Remark(f"the variable {name} has the last of its {counts[name]} definitions")


def _on_values(container: Container, values: Mapping[str, str]) -> Iterator[Remark]:
    literals = {entry["name"] for entry in container.get("env") or () if not entry.get("valueFrom")}
    for name, value in values.items():
        if len(name) + 1 + (size := len(value.encode())) >= MAX_STRING_BYTES:
            yield Remark(f"the variable {name} has {size} bytes, but Linux allows only 128 KiB", _TOO_LONG)
        elif not value:
            yield Remark(f"the variable {name} is empty", name)
        elif value.endswith(("\n", "\r")) and len(value.split()) == 1:  # a longer text is meant to end in one
            yield Remark(f"the value of the variable {name} ends in a newline")
        elif "\N{REPLACEMENT CHARACTER}" in value and name not in literals:
            yield Remark(f"the value of the variable {name} is not UTF-8 after base64 decoding")


def _on_references(
    text: str, result: str, place: str, values: Mapping[str, str], *, is_script: bool = False
) -> Iterator[Remark]:
    for name in islice(referenced_variables(text), MAX_REMARKS):
        is_variable = name in values or _USUAL_NAME.fullmatch(name)
        reference = f"$({name})"
        if result.count(reference) > text.count(f"${reference}") and (is_variable or not is_script):
            reason = "is not defined before it" if name in values else "is not a variable of the container's spec"
            clue = "" if is_variable else reference
            yield Remark(f"the kubelet left {reference} in {place} unexpanded, because {name} {reason}", clue)
    for match in () if is_script else _SHELL_REFERENCE.finditer(text):  # the program may expand these itself
        yield Remark(f"the kubelet left {match[0]} in {place} unexpanded, because its syntax is $(NAME)", match[0])


def _describe_key(entry: EnvVar) -> str:
    origin = entry.get("valueFrom") or {}
    for kind, reference in (("ConfigMap", origin.get("configMapKeyRef")), ("Secret", origin.get("secretKeyRef"))):
        if reference:
            return f"key {reference['key']} of {kind} {reference['name']}"
    return "key of an env file"
