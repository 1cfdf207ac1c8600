"""Bus messages for the Kubernetes API, with the same verbs, paths and bodies as over HTTPS.

Any component or user-defined actor may send them, but the API server rejects senders that have no API identity. A
client error is not a bus error: `ApiReply` carries the HTTP status and a `Status` body. A stream that is rejected or
interrupted raises `RemoteError` of kind `STATUS`, with the `Status` object as its detail.
"""

from collections.abc import Mapping
from typing import Any, ClassVar

from kubus.bus.record import ANYONE, Empty, Record, Request

STATUS = "status"
MAX_BATCH_ITEMS = 64  # as many requests as an API server starts in one event loop iteration
MAX_RENEWALS = 512  # renews the Leases of 5,000 Nodes on time even if a response takes a second
TERM_ENDED = "LeaderTermEnded"  # the reason of the Status that refuses the write of a deposed leader
UNKNOWN_RESOURCE = "unknown_resource"  # error kind of apiserver.history_object
DATASTORE_READINESS_CHECK = "etcd-readiness"  # a /readyz check; if it fails, another API server may still work


class ApiReply(Record, frozen=True, array_like=True, gc=False):
    status: int
    content_type: str
    body: bytes
    headers: dict[str, str] = {}
    is_no_op: bool = False  # whether an update or a deletion has left its objects as they were
    datastore_silence_s: float = 0.0  # only for health checks; see `ContactReply`


class Trigger(Record, frozen=True, array_like=True, gc=False):
    """The watch event that queued the key which a controller was reconciling when it sent a write."""

    controller: str
    resource: str
    key: str  # NAMESPACE/NAME, or NAME
    event: str  # created, updated or deleted
    resource_version: str = ""  # empty for a deletion
    later_events: int = 0  # further events for the same key that the reconcile also handled


class LeaderTerm(Record, frozen=True, array_like=True, gc=False):
    """One term of a leader, which lasts while its Lease has this UID, holder and `acquireTime`."""

    namespace: str
    name: str
    uid: str
    holder: str
    acquire_time: str

    @classmethod
    def of(cls, lease: Mapping[str, Any]) -> LeaderTerm:
        metadata, spec = lease["metadata"], lease.get("spec") or {}
        holder, acquire_time = spec.get("holderIdentity") or "", spec.get("acquireTime") or ""
        return cls(metadata["namespace"], metadata["name"], metadata["uid"], holder, acquire_time)


class ApiRequest(Request, frozen=True, array_like=True, gc=False):
    """A REST request. `path` is absolute and percent-encoded as in a URL, and `query` has no leading question mark."""

    method: ClassVar[str] = "api.request"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = ApiReply

    verb: str
    path: str
    query: str = ""
    content_type: str = ""
    accept: str = "application/json"
    body: bytes = b""
    trigger: Trigger | None = None  # recorded in the object history if the sender is the controller manager
    cause: str = ""  # the traced step that sends this request; not in the header, because a batch has several causes
    service_account: str = ""  # in kube-system, as which the controller manager acts; refused from other senders
    term: LeaderTerm | None = None  # a write is committed only while this term lasts


class ApiBatchReply(Record, frozen=True, array_like=True, gc=False):
    replies: list[ApiReply | None]


class ApiBatchRequest(Request, frozen=True, array_like=True, gc=False):
    """Up to 64 creates, bindings, status patches or deletes of Pods. Resend separately any whose reply is null."""

    method: ClassVar[str] = "api.batch"
    roles: ClassVar[frozenset[str]] = frozenset({"controller-manager", "scheduler", "kubelet"})
    reply: ClassVar[type[Record]] = ApiBatchReply

    requests: list[ApiRequest]


class RenewLeasesReply(Record, frozen=True, array_like=True, gc=False):
    revisions: list[int]


class RenewLeasesRequest(Request, frozen=True, array_like=True, gc=False):
    """Set `renewTime` in up to 512 node Leases. If the reply has 0 for a Lease, renew it with an ordinary update."""

    method: ClassVar[str] = "api.renew_leases"
    roles: ClassVar[frozenset[str]] = frozenset({"kubelet"})
    reply: ClassVar[type[Record]] = RenewLeasesReply

    leases: list[tuple[str, int]]  # each name with the revision that the Lease must have
    renew_time: str


# A query parameter of a resumed watch: the age of its resourceVersion in milliseconds. Kubernetes ignores it.
VERSION_AGE_PARAM = "kubusVersionAge"


class ApiChunk(Record, frozen=True, array_like=True, gc=False):
    """A chunk of a streaming API response: either whole lines of JSON watch events, or arbitrary bytes of a log."""

    data: bytes


class ApiStreamRequest(Request, frozen=True, array_like=True, gc=False):
    """A GET request with a streaming response, such as a watch or a followed log.

    If `unhurried` is set, watch events that occur in quick succession may be delayed by a few milliseconds and sent
    together.
    """

    method: ClassVar[str] = "api.stream"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = ApiChunk
    stream: ClassVar[bool] = True

    path: str
    query: str = ""
    unhurried: bool = False


class AccessReply(Record, frozen=True, array_like=True, gc=False):
    waited: bool  # False if the sender already had access when its request arrived


class WaitForAccessRequest(Request, frozen=True, array_like=True, gc=False):
    """Wait until the sender can access a resource, and then yield one item.

    If `verb` is set, the sender must be authorized for it. If `version` is set, the API server must serve the resource
    in that version, or with `or_any_version` in another one.
    """

    method: ClassVar[str] = "api.wait_for_access"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = AccessReply
    stream: ClassVar[bool] = True

    verb: str
    group: str
    resource: str
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    version: str = ""
    or_any_version: bool = False


class StreamPorts(Record, frozen=True, array_like=True, gc=False):
    opened: list[int]
    closed: list[int]


class StreamPortsRequest(Request, frozen=True, array_like=True, gc=False):
    """Yield the source ports of the streaming HTTPS connections from `host`, and then each change to that set."""

    method: ClassVar[str] = "apiserver.stream_ports"
    roles: ClassVar[frozenset[str]] = frozenset({"balancer"})
    reply: ClassVar[type[Record]] = StreamPorts
    stream: ClassVar[bool] = True

    host: str


class MetricsReply(Record, frozen=True, array_like=True, gc=False):
    text: bytes  # in Prometheus' text format


class MetricsRequest(Request, frozen=True, array_like=True, gc=False):
    """Return the metrics of one process of an API server to the process that serves /metrics."""

    method: ClassVar[str] = "apiserver.metrics"
    roles: ClassVar[frozenset[str]] = frozenset({"apiserver"})
    reply: ClassVar[type[Record]] = MetricsReply


# files in DATA/pki that are identical on all control-plane nodes
SHARED_KEYS = frozenset({"encryption.yaml", "sa.key", "sa.pub"})
REPORTED_KEYS = ("encryption.yaml", "sa.pub")  # the shared files that a KeyringReply includes
ADMIN_LEASE_NAMESPACE, ADMIN_LEASE = "kube-system", "kubus-admin"  # held by the running administrative command
ADMIN_LEASE_KEY = f"/registry/coordination.k8s.io/leases/{ADMIN_LEASE_NAMESPACE}/{ADMIN_LEASE}".encode()


class KeyringReply(Record, frozen=True, array_like=True, gc=False):
    """The encryption key that an API server writes Secrets with, and the keys that it can read."""

    file: str  # path of the encryption configuration
    writes: str  # prefix of newly written values, without the final colon; empty for plaintext
    reads: list[str]
    unreadable: int = 0  # number of stored objects that cannot be decrypted
    fault: str = ""  # error in the current files; the previous configuration stays in effect
    files: dict[str, bytes] = {}  # the content of REPORTED_KEYS; empty for a missing file
    revision: int = 0  # of the watch cache, if the request had `settle`


class KeyringRequest(Request, frozen=True, array_like=True, gc=False):
    """A request that makes an API server install key files, reload its keys, and report which keys it has.

    The files must be listed in SHARED_KEYS and are written to DATA/pki. If `holder` is set, that holder must have the
    Lease for cluster administration. Each file in `expected` must currently have the given SHA-256 digest. If `settle`
    is set, the server responds only after pending writes have finished and its watch cache is up to date.
    """

    method: ClassVar[str] = "apiserver.keyring"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "apiserver"})
    reply: ClassVar[type[Record]] = KeyringReply

    files: dict[str, bytes] = {}
    holder: str = ""
    expected: dict[str, str] = {}
    settle: bool = False


class RewriteReply(Record, frozen=True, array_like=True, gc=False):
    following: bytes  # the storage key to continue with; empty after the last page
    rewritten: int
    unreadable: int


class RewriteRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to re-encrypt one page of stored objects with the current encryption key. It is idempotent."""

    method: ClassVar[str] = "apiserver.rewrite"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = RewriteReply

    start: bytes = b""


class KeyUsageReply(Record, frozen=True, array_like=True, gc=False):
    following: bytes  # the storage key to continue with; empty after the last page
    prefixes: list[str]  # such as k8s:enc:aesgcm:v1:NAME


class KeyUsageRequest(Request, frozen=True, array_like=True, gc=False):
    """Read one page of the stored objects of all resources, and return which keys they are encrypted with."""

    method: ClassVar[str] = "apiserver.key_usage"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = KeyUsageReply

    start: bytes = b""


class CompactHistoryRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to compact the datastore, which discards object versions that were replaced at or before `revision`."""

    method: ClassVar[str] = "apiserver.compact_history"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = Empty

    revision: int


class CaCertificate(Record, frozen=True, array_like=True, gc=False):
    pem: bytes


class CaCertificateRequest(Request, frozen=True, array_like=True, gc=False):
    """Return the certificate of the cluster's CA, for a worker machine whose copy is due for renewal."""

    method: ClassVar[str] = "apiserver.ca_certificate"
    roles: ClassVar[frozenset[str]] = frozenset({"kubelet"})
    reply: ClassVar[type[Record]] = CaCertificate


class SelectingPolicy(Record, frozen=True, array_like=True, gc=False):
    revision: int  # 0 if no policy selects the Pod


class SelectingPolicyRequest(Request, frozen=True, array_like=True, gc=False):
    """Return the revision of the newest NetworkPolicy that selects a Pod, as of the Pod's revision or later."""

    method: ClassVar[str] = "apiserver.selecting_policy"
    roles: ClassVar[frozenset[str]] = frozenset({"kubelet"})
    reply: ClassVar[type[Record]] = SelectingPolicy

    namespace: str
    labels: dict[str, str]
    pod_revision: int


class HistoryRecord(Record, frozen=True, array_like=True, gc=False):
    """One write of an object. The history files store the same fields."""

    key: bytes  # in the datastore
    revision: int
    previous: int  # the revision that the write replaced; 0 if it created the object
    time: float  # seconds since the Unix epoch
    resource: str
    is_deleted: bool
    body: bytes  # the object as JSON; for a deletion, its last state
    omitted: str = ""  # the reason why `body` is empty
    user: str = ""  # this and the following fields are empty if the API server wrote the object without a request
    user_agent: str = ""
    http_method: str = ""
    path: str = ""
    content_type: str = ""
    impersonator: str = ""
    trigger: Trigger | None = None


class HistoryReply(Record, frozen=True, array_like=True, gc=False):
    records: list[HistoryRecord]  # newest first
    has_more: bool  # whether older records may match too
    is_enabled: bool
    dropped: int  # writes that this process could not record since it started
    drop_reason: str


class HistoryRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the newest writes that one API server process has recorded. The reply includes Secret values.

    `key`, `revisions` and `before` (a revision) each restrict the result if they are set. If `process` is set, the
    request is relayed to that process of the same API server, which other machines cannot reach directly.
    """

    method: ClassVar[str] = "apiserver.history"
    roles: ClassVar[frozenset[str]] = frozenset({"cli", "apiserver"})
    reply: ClassVar[type[Record]] = HistoryReply

    key: bytes = b""
    revisions: list[int] = []
    before: int = 0
    limit: int = 100
    process: str = ""


class HistoryObjectReply(Record, frozen=True, array_like=True, gc=False):
    resource: str  # such as deployments.apps
    key: bytes
    read_at: int = 0  # the revision of the datastore
    revision: int = 0  # 0 if the object does not exist
    body: bytes = b""
    error: str = ""  # why the object could not be read


class HistoryObjectRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the datastore key and the stored state of an object. `resource` may be any name kubectl accepts."""

    method: ClassVar[str] = "apiserver.history_object"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = HistoryObjectReply

    resource: str
    name: str
    namespace: str = "default"


class ContactReply(Record, frozen=True, array_like=True, gc=False):
    silence_s: float = 0.0  # how long the API server has been waiting for any sign of the datastore


class ContactRequest(Request, frozen=True, array_like=True, gc=False):
    """A request for the state of this API server's contact with the datastore.

    With `confirm`, the reply follows a linearizable read, so an API server that is cut off does not reply.
    """

    method: ClassVar[str] = "api.contact"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = ContactReply

    confirm: bool = False


class QuorumReply(Record, frozen=True, array_like=True, gc=False):
    problem: str = ""  # names the missing members; empty unless the quorum is known to be lost


class QuorumRequest(Request, frozen=True, array_like=True, gc=False):
    """A request to check whether the datastore members that this API server reaches have a quorum."""

    method: ClassVar[str] = "apiserver.quorum"
    roles: ClassVar[frozenset[str]] = frozenset({"cli"})
    reply: ClassVar[type[Record]] = QuorumReply
