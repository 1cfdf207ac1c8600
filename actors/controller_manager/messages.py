"""The bus methods with which tests disturb the controllers, and a diagnosis asks what they wait for."""

from typing import Annotated, ClassVar

from msgspec import Meta

from kubus.bus.record import Empty, Record, Request

WAITS_PATH = "/debug/controllers/waits"  # where the API server relays the leader's `Waits`
MAX_LAG_S = 120.0  # more than a cloud's load balancer takes
LagSeconds = Annotated[float, Meta(ge=0, le=MAX_LAG_S)]


class LagEndpointsRequest(Request, frozen=True, array_like=True, gc=False):
    """Keep deleted Pods in their EndpointSlices for `lag_s` seconds. This setting lasts 10 s. A lag of 0 ends it."""

    method: ClassVar[str] = "controller-manager.lag_endpoints"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty

    holder: str  # chosen by the caller
    namespace: str
    selector: str
    lag_s: LagSeconds


class PauseControllerRequest(Request, frozen=True, array_like=True, gc=False):
    """Pause a controller of this process. It starts no reconcile until you call `resume` or the process restarts."""

    method: ClassVar[str] = "controller-manager.pause"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty

    controller: str


class ResumeControllerRequest(Request, frozen=True, array_like=True, gc=False):
    """A request that a paused controller work through its queue again."""

    method: ClassVar[str] = "controller-manager.resume"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty

    controller: str


class Blocker(Record, frozen=True, array_like=False):
    """An object that must be gone before a controller continues."""

    kind: str
    namespace: str
    name: str
    uid: str
    finalizers: tuple[str, ...] = ()


class WaitReport(Record, frozen=True, array_like=False):
    reason: str
    blocker: Blocker | None = None


class Waits(Record, frozen=True, array_like=False):
    by_uid: dict[str, list[WaitReport]] = {}


class WaitsRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for what the controllers waited for in their latest reconcile of each object."""

    method: ClassVar[str] = "controller-manager.waits"
    roles: ClassVar[frozenset[str]] = frozenset({"apiserver"})
    reply: ClassVar[type[Record]] = Waits
