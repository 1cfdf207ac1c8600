"""Calls a method of any Kubus component by name, with plain data as arguments and result.

Built-in components declare their methods in message modules. User-written components report theirs on request.
"""

import functools
import importlib
import importlib.util
import inspect
from collections.abc import AsyncGenerator, Collection, Mapping
from typing import Any, NamedTuple

import msgspec

from kubus.bus.address import Directory, ipc_endpoint, role_of
from kubus.bus.client import Client
from kubus.bus.errors import Refused, Unavailable
from kubus.bus.record import ANYONE, Request
from kubus.cluster.client.fork_safety import fork_lock
from kubus.cluster.client.record_json import (
    InvalidArgumentError,
    describe_type,
    list_fields,
    records_in,
    to_json_value,
    to_record,
)
from kubus.runtime.own_methods import (
    CustomMethodInfo,
    ListCustomMethodsRequest,
    MethodArguments,
    MethodResult,
    request_type_for_method,
)
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME as SUPERVISOR

CONTROL_MESSAGES_MODULE = "kubus.runtime.messages"  # methods on every actor's control socket
# Methods on the work socket of every actor that other machines can reach.
KEY_MESSAGES_MODULE = "kubus.runtime.key_messages"
SUPERVISOR_MESSAGES_MODULE = "kubus.runtime.supervisor.messages"
NODE_MESSAGES_MODULE = "kubus.api.supervisor_messages"  # the supervisor's additional methods for managing nodes
MAX_CACHED_NAMES = 256  # finding an actor's methods searches the import path, which takes longer than a request


def control_methods() -> dict[str, type[Request]]:
    return _request_types_in(CONTROL_MESSAGES_MODULE)


def key_methods() -> dict[str, type[Request]]:
    return _request_types_in(KEY_MESSAGES_MODULE)


def supervisor_methods() -> dict[str, type[Request]]:
    return _request_types_in(SUPERVISOR_MESSAGES_MODULE) | _request_types_in(NODE_MESSAGES_MODULE)


@functools.lru_cache(MAX_CACHED_NAMES)
def is_builtin_role(role: str) -> bool:
    """Return whether a component role, such as `kubelet`, is part of Kubus rather than user-written."""
    return _module_exists(f"kubus.actors.{role.replace('-', '_')}")


def role_methods(role: str) -> dict[str, type[Request]]:
    """Return the request types that a built-in component serves, by method name. User-written ones have none."""
    module = f"kubus.actors.{role.replace('-', '_')}.messages"
    found = _request_types_in(module) if _module_exists(module) else {}
    if role == "apiserver":
        found |= _request_types_in("kubus.api.messages")
        found |= _request_types_in("kubus.actors.apiserver.fault_injection.messages")
    elif role == "kubelet":
        found |= _request_types_in("kubus.actors.kubelet.faults.messages")
        found |= _request_types_in("kubus.actors.kubelet.lifecycles.messages")
    return found


def _module_exists(module: str) -> bool:
    with fork_lock:  # the search imports the parent packages
        return importlib.util.find_spec(module) is not None


def _request_types_in(module: str) -> dict[str, type[Request]]:
    with fork_lock:
        found = vars(importlib.import_module(module)).values()
    return {
        kind.method: kind
        for kind in found
        if inspect.isclass(kind) and issubclass(kind, Request) and kind is not Request
    }


CALL_TIMEOUT_S = 10.0
NON_ACTOR_ROLE = "containerd"  # a supervised process that is not on the bus
BALANCER_ROLE = "balancer"  # as an actor's name, it means the first balancer, for which the others stand by


class NotRunning(Unavailable):
    """No cluster runs on the data directory.

    It is also raised if the Docker container of the node that you call is not running.
    """


class UnknownActorError(Refused):
    """No actor has the given name, or the given role matches several actors."""


class InvalidCallError(Refused):
    """The actor has no such method, or the arguments are invalid."""


def find_actor(names: Collection[str], wanted: str) -> str:
    """Return an actor's full name, given its name or a role that only one actor has. Raises UnknownActorError."""
    if wanted in names:
        return str(wanted)  # the bus cannot encode a subclass, such as `Leader`
    matches = [name for name in names if role_of(name) == wanted]
    if len(matches) == 1 or (matches and wanted == BALANCER_ROLE):
        return matches[0]
    if matches:
        raise UnknownActorError(f"{wanted} is ambiguous; specify one of {', '.join(matches)}")
    with fork_lock:
        import difflib

    close = difflib.get_close_matches(wanted, names, 1)
    hint = f"; did you mean {close[0]}?" if close else (f"; known actors: {', '.join(names)}")
    raise UnknownActorError(f"no actor {wanted}{hint}")


class MethodInfo(NamedTuple):
    """A method of an actor. `records` defines each record that `signature` refers to, as `NAME(FIELDS)`.

    It has a `name`, and `stream` says whether it streams its replies.
    """

    name: str
    signature: str  # in Python syntax, such as `(name: str) -> str`
    stream: bool
    description: str = ""
    records: tuple[str, ...] = ()


def types_of_method(kind: type[Request]) -> list[Any]:
    """Return the types of a method's parameters, reply and input."""
    return [*(field.type for field in msgspec.structs.fields(kind)), kind.reply, kind.input]


def describe_method(kind: type[Request]) -> MethodInfo:
    signature = f"({', '.join(list_fields(kind))}) -> {describe_type(kind.reply)}"
    description = " ".join(inspect.cleandoc(kind.__doc__ or "").partition("\n\n")[0].split())
    records = (f"{each.__name__}({', '.join(list_fields(each))})" for each in records_in(types_of_method(kind)))
    return MethodInfo(kind.method, signature, kind.stream, description, tuple(records))


class MethodCaller:
    """Calls methods by name on a cluster's components and supervisors."""

    def __init__(self, client: Client, directory: Directory) -> None:
        self._client = client
        self.directory = directory
        self.supervisors = {SUPERVISOR: ipc_endpoint(directory.run_dir, SUPERVISOR, "control")}  # endpoints by name
        self._own: dict[str, dict[str, CustomMethodInfo]] = {}  # cached methods of custom actors

    async def call(
        self, actor: str, method: str, arguments: Mapping[str, Any], *, timeout_s: float = CALL_TIMEOUT_S
    ) -> Any:
        """Call a method and return the reply as plain data. Raises BusError."""
        endpoint, kind = await self.resolve_method(actor, method, timeout_s)
        if kind.stream:
            raise InvalidCallError(f"{kind.method} is a stream")
        return _to_plain_data(
            await self._client.request(endpoint, _build_request(kind, arguments), timeout_s=timeout_s)
        )

    async def stream(
        self, actor: str, method: str, arguments: Mapping[str, Any], *, timeout_s: float = CALL_TIMEOUT_S
    ) -> AsyncGenerator[Any]:
        """Yield the items of a streaming method, or the reply of a unary one. `timeout_s` limits only the start."""
        endpoint, kind = await self.resolve_method(actor, method, timeout_s)
        if not kind.stream:
            yield _to_plain_data(
                await self._client.request(endpoint, _build_request(kind, arguments), timeout_s=timeout_s)
            )
            return
        async with self._client.stream(endpoint, _build_request(kind, arguments), timeout_s=timeout_s) as items:
            async for item in items:
                yield _to_plain_data(item)

    async def resolve_method(
        self, actor: str, method: str, timeout_s: float = CALL_TIMEOUT_S
    ) -> tuple[str, type[Request]]:
        """Return a method's endpoint and request type. Raises UnknownActorError or InvalidCallError."""
        name = find_actor([*self.supervisors, *self.directory.names], actor)
        offered = _declared_methods(name)
        role = role_of(name)
        for socket, requests in offered.items():
            for known in (method, f"{role}.{method}"):
                if known in requests:
                    return self._endpoint(name, socket), requests[known]
        if role == SUPERVISOR or is_builtin_role(role):
            known_methods = [known for requests in offered.values() for known in requests]
            raise InvalidCallError(f"{name} has no method {method}; available methods: {', '.join(known_methods)}")
        return await self._resolve_custom_method(name, method, timeout_s)

    async def list_methods(self, actor: str, timeout_s: float = CALL_TIMEOUT_S) -> list[MethodInfo]:
        """Return a custom actor's own methods, and the declared ones that this client may call without an input stream.

        Raises BusError.
        """
        name = find_actor([*self.supervisors, *self.directory.names], actor)
        is_custom = role_of(name) != SUPERVISOR and not is_builtin_role(role_of(name))
        own = await self._fetch_custom_methods(name, timeout_s) if is_custom else {}
        caller = ANYONE | {role_of(self._client.sender)}
        return [MethodInfo(each.name, each.signature, each.stream) for each in own.values()] + [
            describe_method(kind)
            for requests in reversed(_declared_methods(name).values())
            for _, kind in sorted(requests.items())
            if kind.roles & caller and kind.input is None
        ]

    async def _fetch_custom_methods(self, name: str, timeout_s: float) -> dict[str, CustomMethodInfo]:
        endpoint = self._endpoint(name, "work")
        response = await self._client.request(endpoint, ListCustomMethodsRequest(), timeout_s=timeout_s)
        self._own[name] = {each.name: each for each in response.methods}
        return self._own[name]

    async def _resolve_custom_method(self, name: str, method: str, timeout_s: float) -> tuple[str, type[Request]]:
        endpoint = self._endpoint(name, "work")
        full = method if "." in method else f"{role_of(name)}.{method}"
        if full not in self._own.get(name, {}):
            await self._fetch_custom_methods(name, timeout_s)
        found = self._own[name].get(full)
        if found is None:
            signatures = [f"{each.name}{each.signature}" for each in self._own[name].values()]
            raise InvalidCallError(
                f"{name} has no method {method}; available methods: "
                f"{', '.join([*signatures, *_declared_methods(name)['control']])}"
            )
        return endpoint, request_type_for_method(full, stream=found.stream)

    def _endpoint(self, name: str, socket: str) -> str:
        return self.supervisors.get(name) or self.directory.endpoint(name, socket)


@functools.lru_cache(MAX_CACHED_NAMES)
def _declared_methods(name: str) -> dict[str, dict[str, type[Request]]]:
    """Return the remotely callable methods that a component declares, grouped by the socket that serves them."""
    role = role_of(name)
    if role == SUPERVISOR:
        return {"control": supervisor_methods()}
    return {"control": control_methods(), "work": role_methods(role) if is_builtin_role(role) else {}}


def _build_request(kind: type[Request], arguments: Mapping[str, Any]) -> Request:
    if issubclass(kind, MethodArguments):
        return kind(dict(arguments))
    try:
        request: Request = to_record(dict(arguments), kind)
    except InvalidArgumentError as error:
        raise InvalidCallError(f"{kind.method}: {error}") from error
    return request


def _to_plain_data(response: Any) -> Any:
    return response.value if isinstance(response, MethodResult) else to_json_value(response)
