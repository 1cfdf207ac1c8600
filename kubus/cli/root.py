"""The click group of `kubus`. Each command's module is imported on first use.

Keep imports to a minimum here and at the top of command modules, so that `kubus status` starts quickly.
"""

import importlib
import os
import sys
from pathlib import Path

import click

from kubus import progress
from kubus.cli import ARGUMENTS_KEY, ROUTER_KEY
from kubus.cli.overview import COMMANDS, DESCRIPTION, HELP_OPTIONS, OPTIONS, format_help
from kubus.cluster import exits
from kubus.path_checks import path_exists
from kubus.runtime.printable import terminal_columns, wrap

PACKAGES = ("lifecycle", "debugging", "nodes", "keys", "program")  # each command is a module in one of them
# Commands that users know from kind, k3d and minikube. An alias runs its equivalent, and a suggestion only names it.
ALIASES = {"start": ("up", "--detach"), "stop": ("down",)}
SUGGESTIONS = {"create": "up", "delete": "down --purge", "get": "list", "load": "image import", "ls": "list"}
KUBECTL_COMMANDS = frozenset(
    {"annotate", "apply", "cp", "create", "delete", "describe", "edit", "events", "exec", "explain", "expose", "get"}
    | {"label", "patch", "port-forward", "rollout", "scale", "set", "top", "wait"}
)


class LazyCommandGroup(click.Group):
    """A group whose commands are imported on demand."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in COMMANDS:
            return None
        from kubus.cli.parameter_types import refuse_empty_values

        package = next(each for each in PACKAGES if path_exists(Path(__file__).parent / each / f"{cmd_name}.py"))
        module = importlib.import_module(f"kubus.cli.{package}.{cmd_name}")
        command: click.Command = module.command
        command.short_help = COMMANDS[cmd_name]  # for shell completion
        refuse_empty_values(command)
        return command

    def invoke(self, ctx: click.Context) -> object:
        try:
            return super().invoke(ctx)
        except KeyboardInterrupt:  # click would exit with the status of a failure
            from kubus.cli.shared_options import fail

            fail("interrupted", exits.INTERRUPTED)
        except click.UsageError as error:
            if isinstance(error, click.exceptions.NoArgsIsHelpError) or not (columns := terminal_columns(sys.stderr)):
                raise
            message = wrap(f"Error: {error.format_message()}", columns).removeprefix("Error:").lstrip(" ")
            raise click.UsageError(message, error.ctx) from error

    def get_help(self, ctx: click.Context) -> str:
        return format_help()

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        args = [*ALIASES.get(args[0], args[:1]), *args[1:]]
        ctx.meta[ARGUMENTS_KEY], ctx.meta[ROUTER_KEY] = args, _run_in_containers
        try:
            return super().resolve_command(ctx, args)
        except click.UsageError as error:
            import difflib
            import shlex

            is_about_cluster = args[0] in SUGGESTIONS and "".join(args[1:2]) in ("", "cluster", "clusters", "--name")
            if args[0] in KUBECTL_COMMANDS and not is_about_cluster:
                advice = f"for Kubernetes objects, use `kubectl {shlex.join(args)}`"
                raise click.UsageError(f"No such command '{args[0]}'; {advice}", ctx) from error
            close = (
                [SUGGESTIONS[args[0]]] if args[0] in SUGGESTIONS else difflib.get_close_matches(args[0], COMMANDS, 1)
            )
            if close:
                raise click.UsageError(f"No such command '{args[0]}'; did you mean {close[0]}?", ctx) from error
            raise


def _run_in_containers(ctx: click.Context, data_dir: Path) -> None:
    from kubus.cli.provider.routes import run_in_containers

    run_in_containers(ctx, data_dir)


def _print_version(ctx: click.Context, _: click.Parameter, is_requested: bool) -> None:
    if is_requested and not ctx.resilient_parsing:
        from kubus.cli.program import version

        ctx.invoke(version.command)
        ctx.exit()


@click.group(
    cls=LazyCommandGroup,
    context_settings={"help_option_names": HELP_OPTIONS},
    help=DESCRIPTION,
    epilog=exits.EXIT_STATUS_HELP,
)
@click.option("--version", is_flag=True, expose_value=False, callback=_print_version, help=OPTIONS["--version"])
def kubus() -> None:
    click.get_current_context().with_resource(progress.enabled(sys.stderr))
    if os.environ.get("NO_COLOR"):  # https://no-color.org
        click.get_current_context().color = False
