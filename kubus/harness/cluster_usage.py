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

TIMEOUT_S = 10.0  # for each request, because a suite may have broken the API server
MAX_CONFLICTS = 10  # lines of a report
UNUSED_NOTICE = "the suite sent no request to its temporary cluster, so it has tested another cluster or none"
HIDING_ADVICE = "; `{}` keeps it from opening your kubeconfigs"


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
        lines = self._ask("conflicts")
        return lines if isinstance(lines, list) else []

    def close(self) -> None:
        with self._process:
            self._process.kill()

    def _ask(self, question: str) -> object:
        """Return None if there is no answer."""
        assert self._process.stdin and self._process.stdout
        with contextlib.suppress(BrokenPipeError):  # the process has been killed, so its output has ended too
            os.write(self._process.stdin.fileno(), f"{question}\n".encode())
        return json.loads(self._process.stdout.readline() or "null")


def describe_unused_cluster(hiding_option: str) -> str:
    """`hiding_option` is the option to recommend, or "" if the run has it."""
    return UNUSED_NOTICE + (HIDING_ADVICE.format(hiding_option) if hiding_option and sys.platform == "linux" else "")


def _answer_questions(data_dir: Path) -> None:
    from kubus.actors.apiserver.messages import ApiRequest
    from kubus.api.machine.port_claims import PORT_CONFLICT
    from kubus.bus.address import role_of
    from kubus.bus.errors import BusError
    from kubus.cluster.client.connection import Cluster

    def count_requests(cluster: Cluster) -> dict[str, int]:
        names = [name for name in cluster.status(timeout_s=TIMEOUT_S) if role_of(name) == "apiserver"]
        states = {name: cluster.call(name, "control.inspect", timeout_s=TIMEOUT_S)["state"] for name in names}
        return {name: state["outside_requests"] for name, state in states.items()}

    def list_conflicts(cluster: Cluster) -> list[str]:
        request = {"verb": "GET", "path": "/api/v1/events", "query": f"fieldSelector=reason%3D{PORT_CONFLICT}"}
        reply = cluster.call("apiserver", ApiRequest.method, request, timeout_s=TIMEOUT_S)
        lines = (
            "{kind} {namespace}/{name}: {0}".format(event["message"], **event["involvedObject"])
            for event in json.loads(reply["body"])["items"]
        )
        return [*dict.fromkeys(lines)][:MAX_CONFLICTS]

    for question in sys.stdin:
        try:
            with Cluster(data_dir) as cluster:
                answer: object = (count_requests if question == "requests\n" else list_conflicts)(cluster)
        except (BusError, KeyError):  # the latter if an API server is starting, or of an earlier release
            answer = None
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    _answer_questions(Path(sys.argv[1]))
