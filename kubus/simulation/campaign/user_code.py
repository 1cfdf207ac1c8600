"""Loads the user's modules, and runs the user's checks."""

import importlib
import inspect
import os
import sys
import traceback
from collections.abc import Awaitable, Callable, Sequence
from functools import reduce
from typing import Any

from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.bus import BusError
from kubus.runtime.user_modules import add_to_sys_path, signature_of
from kubus.simulation.cluster import InProcessCluster


class InvalidCheckError(Exception):
    """A check cannot be loaded, or is not a plain function. The user sees the message."""


class ClusterReader:
    """The argument of a check. Its methods have the same signatures as those of the pytest fixture."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self._cluster = cluster
        self.failure: Exception | None = None  # of the cluster during a request; a check cannot swallow it

    def get(self, resource: str, name: str, namespace: str | None = "default") -> Object:
        """Return an object. `namespace` must be None for a cluster-scoped resource. Raises ApiError."""
        return self._request(self._cluster.api.get(resource, name, namespace))

    def objects(self, resource: str, namespace: str | None = None, *, label_selector: str = "") -> list[Object]:
        """List the objects of a resource, in one namespace or in all. Raises ApiError."""
        return [*self._request(self._cluster.api.list(resource, namespace, label_selector=label_selector))["items"]]

    def _request(self, request: Awaitable[Object]) -> Object:
        async def send() -> Object:
            return await request

        try:
            return self._cluster.run(send())
        except Exception as error:
            if not isinstance(error, ApiError | BusError):
                self.failure = self.failure or error
            raise


class UserChecks:
    """The functions that `names` specify as MODULE:FUNCTION. Raises InvalidCheckError."""

    def __init__(self, cluster: InProcessCluster, names: Sequence[str]) -> None:
        self.pass_count = 0  # how often all checks have held
        self._reader = ClusterReader(cluster)
        if names:
            add_to_sys_path(cluster.config.python_path)
        self._checks = {name: _load_check(name) for name in names}

    def failures(self) -> list[str]:
        """Run all checks. One fails if it raises an exception, or returns anything but None or True."""
        failures = [failure for name, check in self._checks.items() if (failure := self._run(name, check))]
        self.pass_count += bool(self._checks) and not failures
        return failures

    def _run(self, name: str, check: Callable[[ClusterReader], object]) -> str:
        try:
            result = check(self._reader)
            failure = "" if result is None or result is True else f"{name} returned {result!r}"
        except Exception as error:  # noqa: BLE001 - any error of the user's function is its result
            frames = traceback.extract_tb(error.__traceback__)[1:]
            places = traceback.format_list([frame for frame in frames if frame.filename == frames[0].filename])
            failure = f"{name} raised {''.join(traceback.format_exception_only(error))}{''.join(places)}".strip()
        if self._reader.failure is not None:
            raise self._reader.failure
        return failure


def _load_check(name: str) -> Callable[[ClusterReader], object]:
    module, _, path = name.partition(":")
    try:
        check: Any = reduce(getattr, path.split("."), importlib.import_module(module))
    except Exception as error:  # the user's module can raise anything
        raise InvalidCheckError(f"--check: {name} cannot be imported: {error!r}") from error
    if inspect.iscoroutinefunction(check) or inspect.isgeneratorfunction(check) or inspect.isasyncgenfunction(check):
        raise InvalidCheckError(f"--check: {name} must be a plain function, without `async` or `yield`")
    try:
        signature_of(check).bind(None)
    except (TypeError, ValueError) as error:
        raise InvalidCheckError(f"--check: {name} must be a function that takes the cluster: {error}") from error
    return check


def unload_user_modules(python_path: Sequence[str]) -> None:
    """Make the next import start afresh, because global variables survive neither a process nor a seed."""
    directories = [os.path.abspath(directory) for directory in python_path]
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] != "kubus" and (file := getattr(module, "__dict__", {}).get("__file__")):
            stem = name.replace(".", os.sep)
            # A package of a virtual environment in such a directory is not at the place that its name implies.
            if any(file in (f"{top}/{stem}.py", f"{top}/{stem}/__init__.py") for top in directories):
                del sys.modules[name]
