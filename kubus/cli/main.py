"""The entry point of `kubus`. It imports click only for a command, because that takes longer than starting Python."""

import errno
import os
import sys

from kubus.cli import overview
from kubus.cluster import exits
from kubus.runtime.process import python_gc

# These commands talk only to the bus and to Unix sockets, and run no code of the user.
COMMANDS_WITHOUT_TLS = frozenset({"status", "call", "kill"})


def main() -> None:
    """Entry point of the console script."""
    python_gc.tune_for_command()
    if sys.platform == "darwin":  # 256 files are too few even for a client with a connection to each actor
        from kubus.runtime.process.open_files import raise_open_files_limit

        raise_open_files_limit()
    try:
        _run_command_line()
    except KeyboardInterrupt:  # during the imports
        sys.exit(exits.INTERRUPTED)
    except BrokenPipeError:  # as in `kubus logs x | head`
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # the flush at exit would fail again
        sys.stderr.close()
        sys.exit(exits.OK)
    except PermissionError as error:
        if error.filename is None:
            raise
        _exit_for_inaccessible_file(error)
    except OSError as error:
        from kubus.runtime.system.full_disk import is_disk_full_error

        if not is_disk_full_error(error):
            if error.errno not in (errno.ELOOP, errno.EIO, errno.EISDIR) or error.filename is None:
                raise
            _exit_for_inaccessible_file(error)
        sys.stderr.write(f"kubus: {error if error.filename else 'cannot write the output: no space left on device'}\n")
        os._exit(exits.FAILURE)  # skips the flush at exit, which would fail again


def _exit_for_inaccessible_file(error: OSError) -> None:
    sys.stderr.write(f"kubus: cannot access {error.filename}: {error.strerror}\n")
    sys.exit(exits.FAILURE)


def _run_command_line() -> None:
    if len(sys.argv) == 2 and sys.argv[1] in overview.HELP_OPTIONS:
        print(overview.format_help(), flush=True)
        return
    if not COMMANDS_WITHOUT_TLS.isdisjoint(sys.argv[1:2]):
        _import_traceback_without_colors()
        _import_asyncio_without_tls()
    from kubus.cli.root import kubus

    kubus.main(prog_name="kubus")


def _import_traceback_without_colors() -> None:
    """Load the color themes only if a traceback is printed, as Python 3.15 does. They take 4% of `kubus status`."""
    if sys.version_info < (3, 15) and "_colorize" not in sys.modules:
        deferred = sys.modules["_colorize"] = type(sys)("_colorize")
        try:
            import traceback  # noqa: F401
        finally:
            del sys.modules["_colorize"]
        vars(deferred)["__getattr__"] = lambda name: getattr(__import__("_colorize"), name)


def _import_asyncio_without_tls() -> None:
    """Import asyncio as a Python without OpenSSL does, which saves a quarter of its cost. `ssl` stays usable."""
    if "ssl" not in sys.modules:
        sys.modules["ssl"] = None  # type: ignore[assignment]  # makes its import fail
        try:
            import asyncio  # noqa: F401
        finally:
            del sys.modules["ssl"]


if __name__ == "__main__":
    main()
