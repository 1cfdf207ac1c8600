"""Finds out whether a suite has used its cluster, and which of its ports have led elsewhere.

A separate process asks the cluster, because a suite may mock sockets. It starts together with the cluster, so that its
imports delay neither the start nor the end of a run. It answers each line of its input with a line of JSON.
"""

import contextlib
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen

from kubus.harness.guardian import PYTHON_MODULE
from kubus.path_checks import find_paths

TIMEOUT_S = 10.0  # for each request, because a suite may have broken the API server
MAX_CONFLICTS = 10  # lines of a report


class ClusterUsage:
    """Counts the requests that the API servers receive from outside the cluster."""

    def __init__(self, data_dir: Path, environment: Mapping[str, str]) -> None:
        command = [*PYTHON_MODULE, __name__, str(data_dir)]
        self._process = Popen(
            command, env=environment, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, bufsize=0, start_new_session=True
        )
        self._baseline: object = None
        self._is_used = False

    def ignore_earlier_requests(self) -> None:
        """Call this after Kubus' own requests."""
        if not self._is_used:
            self._baseline = self._ask("requests")

    def is_used(self) -> bool:
        """A cluster that does not respond counts as used, because the suite is the likely cause."""
        self._is_used = self._is_used or self._baseline is None or self._ask("requests") != self._baseline
        return self._is_used

    def describe_port_conflicts(self) -> list[str]:
        return self._ask_for_lines("conflicts")

    def describe_created_clusters(self) -> list[str]:
        return self._ask_for_lines("clusters")

    def close(self) -> None:
        with self._process:
            self._process.kill()

    def _ask_for_lines(self, question: str) -> list[str]:
        lines = self._ask(question)
        return lines if isinstance(lines, list) else []

    def _ask(self, question: str) -> object:
        """Return None if there is no answer."""
        assert self._process.stdin and self._process.stdout
        with contextlib.suppress(BrokenPipeError):  # the process has been killed, so its output has ended too
            os.write(self._process.stdin.fileno(), f"{question}\n".encode())
        return json.loads(self._process.stdout.readline() or "null")


def list_port_conflicts(data_dir: Path) -> list[str]:
    from kubus.api.machine.port_claims import CONFLICT_LOG_EVENT

    logs = sorted(log for role in ("proxy", "kubelet") for log in find_paths(data_dir, f"logs/{role}@*.log*"))
    lines = (line for log in logs for line in log.read_text(errors="replace").split("\n")[:-1])
    records = (json.loads(line) for line in lines if line.startswith("{") and f'"{CONFLICT_LOG_EVENT}"' in line)
    found = (f"{each['object']}: {each['message']}" for each in records if each["event"] == CONFLICT_LOG_EVENT)
    return [*dict.fromkeys(found)][:MAX_CONFLICTS]


def _list_created_clusters(data_dir: Path) -> list[str]:
    from kubus.kind.clusters import names_created_by

    return [
        f'the cluster "{name}", which the suite has created, still exists, and is in no report of this run; '
        f"`kubus kind delete cluster --name {name}` deletes it"
        for name in names_created_by(data_dir)
    ]


def _answer_questions(data_dir: Path) -> None:
    from kubus.bus.address import role_of
    from kubus.bus.errors import BusError
    from kubus.cluster.client.connection import SyncConnection

    def count_requests(data_dir: Path) -> dict[str, int] | None:
        try:
            with SyncConnection(data_dir) as cluster:
                names = [name for name in cluster.status(timeout_s=TIMEOUT_S) if role_of(name) == "apiserver"]
                states = {name: cluster.call(name, "control.inspect", timeout_s=TIMEOUT_S)["state"] for name in names}
            return {name: state["outside_requests"] for name, state in states.items()}
        except BusError, KeyError:  # the latter if an API server is starting
            return None

    answers = {"requests": count_requests, "conflicts": list_port_conflicts, "clusters": _list_created_clusters}
    for question in sys.stdin:
        print(json.dumps(answers[question.strip()](data_dir)), flush=True)


if __name__ == "__main__":
    _answer_questions(Path(sys.argv[1]))
