"""Saves the plan and the results of an unfinished exploration, so that the same command continues it."""

import hashlib
import itertools
import os
import re
import shutil
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from pathlib import Path

import msgspec

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.explore.faults import Fault
from kubus.explore.report import Report
from kubus.path_checks import is_regular_file
from kubus.runtime.system.files import atomic_write

MAX_FILES = 50_000  # take about a second to list; with more, an exploration always starts anew
MAX_SCRIPT_BYTES = 64 * 1024  # a larger file is no wrapper of another program
_SOURCE = re.compile(r"\.(go|mod|py|sh|java|kt|class|jar|rs|cs|dll|rb|[jt]s|ya?ml|toml|ini|conf|properties|tm?pl|j2)$")
_SHELL_VARIABLES = ("_", "OLDPWD", "SHLVL")


class Journal(msgspec.Struct):
    """The keys are changed fields, and "" stands for the main scenario."""

    report: Report = msgspec.field(default_factory=Report)
    quiet_s: float = 0.0
    plans: dict[str, list[Fault]] = {}
    reactions: dict[str, frozenset[str]] = {}
    requests: list[RecordedRequest] = []  # of all runs, from which the least RBAC follows

    def close(self, file: Path, say: Callable[[str], None], *, keep: bool) -> None:
        """Save or remove the journal. The file is private, because it has the operator's output."""
        distinct = {msgspec.structs.replace(request, time=0.0, uid="", revision=0) for request in self.requests}
        final = [each for each in self.report.outcomes if each.fault not in self.report.pending]
        final = [each for each in final if each.fault or each.cause]  # a failed check is found again
        report = replace(self.report, outcomes=final, doubts=[], advice="", conduct=None)
        saved = msgspec.structs.replace(self, report=report, requests=list(distinct))
        try:
            if keep and self.plans:
                file.parent.mkdir(parents=True, exist_ok=True)
                atomic_write(file, msgspec.json.encode(saved), 0o600)
                say("To continue this exploration, run the same command again.")
            elif os.path.exists(file):
                file.unlink()
        except OSError as error:
            say(f"Warning: cannot update the saved results: {error}")


def load_journal(file: Path | None, say: Callable[[str], None]) -> Journal:
    journal = Journal()
    if file and os.path.exists(file):
        try:
            journal = msgspec.json.decode(file.read_bytes(), type=Journal)
            say(f"Continuing an exploration of the same inputs ({journal.report.summary()}). --fresh starts anew.")
        except (OSError, msgspec.DecodeError) as error:
            say(f"Warning: starting anew, because {file} is unreadable: {error}")
    return journal


def journal_file(settings: object, words: Iterable[str], outputs: Collection[Path]) -> Path | None:
    """Return a path that changes with the inputs, or None if they cannot be listed.

    Old results must not vouch for new code. The inputs therefore include the environment, the files that `words` name
    directly or through a script, and the source files below those, the working directory and PYTHONPATH.
    """
    try:
        named = _named_paths(words)
        scripts = [path for path in named if is_regular_file(path) and path.stat().st_size <= MAX_SCRIPT_BYTES]
        indirect = _named_paths(word for script in scripts for word in script.read_text(errors="replace").split())
        roots = {Path.cwd(), *named, *(path.parent for path in named if _SOURCE.search(path.name))}
        roots |= _named_paths(os.environ.get("PYTHONPATH", "").split(os.pathsep))
        found = list(itertools.islice((file for root in roots for file in _files_below(root)), MAX_FILES))
        sources = {file for file in found if _SOURCE.search(file.name) or os.access(file, os.X_OK)}
        files = sorted((named | indirect | sources) - {output.resolve() for output in outputs})
        stamps = [(file, file.stat().st_size, file.stat().st_mtime_ns) for file in files if os.path.isfile(file)]
    except OSError:
        return None
    variables = sorted(item for item in os.environ.items() if item[0] not in _SHELL_VARIABLES)
    digest = hashlib.sha256(repr((settings, stamps, variables)).encode()).hexdigest()
    cache = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"))
    return cache / "kubus" / "explore" / f"{digest}.json" if len(found) < MAX_FILES else None


def _named_paths(words: Iterable[str]) -> set[Path]:
    names = {name for word in words for name in (word, *re.findall(r"[\w./+-]+", word)) if name.strip("/")}
    paths = (name if os.path.exists(name) else shutil.which(name) for name in names)
    return {Path(path).resolve() for path in paths if path and not path.startswith(("/dev/", "/proc/"))}


def _files_below(root: Path) -> Iterator[Path]:
    for directory, children, names in os.walk(root):
        children[:] = [name for name in children if not name.startswith(".") and name != "node_modules"]
        yield from (Path(directory, name) for name in names)
