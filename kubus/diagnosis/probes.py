"""Compares a probe's latest failure with the sockets of its Pod."""

import dataclasses
import re
from typing import TYPE_CHECKING, cast

from kubus.api.objects.pods import long_running_containers
from kubus.api.pod_reports import Inspection, Notice
from kubus.diagnosis.facts import TIMESTAMP_RESOLUTION_S, Facts
from kubus.diagnosis.model import joined
from kubus.diagnosis.observations import (
    describe_closed_port,
    describe_handler,
    latest_notice,
    open_ports,
    port_number,
    reached_limits,
)

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod, Probe

# The kubelet's messages for a probe that could not run, or whose request the program does not serve.
_MISDIRECTED_PROBE = re.compile(r"probe errored|statuscode: 40\d|HTTP response|does not implement")

_NOT_RUN_EXIT_CODES = (126, 127)  # of a shell that cannot execute or find a command
_NO_HTTP_RESPONSE = re.compile("reset by peer|EOF|malformed HTTP")
_TIMEOUT = re.compile("deadline exceeded|timed out after|i/o timeout|^timeout: (failed to connect|health rpc)")


@dataclasses.dataclass(frozen=True)
class ProbeCheck:
    pod: Pod
    container: Container
    kind: str  # startup, readiness or liveness
    facts: Facts

    def __str__(self) -> str:
        return f"its {self.kind} probe ({describe_handler(self.spec)})"

    @property
    def spec(self) -> Probe:
        """Empty if the container has no such probe."""
        return cast("Probe", self.container.get(f"{self.kind}Probe") or {})

    @property
    def delay_s(self) -> int:
        return self.spec.get("initialDelaySeconds", 0)

    @property
    def allowed_s(self) -> int:
        return self.delay_s + self.spec.get("periodSeconds", 10) * self.spec.get("failureThreshold", 3)

    def describe_failure(self, inspection: Inspection | None, since_s: float = 0.0) -> str:
        """Return "" if the probe has not failed since then."""
        if not (notice := self._latest_failure(since_s)):
            return ""
        output = notice.message.partition(":")[2].strip()
        if _TIMEOUT.search(output):
            output += f" (timeoutSeconds {self.spec.get('timeoutSeconds', 1)})"
        details = notice.probe
        if details.exit_code:
            output = output or f"exit status {details.exit_code}"
        body = "" if details.body.startswith("<") else details.body  # an HTML page only repeats the status
        place = details.redirect and f"the program has redirected the probe to {details.redirect}"
        return "; ".join(filter(None, [joined(self, output, body), place or self._describe_port(inspection, output)]))

    def output(self, since_s: float) -> str:
        """Return what the latest failure of an exec probe has printed."""
        notice = self._latest_failure(since_s) if "exec" in self.spec else None
        return notice.message if notice else ""

    def describe_kill(self, inspection: Inspection | None, started_s: float) -> str:
        parts = [f"it failed {self.describe_failure(inspection) or self}"]
        has_never_passed = inspection and inspection.at_s - started_s <= self.allowed_s + 2 * TIMESTAMP_RESOLUTION_S
        # A program that has its port open has started, so its time for the start would be a false lead.
        if has_never_passed and self.may_be_warming_up(inspection) and not self._is_open(inspection):
            parts.append(f"the probe allows {self.allowed_s} s for the start")
        return "; ".join([*parts, *reached_limits(self.pod, self.container, inspection)])

    def may_be_warming_up(self, inspection: Inspection | None) -> bool:
        """Return whether the program has opened no port yet, or gets the probe and says that it is not ready."""
        if inspection is None or ((notice := self._latest_failure()) and _is_misdirected(notice)):
            return False
        is_alone = len(long_running_containers(self.pod["spec"])) == 1  # otherwise an open port may be a sidecar's
        opened = {each.port for each in open_ports(self.pod, inspection)}
        declared = {each["containerPort"] for each in self.container.get("ports") or ()}
        # A program with several ports may open that for its metrics or peers first.
        is_partly_open = self._port not in opened and {*opened, self._port} <= declared
        return is_partly_open or not (is_alone and opened and self._closed_port(inspection))

    def _latest_failure(self, since_s: float = 0.0) -> Notice | None:
        pattern = f"^{self.kind.title()} probe (failed|errored)"
        return latest_notice(self.pod, self.container["name"], pattern, self.facts, since_s) if self.spec else None

    def _describe_port(self, inspection: Inspection | None, output: str) -> str:
        if self._is_open(inspection) and (http := self.spec.get("httpGet")) and _NO_HTTP_RESPONSE.search(output):
            return f"the port is open, but does not answer in the probe's scheme {http.get('scheme', 'HTTP')}"
        return self._closed_port(inspection)

    def _is_open(self, inspection: Inspection | None) -> bool:
        return bool(inspection and self._port and not self._closed_port(inspection))

    def _closed_port(self, inspection: Inspection | None) -> str:
        return describe_closed_port(self.pod, inspection, self._port) if inspection and self._port else ""

    @property
    def _port(self) -> int | None:
        action = self.spec.get("httpGet") or self.spec.get("tcpSocket") or self.spec.get("grpc")
        return port_number(action["port"], [self.container]) if action and not action.get("host") else None


def _is_misdirected(failure: Notice) -> bool:
    return failure.probe.exit_code in _NOT_RUN_EXIT_CODES or bool(_MISDIRECTED_PROBE.search(failure.message))
