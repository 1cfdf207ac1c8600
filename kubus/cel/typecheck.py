"""Compile expressions against declared types, which finds mistakes when a rule is created instead of when it runs."""

from collections.abc import Mapping

from kubus.cel.compiler.static_types import from_declared
from kubus.cel.declared import Declared
from kubus.cel.environment import Environment


def checking_environment(variables: Mapping[str, Declared]) -> Environment:
    """Return an environment that type-checks against these variables."""
    return Environment({name: from_declared(value) for name, value in variables.items()}, is_new=True)
