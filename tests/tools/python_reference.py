"""Renders the docstrings of the public Python API as Markdown, for the manual's site."""

import inspect
import re
from annotationlib import Format
from collections.abc import Iterator
from typing import Any

import kubus
from kubus.testing.cluster import Cluster as Fixture

# Kubus itself uses further methods of these classes. Only the listed ones are public.
PUBLIC_METHODS = {
    "Actor": "start stop inspect call publish subscribe spawn informer reconcile lead",
    "ApiClient": "get list create update patch apply delete",
    "Informer": "synced get list keys on_change on_relist add_index by_index",
    "WorkQueue": "add add_after add_rate_limited forget get done",
    "FilterPlugin": "filter",
    "ScorePlugin": "score",
    "TemporaryCluster": "end",
}
SECTIONS = {
    "Cluster": "connect temporary_cluster connect_async Cluster TemporaryCluster AsyncCluster",
    "Actor": "Actor method key_of owner_reference",
    "ApiClient": "ApiClient",
    "Informer": "Informer",
    "WorkQueue": "WorkQueue",
    "Scheduler plugins": "FilterPlugin ScorePlugin PodState NodeState",
    "Chaos tests": "Action Workload Traffic Member History Operation",
}
FIXTURE_METHODS = ("explore", "keep", "picture")
ARGUMENT = re.compile(r"^    (\w+): ", re.M)
TERM = re.compile(r"^(\S.*?)  +(?=\S)", re.M)  # the left column of a table in plain text


def paragraph_as_markdown(text: str) -> str:
    if text.startswith(" "):  # an example
        return text
    if text.startswith("Args:"):
        text = ARGUMENT.sub(r"- `\1`: ", text.removeprefix("Args:\n"))
    elif TERM.match(text):
        text = TERM.sub(r"- \1: ", text)
    text = re.sub(r"\n +", " ", text)
    return re.sub(r"\bdocs/([\w/-]+\.md)", r"[\1](../\1)", text)


def signature(name: str, function: Any) -> str:
    """Return the signature without the types, which editors show and which are hard to read here."""
    found = inspect.signature(function, annotation_format=Format.STRING)
    shown = [each.replace(annotation=each.empty) for each in found.parameters.values()]
    own = [each for each in shown if each.name not in ("self", "cluster", "decode")]
    return f"{name}{inspect.Signature(own)}"


def entry(heading: str, thing: Any, prefix: str = "") -> str:
    docstring = inspect.getdoc(thing)
    assert docstring, f"{heading} has no docstring"
    name, lines = heading.rpartition(".")[2], [f"### {heading}"]
    if isinstance(thing, property):
        lines.append(f"`{name}`")
    elif inspect.isfunction(thing):
        lines.append(f"`{prefix}{signature(name, thing)}`")
    elif issubclass(thing, BaseException):
        bases = [base.__name__ for base in thing.__mro__[1:] if base.__name__ in kubus.__all__ or is_built_in(base)]
        lines.append(f"It is a subclass of {', '.join(f'`{base}`' for base in bases) or '`Exception`'}.")
    return "\n\n".join([*lines, *map(paragraph_as_markdown, docstring.split("\n\n"))])


def is_built_in(base: type) -> bool:
    """Return whether a class is a built-in exception that not every exception has as its base."""
    return base.__module__ == "builtins" and not issubclass(Exception, base)


def public_members(name: str) -> list[str]:
    if name == "Cluster":
        return [member for member in dir(kubus.Cluster) if not member.startswith("_")]
    return PUBLIC_METHODS.get(name, "").split()


def entries(name: str) -> Iterator[str]:
    thing = getattr(kubus, name)
    yield entry(f"kubus.{name}", thing)
    for member in public_members(name):
        value = getattr(thing, member)
        is_async = name != "Cluster" and inspect.iscoroutinefunction(value)
        yield entry(f"{name}.{member}", value, "async " if is_async else "")


def sections() -> str:
    names = {heading: listed.split() for heading, listed in SECTIONS.items()}
    others = sorted(set(kubus.__all__).difference(*names.values()))
    names["Exceptions"] = [name for name in others if issubclass(getattr(kubus, name), BaseException)]
    names["Other types"] = [name for name in others if name not in names["Exceptions"]]
    parts = []
    for heading, listed in names.items():
        parts += [f"## {heading}", *(text for name in listed for text in entries(name))]
    parts += ["## The kubus_cluster fixture", entry("kubus.testing.cluster.Cluster", Fixture)]
    parts += [entry(f"kubus_cluster.{name}", getattr(Fixture, name)) for name in FIXTURE_METHODS]
    return "\n\n".join(parts)
