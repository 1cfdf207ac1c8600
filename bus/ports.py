"""The `Transport` interface, which carries bus messages between processes, and the limits of its ports.

`Server` and `Client` depend only on the interface, so tests on the simulated network run the real protocol code.
Sending never blocks.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from kubus.bus.errors import BusError

MAX_MESSAGES_PER_DRAIN = 256  # per socket and event-loop iteration
MAX_QUEUED_MESSAGES = 10_000  # ZeroMQ's queue limit per peer and direction; beyond it a send fails
RECONNECT_MS = 10  # initial reconnect delay; doubles each time
RECONNECT_MAX_MS = 200

Frames = Sequence[bytes]
OnFrames = Callable[..., None]  # (frames), or (frames, peer name) on an encrypted socket
OnChange = Callable[[], None]


class CannotSend(BusError):
    """The peer is not connected, or its queue is full."""

    code = "unavailable"


class QueueFull(CannotSend):
    """The peer is connected, but its queue is full."""


class EndpointTaken(BusError):
    """The endpoint is already in use, or this process is not allowed to bind it."""

    code = "endpoint_taken"


class Port(Protocol):
    """A listening or connecting socket of a `Transport`."""

    @property
    def closed(self) -> bool: ...

    @property
    def handshake_error(self) -> str:
        """The reason why the handshake with the peer failed, or an empty string."""

    def send(self, frames: Frames) -> None:
        """Queue a message. Raises CannotSend if the peer is not connected or its queue is full."""

    def deliver_received_messages(self) -> None:
        """Deliver all received messages synchronously."""

    def close(self) -> None: ...


class Transport(Protocol):
    def listen(self, endpoint: str, on_frames: OnFrames) -> tuple[Port, str]:
        """Bind an endpoint and return the port and the bound endpoint. Raises EndpointTaken, BadAddress or BadKeys.

        The first frame of each sent or received message is the peer's identity.
        """

    def connect(self, endpoint: str, on_frames: OnFrames, on_up: OnChange, on_down: OnChange) -> Port:
        """Connect to an endpoint and reconnect after every disconnect. Raises BadAddress or BadKeys.

        Messages that are still queued when `on_down` is called are discarded.
        """
