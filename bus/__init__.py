"""Messaging between processes over ZeroMQ, with request/reply and publish/subscribe. The modules, in reading order:

record, frames                       message bodies and headers
errors                               the exceptions that the bus raises
address                              actor names, roles and socket endpoints
server                               the server, with deduplication of retried writes and traffic counters
client, connection, blocking         the asynchronous and blocking clients
streams/                             streaming replies with credit-based flow control
relay                                requests to a socket that only its own machine can reach
pubsub                               best-effort notifications (hints)
keys                                 CURVE keys that authenticate actors across machines
ports, transport, zeromq/            the transport interface and its ZeroMQ implementation
direct                               the same protocol on Unix sockets, without libzmq's I/O thread

wire.md specifies the protocol. This package does not depend on Kubernetes concepts. It treats a role only as the
part of an actor's name before the `@`.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kubus.bus.address import BadAddress, Directory, ipc_endpoint, role_of
from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client, Duplex
from kubus.bus.errors import (
    BadKeys,
    BusError,
    DeadlineExceeded,
    Overloaded,
    ProtocolViolation,
    Refused,
    RemoteError,
    StreamLost,
    Unavailable,
)
from kubus.bus.ports import CannotSend, EndpointTaken
from kubus.bus.record import ANYONE, Empty, Record, Request

if TYPE_CHECKING:
    from kubus.bus.keys import Keyring
    from kubus.bus.pubsub import Hint, Publisher, Subscriber
    from kubus.bus.server import Context, Server
    from kubus.bus.transport import ZmqTransport
else:
    # These modules load libzmq, which a client of local actors does not need.
    _DEFERRED = {
        "Context": "server",
        "Hint": "pubsub",
        "Keyring": "keys",
        "Publisher": "pubsub",
        "Server": "server",
        "Subscriber": "pubsub",
        "ZmqTransport": "transport",
    }

    def __getattr__(name: str) -> object:
        if name not in _DEFERRED:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"kubus.bus.{_DEFERRED[name]}"), name)


__all__ = [
    "ANYONE",
    "BadAddress",
    "BadKeys",
    "BlockingClient",
    "BusError",
    "CannotSend",
    "Client",
    "Context",
    "DeadlineExceeded",
    "Directory",
    "Duplex",
    "Empty",
    "EndpointTaken",
    "Hint",
    "Keyring",
    "Overloaded",
    "ProtocolViolation",
    "Publisher",
    "Record",
    "Refused",
    "RemoteError",
    "Request",
    "Server",
    "StreamLost",
    "Subscriber",
    "Unavailable",
    "ZmqTransport",
    "ipc_endpoint",
    "role_of",
]

if __name__ == "bus":  # the former name, imported from a checkout
    from kubus.former_names import install_package_alias

    install_package_alias(__name__)
