"""Progress reports of `kubus up`.

With --detach, the supervisor writes its reports to a pipe as JSON lines, and the foreground process prints them.

A terminal shows the phases of the start as steps, and a log gets a line for each actor. Color is used only on a
terminal, and never with NO_COLOR (https://no-color.org).
"""

import json
import os
import shlex
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO, Any, Protocol

from kubus import progress
from kubus.cluster import exits
from kubus.cluster.machine import kubectl
from kubus.cluster.named_clusters import address_cluster
from kubus.runtime.printable import printable_lines, terminal_columns, wrap
from kubus.runtime.system.full_disk import is_disk_full_error

LOGS_ADVICE = "\nThe logs are in"  # begins the last line of a failure
UNPRINTED_STATES = frozenset({"starting", "stopping", "stopped"})  # states that are not printed
STATE_SYMBOLS = {
    "serving": ("✓", "32"),
    "failed": ("✗", "31"),
    "killed": ("!", "33"),
    "unhealthy": ("!", "33"),
    "exited": ("!", "33"),
}
ASCII_SYMBOLS = {"✓": "+", "✗": "x", "!": "!"}  # for terminals without Unicode


class ProgressReport(Protocol):
    """A destination for progress reports. `facts` holds the named values of the final summary.

    A note is something that the user should know. Progress is a routine step, which a quiet report omits. A phase lasts
    until the next one or the result, and may wait for `actors` to serve.
    """

    def note(self, text: str) -> None: ...
    def progress(self, text: str) -> None: ...
    def phase(self, title: str, actors: Sequence[str] = ()) -> None: ...
    def actor(self, name: str, what: str, detail: str) -> None: ...
    def ready(self, facts: dict[str, str]) -> None: ...
    def failed(self, message: str, status: int) -> None: ...


class ConsoleReport:
    """Prints the progress of `kubus up` to the console. `status` is the exit status of the last failure."""

    def __init__(self, out: IO[str] | None = None):
        self._out = out or sys.stdout
        self._coloured = self._out.isatty() and not os.environ.get("NO_COLOR")
        self._unicode = "utf" in (getattr(self._out, "encoding", "") or "").lower()
        self.phases = progress.Phases()
        self._awaited: list[str] = []
        self.status = 0
        self.is_ready = False
        self.is_quiet = False
        self.has_logs = False  # whether the start has come far enough to write any
        self.keeps_failed_cluster = True  # if not, the caller removes the cluster and its logs after a failure
        self.data_dir: Path | None = None  # the cluster that the commands in messages select
        self.on_running: Callable[[], None] = lambda: None  # called when startup ends with a running cluster

    def note(self, text: str) -> None:
        self._print(printable_lines(text))

    def progress(self, text: str) -> None:
        if not self.is_quiet:
            self._print(text)

    def phase(self, title: str, actors: Sequence[str] = ()) -> None:
        self.phases.current.detail, self._awaited = "", list(actors)
        self.phases.begin(title, len(actors) or None)

    def actor(self, name: str, what: str, detail: str) -> None:
        self.has_logs = True
        if what == "serving" and name in self._awaited:
            self._awaited.remove(name)
            self.phases.current.advance()
            self.phases.current.detail = next(iter(self._awaited), "")
        if what in UNPRINTED_STATES or (what == "serving" and not self.is_ready and progress.can_redraw()):
            return
        mark, colour = STATE_SYMBOLS.get(what, ("·", "0"))
        if not self._unicode:
            mark = ASCII_SYMBOLS.get(mark, "-")
        if self._coloured:
            mark = f"\x1b[{colour}m{mark}\x1b[0m"
        self.progress(f"  {mark} {name:<24} {what:<10} {printable_lines(detail)}".rstrip())

    def ready(self, facts: dict[str, str]) -> None:
        self.is_ready = True
        self.phases.close()
        self.on_running()
        self.progress(f"\nReady in {facts['seconds']} s: {facts['server']}, {facts['nodes']}.")
        if notice := facts.get("notice"):
            self.note(notice)
        if facts["kubeconfig"]:
            self.progress(f"\n    export KUBECONFIG={shlex.quote(facts['kubeconfig'])}\n    kubectl get nodes\n")
            if kubectl.is_outside_path():
                self.progress("kubectl is not on your PATH. Run `kubus kubectl` in its place, with the same arguments.")

    def failed(self, message: str, status: int) -> None:
        self.status = status
        self.phases.fail()
        if status == exits.NOT_READY:
            self.on_running()
        has_logs = status == exits.NOT_READY or (status == exits.FAILURE and self.has_logs)
        if has_logs and self.data_dir and self.keeps_failed_cluster:
            message += f"{LOGS_ADVICE} {self.data_dir / 'logs'}."
            message += " Startup continues; stop the cluster with `kubus down`." if status == exits.NOT_READY else ""
        self._write_line(printable_lines(f"kubus: {message}"), sys.stderr)

    def _print(self, line: str) -> None:
        try:
            self._write_line(line, self._out)
        except BrokenPipeError:  # the cluster keeps running if the reader exits, as in `kubus up | head`
            self._out = open(os.devnull, "w")  # noqa: SIM115 - lives as long as the report

    def _write_line(self, line: str, out: IO[str]) -> None:
        try:
            line = line if self.data_dir is None else address_cluster(line, self.data_dir)
            print(wrap(line, terminal_columns(out)), file=progress.sharing(out), flush=True)
        except OSError as error:
            if not is_disk_full_error(error):  # if the output's disk is full, drop the line and keep running
                raise


class PipeReport:
    """Writes the progress of `kubus up` to a pipe as JSON lines, until the reader closes the pipe."""

    def __init__(self, descriptor: int):
        self._descriptor = descriptor

    def note(self, text: str) -> None:
        self._send("note", text)

    def progress(self, text: str) -> None:
        self._send("progress", text)

    def phase(self, title: str, actors: Sequence[str] = ()) -> None:
        self._send("phase", title, actors)

    def actor(self, name: str, what: str, detail: str) -> None:
        self._send("actor", name, what, detail)

    def ready(self, facts: dict[str, str]) -> None:
        self._send("ready", facts)

    def failed(self, message: str, status: int) -> None:
        self._send("failed", message, status)

    def close(self) -> None:
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _send(self, kind: str, *arguments: Any) -> None:
        if self._descriptor < 0:
            return
        try:
            os.write(self._descriptor, json.dumps([kind, *arguments]).encode() + b"\n")
        except BrokenPipeError:
            self.close()


def relay_reports(lines: IO[str], report: ConsoleReport) -> bool:
    """Print the progress that the detached supervisor sends, until startup ends. Return whether it succeeded."""
    for line in lines:
        kind, *arguments = json.loads(line)
        getattr(report, kind)(*arguments)
        if kind in ("ready", "failed"):
            return kind == "ready"
    return False
