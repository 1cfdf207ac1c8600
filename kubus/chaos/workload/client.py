"""A client of one member of the application. Apart from the reader of its journal, this runs in a forked process."""

import asyncio
import contextlib
import errno
import inspect
import itertools
import mmap
import os
import random
import subprocess
import tempfile
import time
from collections.abc import AsyncIterable, Callable, Sequence
from typing import Any, Literal, NamedTuple

import msgspec

from kubus.chaos.history.operations import Kind, Operation, Status
from kubus.chaos.workload.datastore import DATASTORE, DATASTORE_NAME
from kubus.chaos.workload.definition import Member, Workload
from kubus.thread_safety import prepared
from kubus.verdict import last_lines

RECONNECT_DELAY_S = 0.2  # keeps the clients of a member that is down or read-only from spinning
MAX_ERROR_LENGTH = 300  # every failed operation of a history has such a text
PERMANENT_ERRORS = ("NameError", "ModuleNotFoundError", "exit status 127")  # waiting for the application cannot help
PENDING, COMPLETED = b"?", b"="

Value = int | str | None


class CallError(Exception):
    """The function raised an exception or did not return in time, or its process died."""


class CommandStatusError(CallError):
    def __init__(self, status: int, output: str) -> None:
        super().__init__(f"exit status {status}" + (output and f": {output}"))
        self.status = status


def describe_error(error: BaseException) -> str:
    text = " ".join(last_lines(str(error)[:MAX_ERROR_LENGTH]).split())
    if isinstance(error, OSError) and error.errno == errno.ENOTSOCK:
        text += "; each client must open its own connection, in `connect`"
    return text if isinstance(error, CallError) else type(error).__name__ + (text and f": {text}")


class Session:
    """Calls the functions or commands of a workload, and connects on first use. Raises whatever they raise."""

    def __init__(self, member: Member, connect: Callable[[Member], object] | None) -> None:
        self._member, self._connect = member, connect
        self._db: object = member
        self._runner = asyncio.Runner()  # creates its loop on first use
        self.is_open = False

    def open(self) -> None:
        if not self.is_open and self._connect is not None:
            self._db = self._finish(self._connect(self._member))
        self.is_open = True

    def close(self) -> None:
        with contextlib.suppress(Exception):  # the connection is broken, and its first error is recorded
            self._finish(getattr(self._db, "close", lambda: None)())
        self._runner.close()

    def call(self, function: Callable[..., object] | str, key: str | None = None, value: int | None = None) -> Any:
        self.open()
        if isinstance(function, str):
            return self._run_command(function, key, value)
        return self._finish(function(self._db, *(each for each in (key, value) if each is not None)))

    def write(self, workload: Workload, key: str | None, value: int) -> None:
        if self.call(workload.write, key, value) is False:
            raise CallError("write returned False")

    def read(self, workload: Workload, key: str | None) -> Value | list[Value]:
        result = self.call(workload.read, key)
        if key is not None:
            return parse_value(result)
        if isinstance(result, AsyncIterable):
            result = self._finish(_collect(result))
        items = result.split() if isinstance(result, str | bytes) else () if result is None else result
        return [value for value in map(parse_value, items) if value is not None]

    def _finish(self, result: object) -> Any:
        return self._runner.get_loop().run_until_complete(result) if inspect.isawaitable(result) else result

    def _run_command(self, command: str, key: str | None, value: int | None) -> str:
        variables = {"MEMBER": self._member.name, "HOST": self._member.host, "NAMESPACE": self._member.namespace}
        variables |= {"KEY": key or "", "VALUE": str(value or "")}
        done = subprocess.run(
            command, shell=True, input="", capture_output=True, errors="replace", env=os.environ | variables
        )
        if done.returncode:
            raise CommandStatusError(done.returncode, (done.stderr or done.stdout).strip()[-MAX_ERROR_LENGTH // 2 :])
        return done.stdout


async def _collect(items: AsyncIterable[object]) -> list[object]:
    return [item async for item in items]


def parse_value(item: object) -> Value:
    """Return the integer that a driver has returned as a number, as text or as a row. Anything else stays text."""
    if isinstance(item, bytes | bytearray | memoryview):
        item = bytes(item).decode(errors="replace")
    if isinstance(item, Sequence) and not isinstance(item, str) and len(item) <= 1:
        return parse_value(item[0]) if item else None
    text = "" if item is None else str(item).strip()
    try:
        return int(text.rstrip("0").removesuffix(".") if "." in text else text)
    except ValueError:
        return text or None


class Journal:
    """The operations of one process, in a file, so that the process never waits for the reader.

    Before each call of the driver, the process appends the record that is true if it dies during that call. The reader
    can therefore kill it at any moment without missing a write. With the first byte, the reader asks it to stop.
    """

    def __init__(self) -> None:
        self._file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115 - `close` closes it
        self._decode = msgspec.json.Decoder(prepared(Operation)).decode
        self._offset = self._file.write(b"\0")
        self.descriptor = self._file.fileno()
        self.pending: Operation | None = None  # as of the last read

    def request_stop(self) -> None:
        os.pwrite(self.descriptor, b"\1", 0)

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
    """What one client does. All clients have the same `stride` and different offsets, so no value is written twice."""

    number: int
    kind: Kind
    keys: Sequence[str | None]
    next_value: int
    stride: int
    epoch_s: float  # the monotonic time at which the run began


class Job(NamedTuple):
    """What one process does with its member."""

    action: Literal["setup", "write", "read", "leader", "client"]
    workload: Any  # a `Workload`, its form as data, or None to ask for the leader without a connection
    member: Member
    key: str | None = None
    value: int = 0
    is_leader: Any = None
    plan: ClientPlan | None = None
    journal: int = -1  # a descriptor

    def as_data(self) -> "Job":
        """Return this job for a new interpreter. It must not call functions of the user's."""
        if self.workload is DATASTORE:
            return self._replace(workload=DATASTORE_NAME)
        statuses = [each for each in self.workload.failures if isinstance(each, int)]
        return self._replace(workload=vars(self.workload) | {"checks": (), "failures": statuses})

    def run(self) -> object:
        workload = self.workload
        if isinstance(workload, dict | str):
            workload = Workload(**workload) if isinstance(workload, dict) else DATASTORE
        session = Session(self.member, workload and workload.connect)
        match self.action:
            case "leader":
                return bool(session.call(self.is_leader))
            case "read":
                return session.read(workload, self.key)
            case "write":
                session.write(workload, self.key, self.value)
            case "setup":
                session.call(workload.setup)
            case "client":
                assert self.plan is not None
                _run_client(workload, self.member, self.plan, self.journal)
        return None


def _run_client(workload: Workload, member: Member, plan: ClientPlan, journal: int) -> None:
    stop_flag = mmap.mmap(journal, 1)
    session, is_broken = Session(member, workload.connect), False

    def record(mark: bytes, status: Status, error: str = "") -> None:
        end_s = time.monotonic() - plan.epoch_s
        operation = Operation(plan.kind, key, value, status, start_s, end_s, plan.number, member.name, error)
        line = mark + msgspec.json.encode(operation) + b"\n"
        if os.write(journal, line) != len(line):
            raise OSError("the disk of the temporary directory is full")

    for number in itertools.count(plan.next_value, plan.stride):
        if stop_flag[0]:
            return
        key, start_s = random.choice(plan.keys), time.monotonic() - plan.epoch_s
        value: object = number if plan.kind is Kind.WRITE else None
        status_on_error = Status.FAILED  # until the request can have been sent
        try:
            if is_broken or not session.is_open:
                record(PENDING, Status.FAILED)
                session.close()
                session, is_broken = Session(member, workload.connect), False
                session.open()
            start_s, status_on_error = time.monotonic() - plan.epoch_s, Status.UNKNOWN
            record(PENDING, Status.UNKNOWN)
            if plan.kind is Kind.WRITE:
                session.write(workload, key, number)
            else:
                value = session.read(workload, key)
        except Exception as error:  # noqa: BLE001 - any error of a driver is an outcome
            record(COMPLETED, Status.FAILED if _is_failure(workload, error) else status_on_error, describe_error(error))
            is_broken = True
        else:
            record(COMPLETED, Status.ACKNOWLEDGED)
        # Random intervals keep the clients from falling into step, in which their operations would never overlap.
        left_s = (
            start_s + plan.epoch_s + random.uniform(0, 2 / workload.rate) - time.monotonic() if workload.rate else 0
        )
        if pause_s := max(left_s, RECONNECT_DELAY_S * is_broken):
            time.sleep(pause_s)


def _is_failure(workload: Workload, error: Exception) -> bool:
    if isinstance(error, CommandStatusError):
        return error.status in workload.failures
    return any(isinstance(each, type) and isinstance(error, each) for each in workload.failures)
