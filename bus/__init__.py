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
transport, zeromq/                   the transport interface and its ZeroMQ implementation
link_faults                          injected partitions and delays between actors
periodic                             shared wake-ups for periodic checks

wire.md specifies the protocol. This package does not depend on Kubernetes concepts. It treats a role only as the
part of an actor's name before the `@`.
"""

from kubus.bus.address import BadAddress, Directory, ipc_endpoint, role_of
from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client, Duplex
from kubus.bus.errors import (
    BusError,
    DeadlineExceeded,
    Overloaded,
    ProtocolViolation,
    Refused,
    RemoteError,
    StreamLost,
    Unavailable,
)
from kubus.bus.keys import BadKeys, Keyring
from kubus.bus.pubsub import Hint, Publisher, Subscriber
from kubus.bus.record import ANYONE, Empty, Record, Request
from kubus.bus.server import Context, Server
from kubus.bus.transport import CannotSend, EndpointTaken, ZmqTransport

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
