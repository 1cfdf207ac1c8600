"""The paths under /kubus/v1/ with which a test settles the cluster, advances time, injects faults and reads history.

Only the API server of envtest serves them, and only to the group system:masters. Each takes and returns JSON with POST.
Their client is the Go module in examples/go/kubustest.
"""

import asyncio
import contextlib
import datetime
import itertools
from collections.abc import Awaitable, Callable
from typing import Annotated, Any

import msgspec

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.api import errors
from kubus.api.supervisor_messages import BAD_ADVANCE
from kubus.bus import Client, RemoteError
from kubus.cluster.history.reader import UnknownResourceError, object_history
from kubus.cluster.history.text import diff_lines
from kubus.cluster.time_advance.stepper import SteppedCluster, TimeStepper
from kubus.envtest.api_faults import Fault
from kubus.runtime.actor import Actor

MAX_FAULTS = 1000  # every request is compared with each
Seconds = Annotated[float, msgspec.Meta(ge=0)]
Response = ApiResponse | StreamResponse


class Wait(msgspec.Struct, forbid_unknown_fields=True, rename="camel"):
    seconds: Seconds = 0.0  # the length of an advance, or for how long a settled cluster must stay unchanged
    timeout_seconds: Seconds = 60.0


class FaultReference(msgspec.Struct, forbid_unknown_fields=True):
    id: int


class ObjectReference(msgspec.Struct, forbid_unknown_fields=True):
    resource: str
    name: str
    namespace: str = ""


class ControlApi:
    def __init__(self, actor: Actor, server: Server) -> None:
        self._actor, self._server = actor, server
        setup = actor.setup
        self._cluster = SteppedCluster(setup.data_dir, setup.run_dir, lambda: (dict.fromkeys(setup.actors, 0), {}))
        self._stepping = asyncio.Lock()
        self._faults: dict[int, Fault] = {}
        self._fault_ids = itertools.count(1)
        self._operations: dict[str, tuple[type[msgspec.Struct], Callable[[Any], Awaitable[object]]]] = {
            "settle": (Wait, self._settle),
            "advance": (Wait, self._advance),
            "history": (ObjectReference, self._read_history),
            "faults/add": (Fault, self._add_fault),
            "faults/get": (FaultReference, self._get_fault),
            "faults/remove": (FaultReference, self._remove_fault),
        }

    async def handle(self, call: ApiCall, operation: str) -> ApiResponse:
        """Run an operation. Raises ApiError."""
        if "system:masters" not in call.identity.groups:
            raise errors.ApiError(403, "Forbidden", "only the group system:masters may control the test cluster")
        if operation not in self._operations:
            raise errors.path_not_found()
        if call.method != "POST":
            raise errors.method_not_allowed()
        request_type, run = self._operations[operation]
        try:
            request = msgspec.json.decode(call.body, type=request_type)
            return ApiResponse(200, msgspec.json.encode(await run(request)))
        except (UnknownResourceError, ValueError) as error:
            raise errors.bad_request(str(error)) from error
        except RemoteError as error:
            raise (errors.bad_request if error.kind == BAD_ADVANCE else errors.timeout)(error.message) from error

    async def apply_faults(
        self, call: ApiCall, info: RequestInfo, dispatch: Callable[[ApiCall, RequestInfo], Awaitable[Response]]
    ) -> Response:
        """Dispatch a request of the Kubernetes API, or raise the error of the first fault that matches it."""
        user = call.identity.user
        fault = next((fault for fault in self._faults.values() if fault.matches(user, info)), None)
        if fault is None or fault.after_write:
            response = await dispatch(call, info)
            is_written = isinstance(response, ApiResponse) and response.status < 300
            if fault is None or not is_written or not fault.matches(user, info):  # a concurrent write may have used it
                return response
        fault.hits += 1
        raise fault.error()

    async def _settle(self, wait: Wait) -> object:
        now_s = self._actor.clock.monotonic
        deadline_s = now_s() + wait.timeout_seconds
        async with self._stepping:
            while True:
                await TimeStepper(self._cluster, 0.0, max(0.0, round(deadline_s - now_s(), 1))).settle()
                revision = self._actor.changed_revision()
                await asyncio.sleep(min(wait.seconds, wait.timeout_seconds))
                if self._actor.changed_revision() == revision and wait.seconds <= wait.timeout_seconds:
                    return {}
                if now_s() > deadline_s:
                    raise errors.timeout(f"the objects did not stay unchanged for {wait.seconds:g} s")

    async def _advance(self, wait: Wait) -> object:
        async with (
            self._stepping,
            contextlib.aclosing(TimeStepper(self._cluster, wait.seconds, wait.timeout_seconds).run()) as steps,
        ):
            async for _ in steps:
                pass
        return {"time": datetime.datetime.fromtimestamp(self._actor.clock.wall(), datetime.UTC)}

    async def _read_history(self, reference: ObjectReference) -> object:
        with contextlib.closing(Client("cli@envtest")) as client:
            directory = self._actor.setup.directory
            history = await object_history(client, directory, reference.resource, reference.name, reference.namespace)
        if not history:
            raise errors.not_found(reference.resource, reference.name)
        return {"text": "\n".join([*(f"Warning: {warning}" for warning in history.warnings), *diff_lines(history)])}

    async def _add_fault(self, fault: Fault) -> object:
        if len(self._faults) >= MAX_FAULTS:
            raise errors.bad_request(f"at most {MAX_FAULTS} faults can exist; remove some")
        if fault.resource and not self._is_served(fault.resource):
            raise errors.bad_request(
                f"unknown resource {fault.resource!r}; expected a name such as pods, pods/status or deployments.apps"
            )
        fault_id = next(self._fault_ids)
        self._faults[fault_id] = fault
        return {"id": fault_id}

    def _is_served(self, name: str) -> bool:
        group_resource, _, subresource = name.partition("/")
        aggregator = self._server.aggregator
        extensions = aggregator.remote_api_services() if aggregator is not None else ()
        return any(extension.remote.group == group_resource.partition(".")[2] for extension in extensions) or any(
            resource.group_resource == group_resource and subresource in ("", *resource.subresources)
            for resource in self._server.registry
        )

    async def _get_fault(self, reference: FaultReference) -> object:
        if reference.id not in self._faults:
            raise errors.not_found("faults", str(reference.id))
        return {"hits": self._faults[reference.id].hits}

    async def _remove_fault(self, reference: FaultReference) -> object:
        self._faults.pop(reference.id, None)
        return {}
