"""Validate individual instructions before a build starts. Values with variables are validated when they run."""

import re
import signal
from collections.abc import Callable
from typing import Any

from e2b_dockerfile_utils import DockerfileInstruction, parse_heredoc

from kubus.api.durations import parse_duration_ns
from kubus.images.errors import BuildError
from kubus.images.mounts import Mount, parse_mount, parse_mount_options
from kubus.images.permissions import parse_mode
from kubus.images.triggers import ONBUILD, parse_trigger, trigger_text
from kubus.images.urls import url_sources

DURATION_FLAGS = {
    "interval": "Interval",
    "timeout": "Timeout",
    "start-period": "StartPeriod",
    "start-interval": "StartInterval",
}
FLAGS_BY_INSTRUCTION = {
    "FROM": {"platform"},
    "COPY": {"chown", "chmod", "link", "from", "exclude", "parents"},
    "ADD": {"chown", "chmod", "link", "exclude", "checksum", "unpack"},
    "RUN": {"mount", "network", "security"},
    "HEALTHCHECK": {*DURATION_FLAGS, "retries"},
}
BOOLEAN_FLAGS = ("link", "parents", "unpack")
REPEATABLE_FLAGS = ("mount", "exclude")
RUN_NETWORK_MODES = ("default", "none", "host")
STAGE_NAME_PATTERN = re.compile(r"[a-z][a-z0-9_.-]*", re.I | re.A)  # a name after AS
ALLOW_NO_ARGUMENTS = ("CMD", "ENTRYPOINT")
MIN_DURATION_NS = 10**6  # of a HEALTHCHECK option other than 0, as in Docker
SIGNAL_PATTERN = re.compile(
    r"(?:SIG)?([A-Z][A-Z0-9]*)|(?:SIG)?RT(?:MIN\+|MAX-)(?:[1-9]|1[0-5])|[1-9]|[1-5][0-9]|6[0-4]"
)


def validate_instruction(step: DockerfileInstruction) -> None:
    """Validate one instruction. Raises BuildError if it is invalid or unsupported."""
    if step.name == ONBUILD:
        validate_instruction(parse_trigger(trigger_text(step), step.start_line))
        return
    _check_flags(step)
    if not step.args and step.name not in ALLOW_NO_ARGUMENTS:
        raise BuildError(f"{step.name} requires at least one argument")
    if any("\0" in word or re.search("[\ud800-\udfff]", word) for word in step.args):
        raise BuildError(f"{step.name} has a JSON escape sequence that is not a valid character")
    if step.name == "FROM":
        _validate_from(step.args)
    elif step.name in ("ADD", "COPY"):
        _validate_copy(step)
    elif step.name == "RUN":
        _validate_run(step)
    elif step.name == "HEALTHCHECK":
        parse_healthcheck(step)
    elif step.name == "SHELL" and not step.json:
        raise BuildError("SHELL requires the arguments to be in JSON form")
    elif step.name == "ARG" and any(word.startswith("=") for word in step.args):
        raise BuildError("ARG names can not be blank")


def _check_flags(step: DockerfileInstruction) -> None:
    seen = set[str]()
    for flag in step.flags:
        name, has_value, value = flag.removeprefix("--").partition("=")
        if name not in FLAGS_BY_INSTRUCTION.get(step.name, ()):
            raise BuildError(f"{step.name} --{name} is not supported")
        if name in seen and name not in REPEATABLE_FLAGS:
            raise BuildError(f"duplicate flag specified: --{name}")
        if name not in BOOLEAN_FLAGS and not has_value:
            raise BuildError(f"missing a value on flag: --{name}")
        if name in BOOLEAN_FLAGS and has_value and value.lower() not in ("true", "false"):
            raise BuildError(f"expecting boolean value for flag {name}, not: {value}")
        seen.add(name)


def _validate_from(words: list[str]) -> None:
    if len(words) not in (1, 3) or (len(words) == 3 and words[1].upper() != "AS"):
        raise BuildError("FROM requires either one or three arguments")
    if len(words) == 3 and not STAGE_NAME_PATTERN.fullmatch(words[2]):
        reason = "name can't start with a number or contain symbols"
        raise BuildError(f'invalid name for build stage: "{words[2]}", {reason}')


def _validate_copy(step: DockerfileInstruction) -> None:
    if len(step.args) < 2:
        reason = "requires at least two arguments, but only one was provided"
        raise BuildError(f"{step.name} {reason}. Destination could not be determined")
    if step.heredocs and is_heredoc(step.args[-1]):
        raise BuildError(f"{step.name} cannot accept a heredoc as a destination")
    if "$" not in (mode := parse_flags(step).get("chmod", "")):
        parse_mode(mode)
    if step.name == "ADD" and "$" not in step.original:
        url_sources(step.args[:-1], parse_flags(step).get("checksum", ""))


def _validate_run(step: DockerfileInstruction) -> None:
    for text in flag_values(step, "mount"):
        (parse_mount_options if "$" in text else parse_mount)(text)
    flags = parse_flags(step)
    if flags.get("network", "default") not in RUN_NETWORK_MODES:
        raise BuildError(f"invalid network mode {flags['network']!r}")
    if flags.get("security", "sandbox") != "sandbox":
        raise BuildError(f"RUN --security={flags['security']} is not supported")


def is_heredoc(word: str) -> bool:
    try:
        return parse_heredoc(word) is not None
    except ValueError:  # an unclosed quote
        return False


def parse_healthcheck(step: DockerfileInstruction) -> dict[str, Any]:
    """Return a HEALTHCHECK as the image config stores it. Raises BuildError."""
    kind, command, flags = step.args[0].upper(), step.args[1:], parse_flags(step)
    if kind == "NONE":
        if command or flags:
            raise BuildError("HEALTHCHECK NONE takes no arguments")
        return {"Test": [kind]}
    if kind != "CMD":
        raise BuildError(f'Unknown type "{kind}" in HEALTHCHECK (try CMD)')
    if not command:
        raise BuildError("Missing command after HEALTHCHECK CMD")
    retries = flags.get("retries") or "0"
    if not re.fullmatch("[0-9]{1,9}", retries):
        raise BuildError(f"--retries={retries} is not a non-negative integer")
    numbers = {key: _parse_duration_ns(name, flags.get(name) or "0") for name, key in DURATION_FLAGS.items()}
    numbers["Retries"] = int(retries)
    return {"Test": ["CMD" if step.json else "CMD-SHELL", *command]} | {key: n for key, n in numbers.items() if n}


def _parse_duration_ns(flag: str, text: str) -> int:
    try:
        total = parse_duration_ns(text)
    except ValueError:
        total = -1
    if total and total < MIN_DURATION_NS:
        raise BuildError(f"--{flag}={text} is not a duration of at least 1ms, such as 30s or 1m30s")
    return total


def check_stop_signal(text: str) -> None:
    """Raise BuildError if the argument of STOPSIGNAL is not a valid signal."""
    match = SIGNAL_PATTERN.fullmatch(text.upper())
    if match is None or (match[1] and f"SIG{match[1]}" not in signal.Signals.__members__):
        raise BuildError(f"invalid signal: {text}")


def parse_flags(step: DockerfileInstruction) -> dict[str, str]:
    """Return an instruction's flags by name, for example {"chown": "1:2"} for `--chown=1:2`."""
    pairs = (flag.removeprefix("--").partition("=") for flag in step.flags)
    return {name: value for name, _, value in pairs}


def is_flag_enabled(step: DockerfileInstruction, name: str, *, default: bool = False) -> bool:
    """Return whether a boolean flag of a Dockerfile instruction is enabled."""
    value = parse_flags(step).get(name)
    return default if value is None else value.lower() != "false"


def flag_values(step: DockerfileInstruction, name: str) -> list[str]:
    """Return all values of a repeatable flag."""
    prefix = f"--{name}="
    return [flag.removeprefix(prefix) for flag in step.flags if flag.startswith(prefix)]


def parse_mounts(step: DockerfileInstruction, expanded: Callable[[str], str]) -> list[Mount]:
    """Parse the `--mount` flags of a RUN instruction. Raises BuildError if one is invalid."""
    return [parse_mount(text, expanded) for text in flag_values(step, "mount")]
