"""The transport of commands and scripts. It loads libzmq only for TCP, because its import is slow."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kubus.bus.direct import Dealer
from kubus.bus.ports import OnChange, OnFrames, Port
from kubus.cluster.client.fork_safety import load_zmq_transport

if TYPE_CHECKING:
    from kubus.bus.keys import Keyring


class ClientTransport:
    def __init__(self, keyring: Keyring | None = None) -> None:
        self._keyring = keyring

    def listen(self, endpoint: str, on_frames: OnFrames) -> tuple[Port, str]:
        return load_zmq_transport(self._keyring).listen(endpoint, on_frames)

    def connect(self, endpoint: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> Port:
        if endpoint.startswith("ipc://"):
            return Dealer(endpoint.removeprefix("ipc://"), on_frames, on_up, on_down)
        return load_zmq_transport(self._keyring).connect(endpoint, on_frames, on_up, on_down)
