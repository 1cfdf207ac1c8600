"""`kubus completion`: a script that lets the shell complete commands and options."""

import click

from kubus.cli.shared_options import echo


@click.command("completion")
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def command(shell: str) -> None:
    """Print a completion script for the shell.

    To enable completion in bash, run `source <(kubus completion bash)`.
    """
    from click.shell_completion import get_completion_class

    from kubus.cli.root import kubus

    kind = get_completion_class(shell)
    assert kind is not None, "click has no completion script for this shell"
    echo(kind(kubus, {}, "kubus", "_KUBUS_COMPLETE").source())
