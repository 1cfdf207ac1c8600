"""The shell script that provides `kubus kind` under the name `kind`."""

import os
import shlex
import sys

HEADER = b"#!/bin/sh\n# Created by Kubus as a replacement for kind.\n"


def script() -> bytes:
    """With -P, a Python file in the working directory cannot shadow a module."""
    return HEADER + os.fsencode(f'exec {shlex.quote(sys.executable)} -P -m kubus.cli.main kind "$@"\n')
