"""The shell script that provides `kubus kind` under the name `kind`."""

import os
import shlex
import sys
from pathlib import Path

HEADER = b"#!/bin/sh\n# Created by Kubus as a replacement for kind.\n"


def script() -> bytes:
    return HEADER + _last_line()


def script_for_suite(users_kind: str | None, marker: Path) -> bytes:
    """Return a script that gives way to the user's kind as soon as the suite creates a cluster or a node image.

    That suite wants a cluster of that program, and its further commands are meant for that cluster.
    """
    if users_kind is None:
        return script()
    program, flag = shlex.quote(os.path.abspath(users_kind)), shlex.quote(str(marker))
    lines = f'case " $* " in *" create "* | *" build "*) : >{flag} ;; esac\n[ ! -e {flag} ] || exec {program} "$@"\n'
    return HEADER + os.fsencode(lines) + _last_line()


def _last_line() -> bytes:
    """With -P, a Python file in the working directory cannot shadow a module."""
    return os.fsencode(f'exec {shlex.quote(sys.executable)} -P -m kubus.cli.main kind "$@"\n')
