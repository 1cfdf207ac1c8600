"""Bus requests that add and remove nodes, check a machine and advance time, sent to its supervisor.

The command line and the node pool controller send them. The requests for nodes are idempotent.
"""

from typing import Any, ClassVar

from kubus.bus.record import Empty, Record, Request

AUTHORIZED_ROLES = frozenset({"cli", "controller-manager"})  # roles that may add and remove nodes

BAD_NODE = "bad_node"  # error kind: the request is invalid
FAILED = "failed"  # error kind: the operation failed on this machine; a retry may succeed
BAD_ADVANCE = "bad_advance"  # error kind: the cluster's time cannot be advanced as requested
NOT_QUIET = "not_quiet"  # error kind: an advance of time, or a wait for the cluster to settle, has timed out

ADVANCE_TIMEOUT_S = 60.0  # default limit on the real time that an advance takes
ADD_TIMEOUT_S = 60.0  # timeout for creating a node's containerd files and requesting its actors
REMOVE_TIMEOUT_S = 120.0  # timeout for stopping a node's actors and containers


class AddNodeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request that the supervisor create a node on this machine and keep it running.

    `config` must equal that of a node or pool in the cluster config, except for labels. Fails with BAD_NODE or FAILED.
    """

    method: ClassVar[str] = "supervisor.add_node"
    roles: ClassVar[frozenset[str]] = AUTHORIZED_ROLES
    reply: ClassVar[type[Record]] = Empty

    name: str
    config: dict[str, Any]


class RemoveNodeRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to stop a local node and its containers and remove its resources. Fails with BAD_NODE or FAILED."""

    method: ClassVar[str] = "supervisor.remove_node"
    roles: ClassVar[frozenset[str]] = AUTHORIZED_ROLES
    reply: ClassVar[type[Record]] = Empty

    name: str


class Findings(Record, frozen=True, array_like=True, gc=False):
    """What `kubus status` shows about a machine besides its processes. The keys of the mappings are actors."""

    problems: dict[str, list[str]] = {}
    recent_warnings: dict[str, list[str]] = {}
    users: dict[str, str] = {}
    localhost_ports: list[dict[str, Any]] = []
    firewall_problems: list[str] = []
    access_problems: list[str] = []
    runtime_problems: list[str] = []
    snapshot_problem: str = ""
    warnings: list[str] = []  # such as for a certificate that expires soon


class CheckRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the problems of a machine's actors, runtimes, network, snapshots and keys. Fails with FAILED."""

    method: ClassVar[str] = "supervisor.check"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Findings


class TimeProgress(Record, frozen=True, array_like=True, gc=False):
    now_s: float  # the cluster's time, in seconds since the Unix epoch
    steps: int


class AdvanceTimeRequest(Request, frozen=True, array_like=True, gc=False):
    """Advance the time of a simulated cluster, and yield an item for each step. Close the stream to stop early."""

    method: ClassVar[str] = "supervisor.advance_time"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = TimeProgress
    stream: ClassVar[bool] = True

    seconds: float
    timeout_s: float = ADVANCE_TIMEOUT_S


class SettleRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to wait until a simulated cluster has finished its work. The stream then yields one item."""

    method: ClassVar[str] = "supervisor.settle"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty
    stream: ClassVar[bool] = True

    timeout_s: float = ADVANCE_TIMEOUT_S
