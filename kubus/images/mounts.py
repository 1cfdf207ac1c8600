"""Parse and validate the options of `RUN --mount`. SSH agent mounts are not supported."""

import csv
import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from kubus.images.errors import BuildError
from kubus.images.layers import Layer
from kubus.images.permissions import OCTAL_MODE_PATTERN

BIND, CACHE, TMPFS, SECRET = "bind", "cache", "tmpfs", "secret"
BIND_SOURCE_NAME = "bound"  # name of the bind mount's source inside its temporary layer
SECRETS_DIR = "/run/secrets"  # default directory for secrets without a target
OPTION_ALIASES = {"src": "source", "dst": "target", "destination": "target", "ro": "readonly", "rw": "readwrite"}
OPTIONS_BY_TYPE = {
    BIND: {"from", "source"},
    CACHE: {"id", "sharing", "mode", "uid", "gid"},
    TMPFS: {"size"},
    SECRET: {"id", "source", "env", "required", "mode", "uid", "gid"},
}
COMMON_OPTIONS = {"type", "target", "readonly", "readwrite"}
SHARED, PRIVATE, LOCKED = "shared", "private", "locked"
SIZE_PATTERN = re.compile(r"(\d{1,15}(?:\.\d+)?) ?([kmgt]?)(?:i?b)?", re.I | re.A)
SHIFT_BY_UNIT = {"": 0, "k": 10, "m": 20, "g": 30, "t": 40}
BOOLEAN_OPTIONS = ("readonly", "readwrite", "required")
ID_PATTERN = re.compile("[0-9]{1,9}|[0-3][0-9]{9}")
BOOLEAN_PATTERN = re.compile("true|false|[tf10]", re.I)
PATTERN_BY_OPTION = {
    "size": SIZE_PATTERN,
    "mode": OCTAL_MODE_PATTERN,
    "uid": ID_PATTERN,
    "gid": ID_PATTERN,
} | dict.fromkeys(BOOLEAN_OPTIONS, BOOLEAN_PATTERN)


@dataclass(frozen=True)
class Mount:
    """A parsed `--mount`. `content` holds the files of a bind mount.

    `target` is empty for a secret that is exposed only as an environment variable.
    """

    kind: str
    target: str
    is_readonly: bool
    options: Mapping[str, str] = field(default_factory=dict)
    content: Layer | None = None


def parse_mount_options(text: str) -> dict[str, str]:
    """Return the options of `--mount`, which are a CSV record, by their canonical names. Raises BuildError."""
    try:
        record = next(csv.reader([text], strict=True), [])
    except csv.Error as error:
        raise BuildError(f"--mount: {error}") from error
    fields = {}
    for each in record:
        name, has_value, value = each.partition("=")
        name = OPTION_ALIASES.get(name.lower(), name.lower())
        if not has_value and name not in BOOLEAN_OPTIONS:
            raise BuildError(f"--mount: invalid field '{each}' must be a key=value pair")
        fields[name] = value if has_value else "true"
    return fields


def parse_mount(text: str, expanded: Callable[[str], str] = str) -> Mount:
    """Parse and validate a `--mount`. All values except `from` may contain variables. Raises BuildError."""
    options = {name: value if name == "from" else expanded(value) for name, value in parse_mount_options(text).items()}
    options |= {name: options[name].lower() for name in ("type", "sharing") if name in options}
    kind = options.get("type", BIND)
    if kind not in OPTIONS_BY_TYPE:
        raise BuildError(f"--mount: type={kind} is not supported; use one of {', '.join(OPTIONS_BY_TYPE)}")
    if unknown := options.keys() - OPTIONS_BY_TYPE[kind] - COMMON_OPTIONS:
        raise BuildError(f"--mount: {min(unknown)} is not supported for type={kind}")
    if kind == SECRET:
        options = _with_secret_defaults(options)
    elif not options.get("target"):
        raise BuildError("--mount: a target is required")
    if options.get("sharing", SHARED) not in (SHARED, PRIVATE, LOCKED):
        raise BuildError(f"--mount: unsupported sharing value {options['sharing']!r}")
    for name, value in options.items():
        if name in PATTERN_BY_OPTION and not PATTERN_BY_OPTION[name].fullmatch(value):
            raise BuildError(f"--mount: invalid value for {name}: {value}")
    is_readonly = kind in (BIND, SECRET)
    for name in options:  # the last one wins
        if name in ("readonly", "readwrite"):
            is_readonly = is_option_true(options, name) == (name == "readonly")
    if kind == SECRET and not is_readonly:
        raise BuildError("--mount: a secret cannot be writable")
    return Mount(kind, options["target"], is_readonly, options)


def _with_secret_defaults(options: Mapping[str, str]) -> dict[str, str]:
    """Return a secret mount's options with defaults for a missing `id` or `target`."""
    if options.get("source") and options.get("id"):
        raise BuildError("--mount: both source and id can't be set")
    target = options.get("target", "")
    name = options.get("source") or options.get("id") or posixpath.basename(target)
    if not name:
        raise BuildError("--mount: a secret requires an id or a target")
    if not target and not options.get("env"):
        target = f"{SECRETS_DIR}/{posixpath.basename(name)}"
    return {**options, "id": name, "target": target}


def is_option_true(options: Mapping[str, str], name: str) -> bool:
    return options.get(name, "").lower() in ("true", "t", "1")


def int_mount_option(mount: Mount, name: str, default: int, base: int = 10) -> int:
    return int(mount.options[name], base) if name in mount.options else default


def tmpfs_size_bytes(mount: Mount) -> int:
    """Return the size limit of a tmpfs, or 0 for the kernel's default."""
    found = SIZE_PATTERN.fullmatch(mount.options.get("size", "0"))
    assert found is not None, "parse_mount has validated the size"
    return int(float(found[1]) * 2 ** SHIFT_BY_UNIT[found[2].lower()])
