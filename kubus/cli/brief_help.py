"""The `--help` of a command with many options. The reference has what it omits.

In any command's docstring, a form feed ends the part that `--help` shows.
"""

import textwrap
from collections.abc import Collection, Mapping
from typing import Any

import click

from kubus.cli.overview import HELP_COLUMNS, REFERENCE_NOTE


class BriefCommand(click.Command):
    """Shows the first sentence about each `common` option, and only the names of the others and of the `values`."""

    def __init__(
        self, *arguments: Any, common: Collection[str], values: Mapping[str, str] | None = None, **options: Any
    ) -> None:
        super().__init__(*arguments, **options)
        self.epilog = REFERENCE_NOTE
        self.common, self.values = common, values or {}

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        rows, others = [], []
        for parameter in self.get_params(ctx):
            if isinstance(parameter, click.Option) and (record := parameter.get_help_record(ctx)):
                if (name := max(parameter.opts, key=len)) in self.common:
                    rows.append((record[0], record[1].partition("  [")[0].partition(". ")[0].removesuffix(".") + "."))
                elif name != "--help":
                    others.append(name)
        with formatter.section("Options"):
            formatter.write_dl(rows)
        for heading, names in {"More options": ", ".join(others), **self.values}.items():
            with formatter.section(heading):
                lines = textwrap.wrap(names, min(formatter.width, HELP_COLUMNS) - 2, break_on_hyphens=False)
                formatter.write("".join(f"  {line}\n" for line in lines))
