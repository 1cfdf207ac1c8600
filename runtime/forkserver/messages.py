"""Messages between the supervisor and the fork server, sent over a socket pair.

Each message is a four-byte big-endian length followed by a MessagePack body. Both ends run the same Kubus version, so a
message that cannot be decoded is a bug and crashes the receiver.
"""

import struct
from typing import Any

import msgspec

LENGTH_PREFIX = struct.Struct("!I")
MAX_MESSAGE_BYTES = 16 * 1024 * 1024  # far larger than any cluster's config


class InitializeRequest(msgspec.Struct, frozen=True, tag="begin"):
    """The supervisor's first message to the fork server, with the module search path and the modules to preload."""

    paths: list[str]
    preload: list[str]


class PrivilegeDropSpec(msgspec.Struct, frozen=True):
    """The settings with which an actor that was started by root switches to an unprivileged user."""

    user: int  # the user and group ID to run as
    places: tuple[str, ...] = ()  # directories that the actor must be able to reach
    low_ports: bool = False  # whether it listens on a port below 1024
    user_modules: tuple[str, ...] = ()  # the modules in `python_path` that it imports
    prepare: str = ""  # "module:function", called as root with the fields of the actor's `Setup` and the user


class SandboxSpec(msgspec.Struct, frozen=True):
    """The location of the code of a user-written component that runs in a sandbox. See `kubus.runtime.sandbox`."""

    module: str
    python_path: tuple[str, ...]


class StartActor(msgspec.Struct, frozen=True, tag="start-actor"):
    """A request to fork an actor. `setup` holds the fields of its `kubus.runtime.actor.Setup`."""

    name: str
    incarnation: int
    target: str  # "kubus.actors.state.actor:StateActor"
    setup: dict[str, Any]
    log_path: str
    network_namespace: str = ""  # a path, or empty for the fork server's namespace
    restraint: PrivilegeDropSpec | None = None  # None keeps the supervisor's privileges
    sandbox: SandboxSpec | None = None
    init_record: str = ""  # see `ChildSpec`


class StartCommand(msgspec.Struct, frozen=True, tag="start-command"):
    name: str
    incarnation: int
    argv: list[str]
    env: dict[str, str]
    cwd: str
    log_path: str
    network_namespace: str = ""
    init_record: str = ""


class Ping(msgspec.Struct, frozen=True, tag="ping"):
    """A health check, which the fork server sends back."""


ForkServerRequest = InitializeRequest | StartActor | StartCommand | Ping


class Ready(msgspec.Struct, frozen=True, tag="ready"):
    """The message in which the fork server reports that it is ready to accept requests."""


class Forked(msgspec.Struct, frozen=True, tag="forked"):
    name: str
    incarnation: int
    pid: int


class ForkFailed(msgspec.Struct, frozen=True, tag="fork-failed"):
    name: str
    incarnation: int
    reason: str


class Exited(msgspec.Struct, frozen=True, tag="exited"):
    """The message that a child process has exited and was reaped. `signal` is 0 unless a signal killed it."""

    name: str
    pid: int
    code: int
    signal: int


ForkServerResponse = Ready | Forked | ForkFailed | Exited | Ping

_encoder = msgspec.msgpack.Encoder()
request_decoder = msgspec.msgpack.Decoder(ForkServerRequest)
response_decoder = msgspec.msgpack.Decoder(ForkServerResponse)


def encode_message(message: msgspec.Struct) -> bytes:
    """Encode a message with its length prefix."""
    body = _encoder.encode(message)
    assert len(body) <= MAX_MESSAGE_BYTES, f"{type(message).__name__} of {len(body)} bytes"
    return LENGTH_PREFIX.pack(len(body)) + body
