"""The bus method that reports the lifecycles of Pods. Times are on the kubelet's monotonic clock."""

from typing import ClassVar

from kubus.bus.record import Record, Request


class PortsPeriod(Record, frozen=True, array_like=True, gc=False):
    """The first and the last of consecutive samples in which a Pod listened on these ports, other than on loopback."""

    first_s: float
    last_s: float
    ports: tuple[int, ...]


class ContainerStop(Record, frozen=True, array_like=True, gc=False):
    """A graceful stop of a container, from the end of its preStop hook."""

    container: str
    signal: str  # empty for that of the image
    signalled_s: float
    grace_s: float  # from the signal until SIGKILL
    exited_s: float | None = None
    exit_code: int | None = None


class Lifecycle(Record, frozen=True, array_like=True, gc=False):
    """What a kubelet has seen of a Pod."""

    periods: tuple[PortsPeriod, ...] = ()
    stops: tuple[ContainerStop, ...] = ()
    received_segments: int = 0  # of TCP
    error: str = ""  # why the last sample has failed


class LifecyclesReply(Record, frozen=True, array_like=True, gc=False):
    """The lifecycles by the UIDs of their Pods, including those that were removed in the last 10 s."""

    now_s: float
    pods: dict[str, Lifecycle]


class LifecyclesRequest(Request, frozen=True, array_like=True, gc=False):
    """Return the listening ports and stop signals of Pods. The kubelet keeps recording for 10 s after each request.

    Errors: BAD_REQUEST.
    """

    method: ClassVar[str] = "kubelet.lifecycles"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = LifecyclesReply

    namespace: str
    selector: str
