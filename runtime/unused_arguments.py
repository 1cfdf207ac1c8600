"""Warns about an argument that has no effect, without breaking a program that has always passed it."""

import warnings


def warn_unused(message: str) -> None:
    """Issue a UserWarning. If a filter turns warnings into errors, the warning is only shown.

    Earlier releases accepted the argument in silence, and many test suites run with `-W error`.
    """
    try:
        warnings.warn(message, stacklevel=2)
    except UserWarning as warning:
        warnings.showwarning(warning, UserWarning, "kubus", 0)
