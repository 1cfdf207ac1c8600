"""`kubus up --detach`: runs the supervisor as a daemon and prints its reports until the cluster is ready."""

import logging
import os
import sys

from kubus.cluster import exits
from kubus.cluster.up.bringup import SUPERVISOR_TITLE, serve
from kubus.cluster.up.options import UpOptions
from kubus.cluster.up.report import ConsoleReport, PipeReport, relay_reports
from kubus.runtime.process.forking import continue_child


def run_detached(options: UpOptions, console: ConsoleReport) -> int:
    """Run the supervisor as a daemon. Return an exit status as soon as the cluster is ready or has failed."""
    reader, writer = os.pipe()
    sys.stdout.flush()
    sys.stderr.flush()
    if os.fork() == 0:
        os.close(reader)
        _run_daemon(options, writer)
    os.close(writer)
    try:
        with os.fdopen(reader) as lines:
            if relay_reports(lines, console):
                return exits.OK
    except KeyboardInterrupt:
        console.failed("the cluster is still starting in the background; stop it with `kubus down`", exits.INTERRUPTED)
    if console.status == exits.OK:
        console.has_logs = True
        console.failed("the supervisor exited before the cluster was ready", exits.FAILURE)
    return console.status


def _run_daemon(options: UpOptions, writer: int) -> None:
    status = exits.FAILURE
    try:
        os.setsid()
        os.chdir("/")
        _detach_from_terminal()
        status = continue_child(SUPERVISOR_TITLE, [writer], _serve, options, writer)
    except OSError as error:
        PipeReport(writer).failed(f"cannot start the supervisor: {error}", status)
    finally:
        os._exit(status)


def _serve(options: UpOptions, writer: int) -> int:
    try:
        return serve(options, PipeReport(writer))
    except Exception as error:
        PipeReport(writer).failed(f"broken: {error!r}", exits.FAILURE)
        logging.getLogger("kubus").exception("the supervisor failed with an unexpected error")
        return exits.FAILURE


def _detach_from_terminal() -> None:
    sys.stderr = sys.__stderr__  # a command's --quiet does not apply to the supervisor's log
    nothing = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(nothing, descriptor)
    os.close(nothing)
