"""A correct store of a set and of registers, which runs in Pods with only the standard library.

The Pod store-0 keeps a log, and store-1, if there is one, forwards its requests there. A request is
`GET /write/KEY/VALUE` or `GET /read/KEY`, and the set has the empty key. Without an HTTP version, the response is only
its body, so the client sees no status.
"""

import contextlib
import fcntl
import functools
import os
import signal
import socket
import socketserver
import termios
import threading
import time
from pathlib import Path

DATA, WITNESS = Path("/data"), Path("/witness")
PRIMARY = "store-0"
FORWARD_TIMEOUT_S, DNS_CACHE_S = 3.0, 3.0
RECORD_BYTES = 128  # so that a full disk soon refuses a write
CONCURRENT_WRITES = 4  # the order of this many acknowledgements says nothing about the order of their writes

Record = tuple[str, str]  # a key and a value


def encode(record: Record) -> bytes:
    return "/".join(record).encode().ljust(RECORD_BYTES - 1) + b"\n"


def decode(data: bytes) -> list[Record]:
    """Omit an incomplete last record."""
    return [line.strip().partition("/")[::2] for line in data.decode().split("\n")[:-1]]


def values_of(records: list[Record], key: str) -> list[str]:
    values = [value for each, value in records if each == key]
    return values[-1:] if key else values


class Witness:
    """What really happened, in a directory of the machine that neither a fault nor the chaos test touches."""

    def __init__(self) -> None:
        self.is_restart = (WITNESS / socket.gethostname()).exists()
        (WITNESS / socket.gethostname()).touch()
        self._ledger = (WITNESS / "acknowledged").open("ab", buffering=0)

    def acknowledge(self, record: Record) -> None:
        self._ledger.write(encode(record))

    def acknowledged(self) -> list[Record]:
        return decode((WITNESS / "acknowledged").read_bytes())

    def strike(self, harm: str) -> None:
        """Record that a bug has done harm. A bug that is present but has done none may pass."""
        with (WITNESS / "struck").open("a") as file:
            print(harm, file=file)

    def check_recovery(self, records: list[Record]) -> None:
        if lost := set(self.acknowledged()) - set(records):
            self.strike(f"a restart lost {len(lost)} acknowledged writes")
        if len(set(records)) < len(records):
            self.strike("a restart duplicated a write")

    def check_freshness(self, key: str, value: str) -> None:
        written = ["", *(value for each, value in self.acknowledged() if each == key)]
        if value in written[:-CONCURRENT_WRITES]:
            self.strike("a read was stale")


class Store:
    """Each method is a place for a bug. An OSError becomes the status 503."""

    # How the test runs this server
    replicas = 1
    model = "set"
    faults: tuple[str, ...] | None = None  # only for a full disk, which is never a default
    waive: tuple[str, ...] = ()

    log_path = DATA / "log"

    def __init__(self, port: int) -> None:
        self.port, self.witness, self.lock = port, Witness(), threading.Lock()
        self.is_primary, self.started_s = socket.gethostname() == PRIMARY, time.monotonic()
        self.records: list[Record] = []

    def start(self) -> None:
        if self.is_primary:
            self.log = self.log_path.open("ab", buffering=0)
            self.sync_directory()
            self.records = self.recover()
            self.witness.check_recovery(self.records)
        while not (self.is_primary or self.can_reach_primary()):
            time.sleep(0.5)

    def stop(self) -> None:
        """Called on SIGTERM."""

    def recover(self) -> list[Record]:
        records = decode(self.log_path.read_bytes())
        self.log.truncate(len(records) * RECORD_BYTES)
        return records

    def persist(self, record: Record) -> None:
        self.log.write(encode(record))  # it lies within one block, so a full disk refuses all of it
        self.sync()

    def sync(self) -> None:
        os.fdatasync(self.log.fileno())

    def sync_directory(self) -> None:
        directory = os.open(self.log_path.parent, os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)

    def write(self, record: Record) -> None:
        self.persist(record)
        self.records.append(record)

    def read(self, key: str) -> list[str]:
        return values_of(self.records, key)

    def respond(self, action: str, key: str, value: str) -> str:
        if not self.is_primary:
            return self.forward(action, key, value)
        with self.lock:
            if action == "read":
                return "\n".join(self.read(key))
            self.write((key, value))
            return "OK"

    def forward(self, action: str, key: str, value: str) -> str:
        return self.call(self.primary_host(), f"/{action}/{key}/{value}")

    def primary_host(self) -> str:
        return _resolve_primary(int(time.monotonic() / DNS_CACHE_S))

    def can_reach_primary(self) -> bool:
        """Unlike `forward`, this is free of bugs."""
        with contextlib.suppress(OSError):
            return self.call(Store.primary_host(self), "/read/unused") == ""
        return False

    def call(self, host: str, path: str) -> str:
        with socket.socket() as connection:
            connection.settimeout(FORWARD_TIMEOUT_S)
            connection.connect((host, self.port))
            connection.sendall(f"GET {path} HTTP/1.0\r\nForwarded: by=store\r\n\r\n".encode())
            head, _, body = connection.makefile("rb").read().decode().partition("\r\n\r\n")
        if head != _head("200 OK", body):
            raise OSError("the primary has failed")
        return body


@functools.lru_cache(maxsize=1)
def _resolve_primary(period: int) -> str:
    return socket.gethostbyname(f"{PRIMARY}.members")


def _head(status: str, body: str) -> str:
    return f"HTTP/1.0 {status}\r\nContent-Length: {len(body)}"


def is_delivered(connection: socket.socket) -> bool:
    """A Pod whose write is about to be torn still answers, but nobody receives that."""
    deadline_s = time.monotonic() + FORWARD_TIMEOUT_S
    while any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4))):
        if time.monotonic() > deadline_s:
            return False
        time.sleep(0.001)
    return True


def serve(store: Store) -> None:
    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            if not (words := self.rfile.readline().decode().split()):
                return  # the readiness probe
            is_http = len(words) > 2
            headers = list(iter(lambda: self.rfile.readline().strip(), b"")) if is_http else []
            action, key, value = f"{words[1]}//".split("/")[1:4]
            try:
                status, body = "200 OK", store.respond(action, key, value)
            except OSError as error:
                status, body = "503 Service Unavailable", f"cannot {action}: {error}"
            self.wfile.write(((f"{_head(status, body)}\r\n\r\n" if is_http else "") + body).encode())
            if (
                (action, body) == ("write", "OK")
                and b"Forwarded: by=store" not in headers
                and is_delivered(self.request)
            ):
                store.witness.acknowledge((key, value))

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address, daemon_threads, request_queue_size = True, True, 128

    def terminate(*_: object) -> None:
        with store.lock:
            store.stop()
            os._exit(0)

    signal.signal(signal.SIGTERM, terminate)
    store.start()
    Server(("", store.port), Handler).serve_forever(poll_interval=2)
