"""A client of one member of the application. Apart from the reader of its journal, this runs in a forked process."""

import mmap
import os
import random
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum
from typing import Any, Literal, NamedTuple

import msgspec

from kubus.chaos.history.operations import Kind, Operation, Status
from kubus.chaos.workload.datastore import DATASTORE, DATASTORE_NAME
from kubus.chaos.workload.definition import Member, Workload
from kubus.chaos.workload.http_status import watch_http_client
from kubus.chaos.workload.replies import CallError, StatusError
from kubus.chaos.workload.session import Calibration, Session, Value, describe_error

RECONNECT_DELAY_S = 0.2  # keeps the clients of a member that is down or read-only from spinning
ORDER_POLL_S = 0.1
# A read of a set returns all of it. Its reader rests for a multiple of the time that this takes, within these limits.
SET_READ_REST_FACTOR, MIN_SET_READ_REST_S, MAX_SET_READ_REST_S = 10, 0.1, 2.0
DRAIN_TIME_S = 1.0  # after which a process reports what it has consumed, well before it would be killed
PENDING, COMPLETED = b"?", b"="


class Order(IntEnum):
    RUN = 0
    PAUSE = 1
    STOP = 2


class Journal:
    """The operations of one process, in a file, so that the process never waits for the reader.

    Before each call of the driver, the process appends the record that is true if it dies during that call. The reader
    can therefore kill it at any moment without missing a write. The first byte is the reader's order.
    """

    def __init__(self) -> None:
        self._file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115 - `close` closes it
        self._decode = msgspec.json.Decoder(Operation).decode
        self._offset = self._file.write(bytes([Order.RUN]))
        self.descriptor = self._file.fileno()
        self.pending: Operation | None = None  # as of the last read

    def give_order(self, order: Order) -> None:
        os.pwrite(self.descriptor, bytes([order]), 0)

    def read_completed(self) -> list[Operation]:
        """Return the operations that have completed since the last read."""
        data = os.pread(self.descriptor, os.fstat(self.descriptor).st_size - self._offset, self._offset)
        *lines, incomplete = data.split(b"\n")
        self._offset += len(data) - len(incomplete)
        if lines:
            self.pending = self._decode(lines[-1][1:]) if lines[-1].startswith(PENDING) else None
        return [self._decode(line[1:]) for line in lines if line.startswith(COMPLETED)]

    def close(self) -> None:
        self._file.close()


class ClientPlan(NamedTuple):
    """What one client does."""

    number: int
    kind: Kind
    keys: Sequence[str | None]
    epoch_s: float  # the monotonic time at which the run began
    calibration: Calibration
    # A descriptor that all writers share. Its offset counts their values: it moves atomically, and needs no lock that
    # a killed client could keep.
    counter: int
    keeps_connection: bool = True
    first_key: str | None = None  # a register that is written once, before the others


class Job(NamedTuple):
    """What one process does with its member."""

    action: Literal["setup", "write", "read", "drain", "leader", "client"]
    workload: Any  # a `Workload`, its form as data, or None to ask for the leader without a connection
    member: Member
    key: str | None = None
    value: int = 0
    is_leader: Any = None
    plan: ClientPlan | None = None
    journal: int = -1  # a descriptor

    @property
    def descriptors(self) -> set[int]:
        return {self.journal, self.plan.counter} if self.plan else set()

    def as_data(self) -> Job:
        """Return this job for a new interpreter. It must not call functions of the user's."""
        if self.workload is DATASTORE:
            return self._replace(workload=DATASTORE_NAME)
        statuses = [each for each in self.workload.failures if isinstance(each, int)]
        return self._replace(workload=vars(self.workload) | {"checks": (), "failures": statuses})

    def run(self, after_connect: Callable[[], None] | None = None) -> object:
        workload = self.workload
        if isinstance(workload, dict | str):
            workload = Workload(**workload) if isinstance(workload, dict) else DATASTORE
        watch_http_client()
        session = Session(self.member, workload and workload.connect)
        if after_connect:
            session.open()
            after_connect()
        match self.action:
            case "leader":
                return bool(session.call(self.is_leader))
            case "read":
                return session.read(workload, self.key)
            case "drain":
                return _drain(session, workload)
            case "write":
                return session.write(workload, self.key, self.value)
            case "setup":
                session.call(workload.setup)
            case "client":
                assert self.plan is not None
                _Client(workload, self.member, self.plan, self.journal).run()
        return None


def _drain(session: Session, workload: Workload) -> tuple[list[Value], str]:
    """Read a queue for a while or until it is empty. Return what was consumed, even if there is also an error."""
    values: list[Value] = []
    deadline_s = time.monotonic() + DRAIN_TIME_S
    try:
        while time.monotonic() < deadline_s and (consumed := session.read(workload, None)):
            values += consumed
    except Exception as error:  # noqa: BLE001 - any error of a driver is an outcome
        return values, describe_error(error)
    session.close()  # a driver may confirm its messages only now
    return values, ""


class _Client:
    def __init__(self, workload: Workload, member: Member, plan: ClientPlan, journal: int) -> None:
        self._workload, self._member, self._plan, self._journal = workload, member, plan, journal
        self._order = mmap.mmap(journal, 1)
        self._session, self._is_connected = Session(member, workload.connect), False
        self._set: set[Value] | None = None  # as of the last answered read
        self._existing_keys: set[str] = set()
        # After any interruption, a writer reads each register before it writes it, or it would overwrite a loss.
        self._checked_keys: set[str] = set()

    def run(self) -> None:
        plan, rate, took_s = self._plan, self._workload.rate, 0.0
        for key in self._keys():
            began_s = time.monotonic()
            if plan.kind is Kind.WRITE and key is not None and key not in self._checked_keys:
                self._checked_keys.add(key)
                self._attempt(Kind.READ, key)
            rest_s = 0.0
            if not self._attempt(plan.kind, key):
                self._checked_keys.clear()
                rest_s = RECONNECT_DELAY_S
            elif plan.kind is Kind.READ and key is None:
                took_before_s, took_s = took_s, time.monotonic() - began_s  # a fault may have delayed one of them
                rest_s = SET_READ_REST_FACTOR * min(took_s, took_before_s)
                rest_s = min(max(rest_s, MIN_SET_READ_REST_S), MAX_SET_READ_REST_S)
            # Random intervals keep the clients from falling into step, in which their operations would never overlap.
            until_s = max(began_s + random.uniform(0, 2 / rate) if rate else 0, time.monotonic() + rest_s)
            while (left_s := until_s - time.monotonic()) > 0 and self._order[0] == Order.RUN:
                time.sleep(min(left_s, ORDER_POLL_S))

    def _keys(self) -> Iterator[str | None]:
        """Yield the key of each operation, when the client may begin one."""
        first_key = self._plan.first_key
        while (order := self._order[0]) != Order.STOP:
            if order == Order.PAUSE:
                self._checked_keys.clear()
                time.sleep(ORDER_POLL_S)
            else:
                yield first_key or random.choice(self._plan.keys)
                first_key = None

    def _attempt(self, kind: Kind, key: str | None) -> bool:
        """Run and record one operation, and return whether it has succeeded."""
        plan, workload = self._plan, self._workload
        start_s, status_on_error = time.monotonic() - plan.epoch_s, Status.FAILED  # until a request can have been sent
        written = os.lseek(plan.counter, 1, os.SEEK_CUR) if kind is Kind.WRITE else None

        def record(mark: bytes, status: Status, value: object = written, **fields: Any) -> None:
            end_s = time.monotonic() - plan.epoch_s
            operation = Operation(kind, key, value, status, start_s, end_s, plan.number, self._member.name, **fields)
            line = mark + msgspec.json.encode(operation) + b"\n"
            if os.write(self._journal, line) != len(line):
                raise OSError("the disk of the temporary directory is full")

        try:
            if not self._is_connected:
                record(PENDING, Status.FAILED)
                self._session.close()
                self._session = Session(self._member, workload.connect)
                self._session.open()
            start_s, status_on_error = time.monotonic() - plan.epoch_s, Status.UNKNOWN
            record(PENDING, Status.UNKNOWN)
            fields = self._read(key) if written is None else self._write(key, written)
        except Exception as error:  # noqa: BLE001 - any error of a driver is an outcome
            status = Status.FAILED if _is_failure(workload, error) else status_on_error
            record(COMPLETED, status, error=describe_error(error))
            self._is_connected = False
            return False
        record(COMPLETED, Status.ACKNOWLEDGED, **fields)
        self._is_connected = plan.keeps_connection
        return True

    def _write(self, key: str | None, value: int) -> dict[str, Any]:
        reply = self._session.write(self._workload, key, value)
        return {} if self._plan.calibration.replies.matches(reply) else {"unclear": str(reply)}

    def _read(self, key: str | None) -> dict[str, Any]:
        result, calibration = self._session.read(self._workload, key), self._plan.calibration
        if key is not None:
            return self._confirm(key, result)
        if not result and calibration.hides_read_errors:
            raise CallError("read returned nothing, as it does when it fails")
        values = calibration.of_this_run(result)
        if unclear := _quote_words(values) if len(values) == len(result) else "":
            self._set = None  # no later read may depend on one that the checks can leave out
            return {"value": values, "unclear": unclear}
        previous, self._set = self._set, set(values)  # a scan may repeat a value while writes go on
        if previous is None:
            return {"value": list(self._set)}
        return {"value": list(self._set - previous), "removed": tuple(previous - self._set), "size": len(self._set)}

    def _confirm(self, key: str, value: Value) -> dict[str, Any]:
        """Read a register again if it seems to be missing, because an answer that a crash cuts off is empty too."""
        if value is None:
            value = self._session.read(self._workload, key)
            if value is not None and key in self._existing_keys:
                return {"value": None, "unclear": "nothing for an existing key"}
        if value is not None:
            self._existing_keys.add(key)
        return {"value": value, "unclear": _quote_words([value])}


def _quote_words(values: Sequence[Value]) -> str:
    """Return a read's text if it has words, which may be an error message as well as corrupt data."""
    text = " ".join(each for each in values if isinstance(each, str))
    return f"{text!r:.100}" if any(map(str.isalpha, text.split())) else ""


def _is_failure(workload: Workload, error: Exception) -> bool:
    if isinstance(error, StatusError):
        return error.status in workload.failures
    return any(isinstance(each, type) and isinstance(error, each) for each in workload.failures)
