"""Detects when a new process of an operator serves its webhooks.

An operator that issues its own certificate can sleep for seconds before it injects the CA bundle and listens. The
cluster looks quiet in that time, but would reject the next step.
"""

import socket
from collections.abc import Callable, Collection

from kubus.explore.stand_in.sandbox import LOOPBACK

WEBHOOK_STARTUP_S = 30.0  # after which the command probably runs with its webhooks turned off


class WebhookReadiness:
    def __init__(self, ports: Collection[int], create_socket: Callable[[], socket.socket]) -> None:
        self._ports = ports
        self._create_socket = create_socket
        self._closed_ports: set[int] = set()
        self._deadline = 0.0
        self._has_listened = False

    def note_start(self, now: float) -> None:
        self._closed_ports = set(self._ports)
        if self._has_listened or not self._deadline:  # an operator that never listens must not delay each run
            self._deadline = now + WEBHOOK_STARTUP_S

    def is_pending(self, now: float) -> bool:
        if self._closed_ports:
            self._closed_ports = set(filter(self._is_closed, self._closed_ports))
            self._has_listened |= not self._closed_ports
        return bool(self._closed_ports) and now < self._deadline

    def _is_closed(self, port: int) -> bool:
        try:
            with self._create_socket() as probe:
                probe.connect((LOOPBACK, port))
        except ConnectionError:
            return True
        return False
