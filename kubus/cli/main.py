"""The entry point of `kubus`. Each command's module is imported on first use.

Keep imports to a minimum here and at the top of command modules, so that `kubus status` starts quickly.
"""

import importlib
import os
import sys
from pathlib import Path

import click

from kubus.cli import ARGUMENTS_KEY, ROUTER_KEY
from kubus.cluster import exits
from kubus.runtime.process import python_gc

# By subpackage: its heading in `kubus --help`, and its commands' summaries. The help then imports no command.
COMMAND_GROUPS = {
    "lifecycle": (
        "Cluster Commands",
        {
            "up": "Start the cluster.",
            "down": "Stop the cluster.",
            "list": "List your clusters.",
            "status": "Show the health of each actor.",
            "restart": "Restart actors gracefully, one at a time.",
            "snapshot": "Save the cluster, and restore it.",
            "fork": "Start a copy of the cluster under a new NAME.",
            "service": "Let systemd start the cluster at each boot.",
            "doctor": "Check whether this machine can run containers.",
        },
    ),
    "debugging": (
        "Debugging Commands",
        {
            "logs": "Print the log of an actor.",
            "history": "Show who changed an object, when and how.",
            "trace": "Show what happened because of a change.",
            "call": "Call a bus method of an actor, or list its methods.",
            "tap": "Print the events that actors publish on the bus.",
            "ui": "Serve a web dashboard for the cluster.",
            "kill": "Send a signal to an actor's process.",
            "chaos": "Inject faults into the cluster or your application.",
            "explore": "Find the faults that an operator does not survive.",
            "time": "Show or advance the time of a simulated cluster.",
            "shell": "Run a command in the Pod network, or inside a node.",
        },
    ),
    "nodes": (
        "Node Commands",
        {
            "node": "List, add, remove and drain nodes.",
            "member": "Manage the members of the datastore.",
            "bundle": "Manage the credentials that other machines join with.",
            "image": "Build, import, list and remove the nodes' images.",
        },
    ),
    "keys": (
        "Key Commands",
        {
            "kubeconfig": "Print the administrator's kubeconfig.",
            "certs": "Check and renew certificates.",
            "encryption": "Manage encryption at rest for Secrets.",
        },
    ),
    "program": (
        "Other Commands",
        {
            "kind": "Manage clusters with kind's commands and config files.",
            "envtest": "Run envtest suites on Kubus.",
            "examples": "Copy the examples into DIRECTORY (default: ./examples).",
            "version": "Print the versions of Kubus, its Kubernetes API, and Python.",
            "completion": "Print a completion script for the shell.",
        },
    ),
}
COMMANDS = {name: folder for folder, (_, names) in COMMAND_GROUPS.items() for name in names}
# Commands that users know from kind, k3d and minikube. An alias runs its equivalent, and a suggestion only names it.
ALIASES = {"start": ("up", "--detach"), "stop": ("down",)}
SUGGESTIONS = {"create": "up", "delete": "down --purge", "get": "list", "load": "image import", "ls": "list"}


class LazyCommandGroup(click.Group):
    """A group whose commands are imported on demand."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in COMMANDS:
            return None
        from kubus.cli.parameter_types import refuse_empty_values

        module = importlib.import_module(f"kubus.cli.{COMMANDS[cmd_name]}.{cmd_name}")
        command: click.Command = module.command
        command.short_help = COMMAND_GROUPS[COMMANDS[cmd_name]][1][cmd_name]  # for shell completion
        refuse_empty_values(command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the list of commands in the help text, with a heading for each category."""
        for heading, summaries in COMMAND_GROUPS.values():
            with formatter.section(heading):
                formatter.write_dl(list(summaries.items()))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        args = [*ALIASES.get(args[0], args[:1]), *args[1:]]
        ctx.meta[ARGUMENTS_KEY], ctx.meta[ROUTER_KEY] = args, _run_in_containers
        try:
            return super().resolve_command(ctx, args)
        except click.UsageError as error:
            import difflib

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
    cls=LazyCommandGroup, context_settings={"help_option_names": ["-h", "--help"]}, epilog=exits.EXIT_STATUS_HELP
)
@click.option(
    "--version", is_flag=True, expose_value=False, callback=_print_version, help="Print the versions and exit."
)
def kubus() -> None:
    """Run and manage a Kubus cluster: Kubernetes as a multiprocess actor system."""
    if os.environ.get("NO_COLOR"):  # https://no-color.org
        click.get_current_context().color = False


def main() -> None:
    """Entry point of the console script."""
    python_gc.tune_for_command()
    if sys.platform == "darwin":  # 256 files are too few even for a client with a connection to each actor
        from kubus.runtime.process.open_files import raise_open_files_limit

        raise_open_files_limit()
    try:
        kubus.main(prog_name="kubus")
    except BrokenPipeError:  # as in `kubus logs x | head`
        sys.stderr.close()
        sys.exit(exits.OK)
    except PermissionError as error:
        if error.filename is None:
            raise
        sys.stderr.write(f"kubus: cannot access {error.filename}: {error.strerror}\n")
        sys.exit(exits.FAILURE)
    except OSError as error:
        from kubus.runtime.system.full_disk import is_disk_full_error

        if not is_disk_full_error(error):
            raise
        sys.stderr.write(f"kubus: {error if error.filename else 'cannot write the output: no space left on device'}\n")
        os._exit(exits.FAILURE)  # skips the flush at exit, which would fail again


if __name__ == "__main__":
    main()
