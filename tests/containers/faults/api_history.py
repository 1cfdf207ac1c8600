"""API clients for fault tests, and the history of their responses.

Creators create unique objects and record the acknowledged ones. Writers and readers share a few objects, whose
histories must be linearizable. Listers check that revisions never decrease.

All clients use one endpoint and retry immediately. A write without a response, or with a 5xx response, has an unknown
outcome: it may have taken effect, or may do so later.
"""

import base64
import concurrent.futures
import ctypes
import http.client
import itertools
import json
import ssl
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

from kubus.chaos.history.operations import Kind, Operation, Status
from tests.support.consistency import check_registers, check_revisions
from tests.support.polling import eventually

PATIENCE_S = 5.0  # for one answer; then the client hangs up
REST_S = 0.01  # between two requests of one client: enough of them to see a gap, not so many that they are the load
REGISTERS = 3
CLONE_NEWNET = 0x40000000  # <sched.h>
PATH = "/api/v1/namespaces/default/configmaps"


class Door:
    """An API endpoint, given by a kubeconfig and optionally a network namespace."""

    def __init__(self, kubeconfig: Path, namespace: str = ""):
        self._namespace = namespace
        config = yaml.safe_load(kubeconfig.read_text())
        self.address = urlsplit(config["clusters"][0]["cluster"]["server"])
        user = config["users"][0]["user"]
        authority = base64.b64decode(config["clusters"][0]["cluster"]["certificate-authority-data"]).decode()
        self.context = ssl.create_default_context(cadata=authority)
        with tempfile.NamedTemporaryFile("wb") as pair:
            pair.write(base64.b64decode(user["client-certificate-data"]))
            pair.write(base64.b64decode(user["client-key-data"]))
            pair.flush()
            self.context.load_cert_chain(pair.name)

    def enter(self) -> None:
        """Move the calling thread permanently into the clients' network namespace. This needs Linux."""
        if self._namespace:
            with open(f"/var/run/netns/{self._namespace}") as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                    raise OSError(ctypes.get_errno(), "setns")

    def connect(self) -> http.client.HTTPSConnection:
        assert self.address.hostname
        host, port = self.address.hostname, self.address.port
        return http.client.HTTPSConnection(host, port, timeout=PATIENCE_S, context=self.context)


class NoAnswer(OSError):
    """A broken connection or a server error, after which the outcome of a write is unknown."""


class Client:
    """A connection that is reopened after a failure, as in a client library's pool."""

    def __init__(self, door: Door):
        self._door = door
        self._connection = door.connect()

    def send_request(self, method: str, path: str, body: Any = None) -> tuple[int, dict[str, Any]]:
        """Return the status code and body. Raises NoAnswer."""
        try:
            text = None if body is None else json.dumps(body)
            self._connection.request(method, path, text, {"Content-Type": "application/json"})
            answer = self._connection.getresponse()
            content = answer.read()
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            self._connection = self._door.connect()
            raise NoAnswer(repr(error)) from error
        if answer.status >= 500 or answer.status == 429:
            raise NoAnswer(f"{answer.status}: {content[:200]!r}")
        return answer.status, json.loads(content)


@dataclass
class History:
    """The responses of all clients, with monotonic times."""

    operations: list[Operation] = field(default_factory=list)
    acknowledged: list[str] = field(default_factory=list)  # names of objects that were created
    answers: list[tuple[float, float, int]] = field(default_factory=list)  # (begin, end, revision) of lists
    successes: list[tuple[float, str]] = field(default_factory=list)  # when, and which client
    failures: list[tuple[float, str, str]] = field(default_factory=list)
    served_since: dict[str, float] = field(default_factory=dict)  # when each client's last successful request began

    def has_served_all(self, started_after_s: float) -> bool:
        """Return whether every client, writers included, has completed a request that began after the given time."""
        return min(self.served_since.values()) > started_after_s

    def gap_s(self, begin: float, end: float) -> float:
        """Return the longest time between `begin` and `end` in which no client got a response."""
        times = [begin, *sorted(when for when, _ in self.successes if begin < when < end), end]
        return max(after - before for before, after in itertools.pairwise(times))

    def worst_gap_s(self, begin: float, end: float) -> float:
        """Return the longest time between `begin` and `end` that any one client waited for a response."""
        found = 0.0
        for name in {name for _, name in self.successes}:
            times = [when for when, who in self.successes if who == name]
            before = max((when for when in times if when <= begin), default=begin)
            after = min((when for when in times if when >= end), default=end)
            inside = [before, *sorted(when for when in times if begin < when < end), after]
            found = max(found, max(late - early for early, late in itertools.pairwise(inside)))
        return found

    def wrong(self, stored: set[str]) -> list[str]:
        """Return the consistency violations. `stored` has the names of all objects at the end."""
        lost = [f"{name} was acknowledged and is lost" for name in self.acknowledged if name not in stored]
        return lost + check_registers(self.operations) + check_revisions(self.answers)


class Clients:
    """All clients of one endpoint."""

    def __init__(self, door: Door, rest_s: float = REST_S):
        self._door, self._rest_s = door, rest_s
        self.history = History()
        self._stop = threading.Event()
        self._numbers = itertools.count()
        self._tag = f"h{time.monotonic_ns():x}"  # several histories of one cluster keep apart

    @contextmanager
    def working(self) -> Iterator[History]:
        """Send requests continuously from several threads while the block runs."""
        eventually(lambda: self._aside(self._prepare), "the shared objects are there")
        roles: list[Callable[[Client, str], None]] = [self._create, self._create, self._list]
        roles += [self._write, self._write, self._read, self._read]
        named_roles = {f"{role.__name__}-{number}": role for number, role in enumerate(roles)}
        self.history.served_since = dict.fromkeys(named_roles, 0.0)
        threads = [
            threading.Thread(target=self._work, args=(role, name), daemon=True) for name, role in named_roles.items()
        ]
        for thread in threads:
            thread.start()
        try:
            yield self.history
        finally:
            self._stop.set()
            for thread in threads:
                thread.join(2 * PATIENCE_S)

    def stored(self) -> set[str]:
        """Return the names of all existing objects."""
        return self._aside(
            lambda client: {item["metadata"]["name"] for item in client.send_request("GET", PATH)[1]["items"]}
        )

    def get(self, path: str) -> dict[str, Any]:
        return self._aside(lambda client: client.send_request("GET", path)[1])

    def _prepare(self, client: Client) -> bool:
        """Create the shared objects, unless an earlier attempt has created them."""
        made = (_config_map(self._register(number), "none") for number in range(REGISTERS))
        return all(client.send_request("POST", PATH, each)[0] in (201, 409) for each in made)

    def _aside(self, do: Callable[[Client], Any]) -> Any:
        """Run a function in a thread in the clients' network namespace."""

        def go() -> Any:
            self._door.enter()
            return do(Client(self._door))

        with concurrent.futures.ThreadPoolExecutor(1) as aside:
            return aside.submit(go).result()

    def _work(self, role: Callable[[Client, str], None], name: str) -> None:
        self._door.enter()
        client = Client(self._door)
        while not self._stop.is_set():
            started_s = time.monotonic()
            try:
                role(client, name)
            except NoAnswer as error:
                self.history.failures.append((time.monotonic(), name, str(error)))
            else:
                self.history.successes.append((time.monotonic(), name))
                self.history.served_since[name] = started_s
            time.sleep(self._rest_s)

    def _register(self, number: int) -> str:
        return f"{self._tag}-register-{number % REGISTERS}"

    def _create(self, client: Client, name: str) -> None:
        made = f"{self._tag}-made-{next(self._numbers)}"
        status, answer = client.send_request("POST", PATH, _config_map(made, name))
        assert status == 201, answer
        self.history.acknowledged.append(made)

    def _list(self, client: Client, name: str) -> None:
        begin = time.monotonic()
        _, answer = client.send_request("GET", PATH + "?labelSelector=none%3Dof-them")
        self.history.answers.append((begin, time.monotonic(), int(answer["metadata"]["resourceVersion"])))

    def _write(self, client: Client, name: str) -> None:
        number = next(self._numbers)
        key, value = self._register(number), f"{name}/{number}"
        begin, outcome = time.monotonic(), Status.UNKNOWN
        try:
            status, answer = client.send_request("PUT", f"{PATH}/{key}", _config_map(key, value))
            assert status == 200, answer
            outcome = Status.ACKNOWLEDGED
        finally:
            self.history.operations.append(Operation(Kind.WRITE, key, value, outcome, begin, time.monotonic()))

    def _read(self, client: Client, name: str) -> None:
        key = self._register(next(self._numbers))
        begin = time.monotonic()
        _, answer = client.send_request("GET", f"{PATH}/{key}")
        value = answer["data"]["value"]
        found = None if value == "none" else value
        self.history.operations.append(Operation(Kind.READ, key, found, Status.ACKNOWLEDGED, begin, time.monotonic()))


def _config_map(name: str, value: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"value": value}}
