"""Runs exec and attach with every combination of protocol, requested streams and opened streams.

A client states its streams twice: in the URL, and by the SPDY streams that it opens. client-go takes these from two
separate structs, so programs get them to disagree. An outcome has what the client received, and what the container
recorded about its own standard streams.
"""

import asyncio
import base64
import contextlib
import itertools
import json
import re
import ssl
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlencode

from websockets.frames import Opcode
from websockets.protocol import Protocol, Side, State

from kubus.actors.kubelet.containerd.streaming.attach import SpdyTransport
from kubus.api.spdy.connection import Role
from kubus.api.spdy.session import Session, SessionEnded, SpdyStream
from tests.judges.differential.node.pods import IMAGE

SPDY, WEBSOCKET = "SPDY/3.1", "websocket"
V1, V2, V3, V4, V5, UNKNOWN = (f"{version}channel.k8s.io" for version in ("", "v2.", "v3.", "v4.", "v5.", "v9."))
OFFERS = ("", V1, V2, V3, V4, V5, UNKNOWN, f"{V5},{V4}", f"{V4},{V5}", f"{V3},{V4}", f"base64.{V1}", f"v4.base64.{V1}")
CHANNELS = ("stdin", "stdout", "stderr", "error", "resize")
SIZE = b'{"Width": 77, "Height": 33}'
SESSION_TIMEOUT_S = 50.0  # a server waits 30 s for missing streams
STARTING_SESSIONS = 3
START_S = {"exec": 0.4, "attach": 0.1}  # a session that takes longer only waits, and makes room for the next
RECORDS = "/records"  # a file of the machine, in which each line starts with the number of a case

MAIN_SCRIPT = f"while sleep 0.5; do echo OUT; echo ERR >&2; done & cat >>{RECORDS}"
CONTAINERS = [
    {"name": name, "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", script], **stdio}
    | {"volumeMounts": [{"name": "records", "mountPath": RECORDS}]}
    for name, script, stdio in (
        ("pipes", MAIN_SCRIPT, {"stdin": True}),
        ("terminal", MAIN_SCRIPT, {"stdin": True, "tty": True}),
        ("no-stdin", f"{MAIN_SCRIPT}; wait", {}),
    )
]
EXEC_SCRIPT = f"""
read -t 8 _ line
if [ -t 0 ]; then
  for _ in 1 2 3 4; do size=$(stty size 2>&1); [ "$size" = "33 77" ] && break; size=unset; sleep 1; done
fi
echo "$0 ran input=$line terminal=$size" >>{RECORDS}; echo OUT; echo ERR >&2; exit 3
"""


@dataclass(frozen=True)
class Case:
    verb: str
    container: str
    transport: str
    offer: str
    requested: tuple[str, ...]  # the options in the URL
    opened: tuple[str, ...] = ()  # the SPDY streams after `error`
    program: str = ""  # replaces EXEC_SCRIPT

    @property
    def traits(self) -> list[str]:
        """The ways in which the client contradicts itself or the container. Intended differences refer to them."""
        is_attach, has_terminal = self.verb == "attach", self.container == "terminal"
        expected = set(_streams_of_client_go(self.requested, self.offer))
        expected -= {"resize"} if is_attach and not has_terminal else set()
        used = self.opened if self.transport == SPDY else expected
        available = {"pipes": "stdin stdout stderr", "terminal": "stdin stdout", "no-stdin": "stdout stderr"}
        traits = {
            "lacking": len(used) < len(expected),
            "surplus": len(used) > len(expected),
            "wrong-tty": is_attach and ("tty" in self.requested) != has_terminal,
            "unconnected": is_attach and set(used).isdisjoint(available[self.container].split()),
        }
        return [name for name, applies in traits.items() if applies]

    def __str__(self) -> str:
        streams = f"requested={','.join(self.requested)} opened={','.join(self.opened)} ({','.join(self.traits)})"
        return f"{self.verb} {self.program or self.container} {self.transport} offer={self.offer} {streams}"


@dataclass(frozen=True)
class Target:
    """A Pod with CONTAINERS, and the API server through which to reach it."""

    address: tuple[str, int]
    tls: ssl.SSLContext
    pod: str
    records: Path
    headers: Mapping[str, str] = field(default_factory=dict)


def all_cases() -> Iterator[Case]:
    names = ("stdin", "stdout", "stderr", "tty")
    options = [subset for size in range(5) for subset in itertools.combinations(names, size)]
    subjects = [("exec", "pipes"), *(("attach", container["name"]) for container in CONTAINERS)]
    for subject, offer, requested in itertools.product(subjects, OFFERS, options):
        if "," in offer and requested != ("stdout",):  # several offers only affect the negotiation
            continue
        yield Case(*subject, WEBSOCKET, offer, requested)
        may_disagree = offer in ((V1, V2, V3, V4) if subject[0] == "exec" else (V4,))
        for opened in sorted(
            {_streams_of_client_go(each, offer) for each in (options if may_disagree else [requested])}
        ):
            yield Case(*subject, SPDY, offer, requested, opened)
    for transport, offer, program in itertools.product((SPDY, WEBSOCKET), OFFERS, ("true", "/missing")):
        yield Case("exec", "pipes", transport, offer, ("stdout",), ("stdout",), program)


def _streams_of_client_go(options: Sequence[str], offer: str) -> tuple[str, ...]:
    if "tty" not in options:
        return tuple(options)
    return (*(name for name in options if name in ("stdin", "stdout")), *(() if offer in ("", V1, V2) else ["resize"]))


async def run(target: Target, cases: Sequence[Case]) -> dict[Case, dict[str, object]]:
    """Return the outcome of each case."""
    starting = asyncio.Semaphore(STARTING_SESSIONS)

    async def run_one(number: int, case: Case) -> dict[str, object]:
        async with starting:
            session = asyncio.ensure_future(_Client(number, case).run(target))
            await asyncio.wait([session], timeout=0.03 if "lacking" in case.traits else START_S[case.verb])
        return await session

    target.records.write_text("")
    outcomes = await asyncio.gather(*itertools.starmap(run_one, enumerate(cases)))
    for line in target.records.read_text().splitlines():
        number, _, record = line.partition(" ")
        outcomes[int(number)]["container"] = record
    return dict(zip(cases, outcomes, strict=True))


class _Client:
    """Sends a line and a terminal size on whichever streams it has, and reads until the session ends."""

    def __init__(self, number: int, case: Case) -> None:
        self._number, self._case = number, case
        self._line = f"{number} received\n".encode()
        self._received: dict[str, bytes] = defaultdict(bytes)
        self._has_seen_enough = asyncio.Event()  # a container's main process does not exit

    async def run(self, target: Target) -> dict[str, object]:
        reader, writer = await asyncio.open_connection(*target.address, ssl=target.tls)
        with contextlib.closing(SpdyTransport(reader, writer)) as connection:
            await connection.write(self._request(target))
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            if (code := int(head.split()[1])) != 101:
                return {"code": code}
            protocol = "".join(re.findall(r"(?i)-protocol(?:-version)?: *(\S*)", head))
            talk = self._talk_spdy(connection) if self._case.transport == SPDY else self._talk_websocket(connection)
            tasks = [asyncio.ensure_future(talk), asyncio.ensure_future(self._has_seen_enough.wait())]
            done, pending = await asyncio.wait(tasks, timeout=SESSION_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
            for task in pending:
                task.cancel()
            for task in done:
                task.result()
        outputs = {
            name: " ".join(word for word in ("OUT", "ERR") if word.encode() in self._received[name])
            for name in ("stdout", "stderr")
        }
        return {"code": code, "protocol": protocol, "ended": tasks[0] in done, "status": self._status(), **outputs}

    def _request(self, target: Target) -> bytes:
        case = self._case
        query = [("container", case.container), *((name, "true") for name in case.requested)]
        if case.verb == "exec":
            command = [case.program] if case.program else ["sh", "-c", EXEC_SCRIPT, str(self._number)]
            query += [("command", word) for word in command]
        lines = [f"{name}: {value}" for name, value in target.headers.items()]
        lines += ["Host: localhost", "Connection: Upgrade", f"Upgrade: {case.transport}"]
        if case.transport == SPDY:
            lines += [f"X-Stream-Protocol-Version: {name}" for name in case.offer.split(",") if name]
        else:
            lines += ["Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {base64.b64encode(bytes(16)).decode()}"]
            lines += [f"Sec-WebSocket-Protocol: {case.offer}"] if case.offer else []
        method = "POST" if case.transport == SPDY else "GET"
        start = f"{method} /api/v1/namespaces/default/pods/{target.pod}/{case.verb}?{urlencode(query)} HTTP/1.1"
        return "\r\n".join([start, *lines, "", ""]).encode()

    async def _talk_spdy(self, connection: SpdyTransport) -> None:
        async def read(name: str, stream: SpdyStream) -> None:
            while data := await stream.read():
                self._on_data(name, data)

        session, streams = Session(Role.CLIENT, connection), {}
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(session.run())
            with contextlib.suppress(SessionEnded):  # the outcome shows it
                for name in ("error", *self._case.opened):
                    streams[name] = await session.open({"streamtype": name})
                    tasks.create_task(read(name, streams[name]))
                for name, data in (("resize", SIZE), ("stdin", self._line)):
                    if name in streams:
                        await streams[name].write(data)

    async def _talk_websocket(self, connection: SpdyTransport) -> None:
        socket, is_base64 = Protocol(Side.CLIENT, state=State.OPEN), "base64" in self._case.offer
        for option, channel, data in (("tty", 4, SIZE), ("stdin", 0, self._line)):
            if option in self._case.requested and is_base64:
                socket.send_text(str(channel).encode() + base64.b64encode(data))
            elif option in self._case.requested:
                socket.send_binary(bytes([channel]) + data)
        with contextlib.suppress(SessionEnded):  # the status can still be read
            await connection.write(b"".join(socket.data_to_send()))
        while socket.state is State.OPEN and (data := await connection.read()):
            socket.receive_data(data)
            for frame in socket.events_received():
                if frame.opcode is Opcode.TEXT:
                    self._on_data(CHANNELS[int(frame.data[:1])], base64.b64decode(frame.data[1:]))
                elif frame.opcode is Opcode.BINARY:
                    self._on_data(CHANNELS[frame.data[0]], frame.data[1:])

    def _on_data(self, name: str, data: bytes) -> None:
        self._received[name] += data
        if max(map(self._received[name].count, (b"OUT", b"ERR"))) >= 5:
            self._has_seen_enough.set()

    def _status(self) -> str:
        """Return the result without the end of its message, which each container runtime words differently."""
        text = self._received["error"].decode()
        if not text.startswith("{"):
            return text.partition(":")[0]
        status = json.loads(text)
        causes = status.get("details", {}).get("causes", ())
        codes = [cause["message"] for cause in causes if cause.get("reason") == "ExitCode"]
        return " ".join([status.get("status", ""), status.get("reason", ""), *codes]).strip()
