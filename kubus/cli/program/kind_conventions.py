"""Makes click commands behave like kind's: global flags in any position, Go's flag syntax, and exit status 1."""

import contextlib
import io
import re
from collections.abc import Iterator
from typing import Any

import click

from kubus import progress
from kubus.cli.shared_options import echo
from kubus.cluster import exits
from kubus.kind import KindError

QUIET_KEY, VERBOSITY_KEY = "kind_quiet", "kind_verbosity"  # in click's `Context.meta`


def log(message: str) -> None:
    """Print progress. kind keeps the standard output for results."""
    echo(message, err=True)


def _set_quiet(context: click.Context, _: click.Parameter | None, is_quiet: bool) -> None:
    if is_quiet and not context.meta.get(QUIET_KEY):
        context.meta[QUIET_KEY] = True
        progress.enable(None)
        context.find_root().with_resource(contextlib.redirect_stderr(io.StringIO()))


def _set_verbosity(context: click.Context, _: click.Parameter, verbosity: int | None) -> None:
    if verbosity:
        context.meta[VERBOSITY_KEY] = verbosity


@contextlib.contextmanager
def _exit_as_kind() -> Iterator[None]:
    try:
        yield
    except BrokenPipeError:
        raise
    except (click.UsageError, KindError, OSError) as error:
        log(f"ERROR: {error.format_message() if isinstance(error, click.UsageError) else error}")
        raise SystemExit(exits.FAILURE) from error
    except SystemExit as end:
        raise SystemExit(exits.FAILURE if end.code else exits.OK) from end


class KindCommand(click.Command):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        shared: dict[str, Any] = {"expose_value": False, "is_eager": True, "hidden": self.name != "kind"}
        self.params += [
            click.Option(["--quiet", "-q"], is_flag=True, callback=_set_quiet, help="Print only results.", **shared),
            click.Option(
                ["--verbosity", "-v"],
                type=int,
                callback=_set_verbosity,
                help="With 1 or more, print each actor as it becomes ready.",
                **shared,
            ),
        ]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        switches = {name for option in self.params if getattr(option, "is_flag", False) for name in option.opts}
        words = []
        for word in args:
            flag, has_value, value = word.partition("=")
            if flag in switches and value.lower() in ("true", "false"):
                words += [flag] if value.lower() == "true" else []
            else:
                words += [flag, value] if has_value and re.fullmatch("-[nv]", flag) else [word]
        with _exit_as_kind():
            return super().parse_args(ctx, words)

    def invoke(self, ctx: click.Context) -> Any:
        with _exit_as_kind():
            return super().invoke(ctx)


class KindGroup(KindCommand, click.Group):
    command_class = KindCommand
    group_class = type

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if self.name == "kind" and args[:1] in ([], ["help"]) and not ctx.resilient_parsing:
            args = [*args[1:], "--help"]
        _set_quiet(ctx, None, "-q" in args or "--quiet" in args)  # also silences the errors of parsing
        return super().parse_args(ctx, self._with_subcommand_first(args))

    def _with_subcommand_first(self, words: list[str]) -> list[str]:
        """kind accepts the flags of a subcommand before it, as in `kind --name a load docker-image b`."""
        index = 0
        while index < len(words) and words[index].startswith("-"):
            index += 1 if re.fullmatch(r".*=.*|-q|--quiet|-h|--help|-[nv].+", words[index]) else 2
        return [*words[index : index + 1], *words[:index], *words[index + 1 :]]

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if self.name == "kind" and args[0] in ("build", "completion") and not ctx.resilient_parsing:
            advice = "select a version with --image" if args[0] == "build" else "use the completion of kubus"
            raise KindError(f"Kubus does not have the command {args[0]}; {advice} instead")
        return super().resolve_command(ctx, args)
