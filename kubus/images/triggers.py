"""Parse ONBUILD triggers: instructions stored in an image that run right after FROM in builds based on it."""

import re
from dataclasses import replace

from e2b_dockerfile_utils import DockerfileInstruction, DockerfileSyntaxError, parse_dockerfile_ast

from kubus.images.errors import BuildError

ONBUILD = "ONBUILD"
ONBUILD_CONFIG_KEY = "OnBuild"  # key of the triggers in the image config
FORBIDDEN_TRIGGERS = ("FROM", "MAINTAINER")
ONBUILD_PREFIX_PATTERN = re.compile(rf"\s*{ONBUILD}\s*", re.I)


def trigger_text(step: DockerfileInstruction) -> str:
    """Return the trigger text that an image stores for an ONBUILD instruction."""
    return ONBUILD_PREFIX_PATTERN.sub("", step.original, count=1)


def parse_trigger(text: str, line: int) -> DockerfileInstruction:
    """Parse a stored trigger as an instruction at line number `line`. Raises BuildError if it is invalid."""
    if not text.strip():
        raise BuildError(f"{ONBUILD} requires at least one argument")
    try:
        found = parse_dockerfile_ast(text).instructions
    except DockerfileSyntaxError as error:
        raise BuildError(f"{ONBUILD}: {str(error).partition(': ')[2]}") from error
    except RecursionError as error:
        raise BuildError(f"{ONBUILD}: a JSON array is nested too deeply") from error
    if len(found) != 1:
        raise BuildError(f"{ONBUILD}: the trigger must be a single instruction")
    if found[0].name == ONBUILD:
        raise BuildError("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")
    if found[0].name in FORBIDDEN_TRIGGERS:
        raise BuildError(f"{found[0].name} isn't allowed as an ONBUILD trigger")
    return replace(found[0], start_line=line, end_line=line)
