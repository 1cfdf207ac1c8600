"""Collects the audit events of an API server in a list."""

import orjson

from kubus.actors.apiserver.monitoring.audit.auditor import Auditor
from kubus.actors.apiserver.monitoring.audit.file import LineWriter
from kubus.actors.apiserver.monitoring.audit.policy import (
    compile_policy,
)


class Lines(list):
    """A writer that keeps events."""

    def append(self, line: bytes) -> None:
        assert len(line.splitlines()) == 1
        super().append(orjson.loads(line))


def audited(api, policy: dict, writer: LineWriter | None = None) -> Lines:
    lines = Lines()
    api.handler.auditor = Auditor(
        compile_policy(policy, "test"),
        writer or lines,
        api.clock,
        api.server.authorizer.decision_on,
    )
    return lines
