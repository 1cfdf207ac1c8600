"""The handlers of the bus methods for fault injection. Without a recording, the request handler has no injector."""

from typing import TYPE_CHECKING

from kubus import bus
from kubus.actors.apiserver.fault_injection.messages import (
    InjectRequest,
    RecordingReply,
    RecordingRequest,
    RecordRequest,
)
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.server import Server
from kubus.bus.record import Empty
from kubus.runtime.injected_faults import on_keep, on_undo

if TYPE_CHECKING:
    from kubus.actors.apiserver.fault_injection.injector import FaultInjector


class FaultInjectionMethods:
    def __init__(self, server: Server, handler: RequestHandler) -> None:
        self._server = server
        self._handler = handler
        self._is_kept = False  # until the next injection

    def register(self, bus_server: bus.Server) -> None:
        bus_server.register(RecordRequest, self._record)
        bus_server.register(InjectRequest, self._inject)
        bus_server.register(RecordingRequest, self._report)
        on_undo(self._undo_faults)
        on_keep(self._keep_faults)

    def _keep_faults(self) -> None:
        self._is_kept = True

    async def _undo_faults(self) -> bool:
        if self._handler.injector is None or self._is_kept:
            return False
        self._handler.injector.inject(InjectRequest())
        return True

    def _record(self, request: RecordRequest, context: bus.Context) -> Empty:
        from kubus.actors.apiserver.fault_injection.injector import FaultInjector

        if self._handler.injector is not None:
            self._handler.injector.inject(InjectRequest())
        self._handler.injector = FaultInjector(self._server, request.user) if request.user else None
        self._server.local_service_ports.clear()
        self._server.local_service_ports.update(request.service_ports or {})
        self._server.log.info("recording began" if request.user else "recording ended", user=request.user)
        return Empty()

    def _inject(self, request: InjectRequest, context: bus.Context) -> Empty:
        self._injector().inject(request)
        self._is_kept = False
        return Empty()

    async def _report(self, request: RecordingRequest, context: bus.Context) -> RecordingReply:
        if not request.revision:
            await self._server.barrier.wait_until_fresh()
        return self._injector().report(request.revision)

    def _injector(self) -> FaultInjector:
        if self._handler.injector is None:
            raise bus.RemoteError("no recording is in progress; call apiserver.record first", kind="invalid")
        return self._handler.injector
