"""The description of a workload. See docs/reference/chaos.md."""

import functools
import inspect
import math
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Literal

from kubus.chaos.faults import WAIVERS, Promise, check_selector, waived_promises
from kubus.chaos.history.checks import (
    FRESHNESS_CHECKS,
    QUEUE_CHECKS,
    REGISTER_CHECKS,
    SET_CHECKS,
    Check,
    validate_checks,
)
from kubus.runtime.user_modules import signature_of

MAX_CLIENTS = 32  # for each member; every client is a process
PARAMETERS = {
    "set": {"write": ("db", "value"), "read": ("db",)},
    "register": {"write": ("db", "key", "value"), "read": ("db", "key")},
    "queue": {"write": ("db", "value"), "read": ("db",)},
}
DEFAULT_CHECKS = {"set": SET_CHECKS, "register": REGISTER_CHECKS, "queue": QUEUE_CHECKS}
PODS_ROUTE = "pods"
ROUTE = re.compile(rf"{PODS_ROUTE}|(service|ingress)/[a-z0-9][a-z0-9.-]*")


@dataclass(frozen=True)
class Member:
    """A Pod of the application under test, or a route to it, such as "service/db".

    `host` is an IP address, or the host name of an Ingress or a headless Service. In the clients, the name of an
    Ingress resolves to `address`.
    """

    name: str
    host: str
    namespace: str = ""
    labels: Mapping[str, str] = field(default_factory=dict, compare=False)
    address: str = ""


@dataclass(frozen=True)
class Workload:
    """How to write to an application and read from it, for `Cluster.chaos`.

        kubus.Workload(
            connect=lambda member: redis.Redis(member.host),
            write=lambda db, value: db.sadd("values", value),
            read=lambda db: db.smembers("values"),
        )

    In the model "set", `write(db, value)` adds an integer and `read(db)` returns all of them. In the model "register",
    `write(db, key, value)` replaces the value of a key, and `read(db, key)` returns it or None. A "queue" is a set
    whose reads consume. Without `read`, the workload is a probe, and tests only availability. Both can also be shell
    commands. The functions can be asynchronous. They run in forked processes, in the network of the cluster.

    connect             returns `db` for a `Member`, again after each error; without it, `db` is the `Member`
    setup               takes `db`, and creates a table, for example; it is retried until one member accepts it
    members             the label selector of the Pods to which clients connect; the default is that of the faults
    routes              what the clients call: "pods" for each of those Pods, "service/NAME" or "ingress/NAME"
    failures            the exception classes, exit statuses or HTTP statuses that mean that a write has had no effect;
                        after any other error or a timeout, its outcome is unknown
    checks              further checks, as functions of the `History`; names select among the built-in ones
    waive               the promises that the store does not make: "fresh-reads", "power-loss" or "crash-of-all"
    clients             the number of writers for each member; registers have as many readers
    rate                the operations per second of each client, or None for no limit
    timeout_s           the time after which an operation is abandoned, and its process is killed
    recovery_timeout_s  the time that the application has to work as before, and then for its members to agree

    Raises TypeError or ValueError for an invalid argument.
    """

    write: Callable[..., object] | str
    read: Callable[..., object] | str | None = None
    _: KW_ONLY
    connect: Callable[[Member], object] | None = None
    setup: Callable[[Any], object] | str | None = None
    model: Literal["set", "register", "queue"] = "set"
    members: str = ""
    routes: Sequence[str] = (PODS_ROUTE,)
    failures: Sequence[type[Exception] | int] = ()
    checks: Sequence[Check] = ()
    clients: int = 2
    rate: float | None = 25.0
    timeout_s: float = 5.0
    recovery_timeout_s: float = 60.0
    waive: Sequence[str] = ()

    def __post_init__(self) -> None:
        if self.model not in PARAMETERS:
            raise ValueError(f"unknown model {self.model!r}; choose from {', '.join(PARAMETERS)}")
        if self.read is None and self.model != "set":
            raise ValueError(f"the model {self.model!r} needs a read")
        self._check_functions()
        self._check_checks()
        if not isinstance(self.waive, list | tuple) or not all(str(name) in WAIVERS for name in self.waive):
            raise ValueError(f"waive must be a list of {', '.join(WAIVERS)}, not {self.waive!r}")
        is_list = isinstance(self.routes, list | tuple) and self.routes
        if not is_list or not all(ROUTE.fullmatch(str(route)) for route in self.routes):
            raise ValueError(f"routes must be a list of pods, service/NAME or ingress/NAME, not {self.routes!r}")
        if self.members != "":
            check_selector(self.members)
        if not isinstance(self.failures, list | tuple) or not all(map(_is_failure, self.failures)):
            raise TypeError(f"failures must be a list of exception classes or exit statuses, not {self.failures!r}")
        if not isinstance(self.clients, int) or not 1 <= self.clients <= MAX_CLIENTS:
            raise ValueError(f"clients must be an integer from 1 to {MAX_CLIENTS}, not {self.clients!r}")
        for name in ("timeout_s", "recovery_timeout_s", *(["rate"] if self.rate is not None else [])):
            if not isinstance(number := getattr(self, name), int | float) or not 0 < number < math.inf:
                raise ValueError(f"{name} must be a number greater than 0, not {number!r}")

    def _check_functions(self) -> None:
        for name, parameters in (PARAMETERS[self.model] | {"setup": ("db",)}).items():
            if (function := getattr(self, name)) is None and name != "write":
                continue
            if not isinstance(function, str):
                check_function(f"in the model {self.model!r}, {name}", function, parameters)
            elif not function.strip():
                raise ValueError(f"the {name} command is empty")
        if self.connect is not None:
            check_function("connect", self.connect, ("member",))

    def _check_checks(self) -> None:
        if not isinstance(self.checks, list | tuple):
            raise TypeError(f"checks must be a list of names or functions, not {self.checks!r}")
        if self.checks:
            validate_checks(self.checks)
        for check in self.checks:
            if callable(check):
                check_function("a check", check, ("history",))
            elif self.read is None:
                raise ValueError(f"the check {check!r} needs a read")
            elif check not in DEFAULT_CHECKS[self.model]:
                raise ValueError(f"the model {self.model!r} does not have the check {check!r}")

    @property
    def all_checks(self) -> list[Check]:
        """To name "fresh" turns off no other check, because it says nothing about the writes."""
        built_in = () if self.read is None else DEFAULT_CHECKS[self.model]
        selects = any(check in built_in and check != "fresh" for check in self.checks)
        checks = self.checks if selects else [*built_in, *(check for check in self.checks if check != "fresh")]
        allows_stale = Promise.FRESH_READS in waived_promises(self.waive)
        return [check for check in checks if not (allows_stale and check in FRESHNESS_CHECKS)]


def locate(function: Callable[..., object] | str) -> str:
    """Return where the user finds a function or command."""
    if isinstance(function, str):
        return f"the command {function!r}"
    if isinstance(function, functools.partial):
        return locate(function.func)
    code = getattr(inspect.unwrap(function), "__code__", None)
    return f"the function at {code.co_filename}:{code.co_firstlineno}" if code else f"the function {function!r}"


def check_function(name: str, function: Callable[..., object], parameters: Sequence[str]) -> None:
    """Raise TypeError now for a wrong signature, which during a run would look like an error of the application."""
    try:
        signature_of(function).bind(*parameters)
    except TypeError as error:
        raise TypeError(f"{name} must be a function of ({', '.join(parameters)}): {error}") from None
    except ValueError:  # some built-in functions have no signature
        return


def _is_failure(failure: object) -> bool:
    return failure > 0 if isinstance(failure, int) else isinstance(failure, type) and issubclass(failure, Exception)
