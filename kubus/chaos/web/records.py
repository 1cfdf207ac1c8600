"""What a recording notes about HTTP traffic and the Pods that serve it. Times are in seconds from its start."""

import math

import msgspec

from kubus.actors.kubelet.lifecycles.messages import ContainerStop
from kubus.chaos.web.traffic import Traffic

# How a request can fail, besides "status 503" and the like.
REFUSED, UNREACHABLE, CUT, TIMED_OUT, INVALID = "refused", "unreachable", "cut off", "timed out", "invalid response"
RESET = "reset"  # a new connection was closed before the server had read the request
UNSENT = "unsent"  # the generator was late or lacked a socket, which says nothing about the server


class HttpRequest(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    start_s: float
    end_s: float
    error: str = ""
    late_s: float = 0.0  # behind the schedule
    is_reused: bool = False  # it ended on a connection that had served an earlier request
    is_retried: bool = False  # its first connection was closed without a response
    peer: str = ""  # the address behind the Service's, if it has connected and the kernel has told
    may_be_cut: bool = False  # it was retried without proof that the server had not read it
    is_redirected: bool = False

    @property
    def is_dropped(self) -> bool:
        return self.error not in ("", UNSENT)


class PodLife(msgspec.Struct, omit_defaults=True):
    """A time is None if that was not seen to happen."""

    name: str
    is_new: bool = False  # it was created during the recording
    ips: list[str] = []
    ready_s: float | None = None
    deleted_s: float | None = None
    is_evicted: bool = False
    unlisted_s: float | None = None  # it last stopped being a ready endpoint
    starting_s: float | None = None  # the last sample before it listened
    listening_s: float | None = None
    closed_s: float | None = None  # the first sample after it last listened
    stops: list[ContainerStop] = []
    readiness_flips_s: list[float] = []  # before its deletion, it lost its readiness, regained it, and so on

    @property
    def ready_periods(self) -> list[tuple[float, float]]:
        if self.ready_s is None:
            return []
        times_s = [self.ready_s, *self.readiness_flips_s, math.inf if self.deleted_s is None else self.deleted_s]
        return list(zip(times_s[::2], times_s[1::2], strict=False))

    def has_lost_readiness_at(self, at_s: float) -> bool:
        is_deleted = self.deleted_s is not None and self.deleted_s < at_s
        return not is_deleted and sum(each <= at_s for each in self.readiness_flips_s) % 2 == 1


class PreStop(msgspec.Struct, frozen=True):
    handler: str = ""  # its type, such as "exec"
    sleep_s: int = 0  # if it does nothing else


class Settings(msgspec.Struct, frozen=True):
    """The parts of a workload's spec that advice refers to."""

    kind: str
    name: str
    selector: str
    replicas: int
    container: str  # the one that serves `port`
    port: int
    grace_s: int = 30
    pre_stop: str = ""  # the type of the container's handler, such as "sleep"
    sleep_s: int = 0  # of that handler, if it does nothing else
    readiness_probe: str = ""  # its type, such as "httpGet"
    other_hooks: dict[str, PreStop] = {}  # of each other ordinary container
    budget: str = ""  # the name of the PodDisruptionBudget
    is_sidecar: bool = False  # `container` is an init container
    is_guessed: bool = False  # several containers could serve the port, and none declares it


class TrafficRecord(msgspec.Struct):
    traffic: Traffic  # without its body and the values of its headers, which can be secret
    namespace: str
    selector: str
    settings: Settings | None = None
    usual_s: float = 0.0  # the duration of a slow request before the faults
    problem: str = ""  # why the record is incomplete
    settled_s: float | None = None  # from then on, the steps were over and the old Pods gone
    pods: list[PodLife] = []
    requests: list[HttpRequest] = []
    is_direct: bool = True  # the URL names a Service of the Pods
    frontend: str = ""  # the Service that gets the requests instead, and whose Pods call the selected ones

    @property
    def is_port_confirmed(self) -> bool:
        """Whether a Pod has listened on the port of `settings`, which is a guess behind a frontend."""
        return any(pod.listening_s is not None for pod in self.pods)
