"""`kubus version`: print the versions of Kubus, Kubernetes and Python."""

import platform

import click

from kubus.api import features
from kubus.cli.shared_options import echo
from kubus.runtime.release import VERSION


@click.command("version")
def command() -> None:
    """Print the versions of Kubus, its Kubernetes API, and Python."""
    echo(f"kubus {VERSION}\nkubernetes v{features.DEFAULT_VERSION}\npython {platform.python_version()}")
