"""The types of the names, paths and durations that commands take. An invalid value is a usage error."""

import math
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from kubus.runtime import names

FOREIGN_COMMAND_PARAMETER = "words"  # the command line of another program, which is passed on unchanged
KUBECTL_VERBS = {"logs": "logs", "restart": "rollout restart", "kill": "delete"}  # by command for actors
FOREVER_S = 1e9  # about 30 years; it replaces longer times such as `inf`, which a deadline on the bus cannot express


class NameType(click.ParamType):
    name = "text"

    def __init__(self, parse: Callable[[str], str]) -> None:
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        try:
            return self._parse(value)
        except names.InvalidNameError as error:
            self.fail(str(error), param, ctx)


class ActorNameType(NameType):
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        if ctx and (verb := KUBECTL_VERBS.get(ctx.command.name or "")) and re.fullmatch(r"\w[\w.]*/\w[\w.-]*", value):
            self.fail(f"{value} is an object, and not an actor of Kubus; use `kubectl {verb} {value}`", param, ctx)
        return super().convert(value, param, ctx)


class PathType(click.Path):
    """A path that is not empty. Python would read an unset shell variable as the working directory."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**{"path_type": Path, **options})

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if value == "":
            self.fail("the path is empty", param, ctx)
        return super().convert(value, param, ctx)


class SecondsRange(click.FloatRange):
    """A duration within bounds. click would accept `nan`, because it is neither below nor above any bound."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        number: float = super().convert(value, param, ctx)
        if math.isnan(number):
            self.fail(f"{value!r} is not a number.", param, ctx)
        return min(number, FOREVER_S)


class TextType(click.types.StringParamType):
    """Text or a comma-separated list that is not blank, unless the parameter is empty by default."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        text: str = super().convert(value, param, ctx)
        if not text.replace(",", "").strip() and not (param is not None and param.default == ""):
            self.fail("the value is empty", param, ctx)
        return text


def refuse_empty_values(command: click.Command) -> None:
    """Give `TextType` to each parameter of a command and its subcommands that declares no type.

    A command could take an unset shell variable for an omitted option, and then act on everything or on the default.
    A parameter for which an empty value has a meaning declares `ANY_TEXT`.
    """
    for parameter in command.params:
        if parameter.type is click.STRING and parameter.name != FOREIGN_COMMAND_PARAMETER:
            parameter.type = TextType()
    for subcommand in command.commands.values() if isinstance(command, click.Group) else ():
        refuse_empty_values(subcommand)


class KubernetesVersionType(click.ParamType):
    name = "version"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        from kubus.api.features import FeatureError, parse_version

        try:
            return parse_version(value)
        except FeatureError as error:
            self.fail(str(error), param, ctx)


ANY_TEXT = click.types.StringParamType()
KUBERNETES_VERSION = KubernetesVersionType()
NODE_NAME = NameType(names.parse_node_name)
ACTOR_NAME = ActorNameType(names.parse_actor_name)
OPTIONAL_PATH = click.Path(readable=False)  # for the flags of kind, in which an empty value selects the default
