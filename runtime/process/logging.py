"""Structured logging. An actor writes one JSON line per event to stderr, which is redirected to its log file."""

import logging
import select
import sys
from collections.abc import MutableMapping
from functools import partial
from pathlib import Path
from typing import Any, TextIO, cast

from kubus.runtime.advice import address_commands, data_dir_selection
from kubus.runtime.system.full_disk import FullDiskTolerantLog

# Keep structlog from importing rich, which costs 3.5 MB per process and only colours tracebacks.
_imported = sys.modules.setdefault("rich", None)  # type: ignore[arg-type]  # None: importing it fails
import structlog  # noqa: E402

if _imported is None:
    del sys.modules["rich"]

get_logger = structlog.get_logger  # for other modules, whose own import of structlog would load rich

LEVELS = {"debug": logging.DEBUG, "info": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR}


class _LoggerFactory(structlog.WriteLoggerFactory):
    def __init__(self, out: TextIO) -> None:
        super().__init__(cast(TextIO, FullDiskTolerantLog(out)))
        self._out = out

    def is_blocked(self) -> bool:
        try:
            return not select.select([], [self._out], [], 0)[1]
        except ValueError:  # a stream in memory has no file descriptor
            return False


def configure_logging(
    level: str = "info", stream: TextIO | None = None, *, console: bool = False, data_dir: Path | None = None
) -> None:
    """Send log lines to `stream` (stderr by default), as JSON or, with `console`, in a human-readable format.

    The commands that log lines suggest select the cluster in `data_dir`.
    """
    out = stream or sys.stderr
    renderer: Any = structlog.dev.ConsoleRenderer(colors=False) if console else structlog.processors.JSONRenderer()
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            structlog.processors.format_exc_info,
            partial(_address_commands, data_dir_selection(data_dir) if data_dir else ""),
            renderer,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(LEVELS[level]),
        logger_factory=_LoggerFactory(out),
        cache_logger_on_first_use=False,
    )
    logging.basicConfig(stream=out, level=logging.WARNING, format="%(levelname)s %(name)s %(message)s", force=True)


def _address_commands(selection: str, logger: Any, method: str, event: MutableMapping[str, Any]) -> Any:
    for key, value in event.items():
        if isinstance(value, str) and "`kubus " in value:
            event[key] = address_commands(value, selection)
    return event


def is_blocked() -> bool:
    """Return whether the next log line would stop this process, because its pipe or terminal is not being read."""
    out = structlog.get_config()["logger_factory"]
    return isinstance(out, _LoggerFactory) and out.is_blocked()


def actor_logger(actor: str) -> Any:
    """Return a logger that adds the actor's name to every line."""
    return structlog.get_logger().bind(actor=actor)
