"""Defines `Server`, which gives the verb handlers access to the components of a running API server."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from kubus.actors.apiserver.admission.dynamic import DynamicAdmission
from kubus.actors.apiserver.admission.plugins.resource_quota import QuotaAccessor
from kubus.actors.apiserver.authentication.bearer import BearerTokenAuthenticator
from kubus.actors.apiserver.authentication.bootstrap_tokens import BootstrapTokenAuthenticator
from kubus.actors.apiserver.authentication.legacy_tokens import LegacyTokenAuthenticator
from kubus.actors.apiserver.authentication.oidc import OidcAuthenticator
from kubus.actors.apiserver.authentication.tokens import ServiceAccountTokens, StaticTokenAuthenticator
from kubus.actors.apiserver.flowcontrol.limits import RequestMemoryBudgets
from kubus.actors.apiserver.monitoring.denials import DenialLog
from kubus.actors.apiserver.monitoring.former_secrets import FormerSecrets
from kubus.actors.apiserver.request.call import PUBLIC_PATHS
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.resources.discovery.discovery import Discovery
from kubus.actors.apiserver.resources.discovery.openapi import OpenApiDocuments
from kubus.actors.apiserver.storage.store import Store
from kubus.actors.controller_manager.messages import Waits
from kubus.actors.kubelet.messages import LogsRequest, NodeStat
from kubus.api.monitoring.zpages import ZPages
from kubus.bus import Duplex, Request

if TYPE_CHECKING:
    from kubus.actors.apiserver.aggregator.aggregator import Aggregator
    from kubus.runtime.socket_passing import SocketInbox

DEBUGGING_PATHS = ("/healthz", "/livez", "/metrics", "/readyz", "/version")


class KubeletClient(Protocol):
    """The interface for sending requests to kubelets."""

    def uses_message_bus(self, node: str) -> bool:
        """Return whether a Node's kubelet is reached over the message bus. Any other kubelet is reached over HTTPS."""

    def logs(self, node: str, request: LogsRequest) -> AsyncGenerator[bytes]:
        """Yield a container's log. Raises ApiError if the kubelet is unreachable or rejects the request."""

    def open_duplex_stream(self, node: str, request: Request) -> AbstractAsyncContextManager[Duplex]:
        """Open a two-way stream to a Node's kubelet. Raises ApiError if the Node has no kubelet, or later BusError."""

    def socket_inbox(self, node: str) -> SocketInbox | None:
        """Return where a Node's kubelet can send sockets, or None if it is not a process of this machine."""

    async def request(self, node: str, request: Request) -> Any:
        """Send a request to a Node's kubelet. Raises ApiError if the Node has no kubelet, or BusError on failure."""

    async def stats(self, nodes: Iterable[str]) -> list[NodeStat]:
        """Return the resource usage of the nodes whose kubelets respond. `nodes` must list all nodes."""

    def close(self) -> None: ...


class ComponentHealthChecker(Protocol):
    """The interface for checking the health of the other control-plane components."""

    async def checks(self) -> list[tuple[str, str]]:
        """Return each component's name and error message, which is empty if it is healthy."""

    async def controller_waits(self) -> Waits:
        """Return what the controllers wait for. Raises ApiError if their leader does not respond."""


@dataclass(slots=True, kw_only=True)
class Server(Dependencies):
    store: Store
    tokens: ServiceAccountTokens
    kubelets: KubeletClient
    components: ComponentHealthChecker
    scrape_metrics: Callable[[], Awaitable[list[bytes]]]
    refresh_readiness: Callable[[], Awaitable[None]] | None = None
    advertised_address: str = ""  # host and port
    data_dir: Path = Path()
    static_tokens: StaticTokenAuthenticator | None = None
    issuers: tuple[OidcAuthenticator, ...] = ()
    # the paths that accept anonymous requests; None for all
    anonymous_paths: frozenset[str] | None = PUBLIC_PATHS
    bearer: BearerTokenAuthenticator = field(init=False)
    quotas: QuotaAccessor = field(default_factory=QuotaAccessor)
    memory: RequestMemoryBudgets = field(default_factory=RequestMemoryBudgets)
    hooks: DynamicAdmission = field(default_factory=DynamicAdmission)
    denials: DenialLog = field(default_factory=DenialLog)
    former_secrets: FormerSecrets = field(init=False)
    aggregator: Aggregator | None = None
    openapi: OpenApiDocuments = field(init=False)
    discovery: Discovery = field(init=False)
    zpages: ZPages = field(init=False)

    def __post_init__(self) -> None:
        bootstrap = BootstrapTokenAuthenticator(self.cache, self.clock)
        legacy = LegacyTokenAuthenticator(self.tokens, self.cache)
        self.openapi = OpenApiDocuments(self.registry)
        secrets = self.registry.lookup("", "v1", "secrets")
        assert secrets is not None, "every version of Kubernetes serves Secrets"
        self.former_secrets = FormerSecrets(self.cache, secrets, self.clock)
        self.discovery = Discovery(self.registry)
        self.zpages = ZPages("kube-apiserver", DEBUGGING_PATHS, self.config.apiserver)
        self.bearer = BearerTokenAuthenticator(self.tokens, bootstrap, self.static_tokens, self.issuers, legacy)

    def serves(self, group: str, version: str, plural: str) -> bool:
        """Return whether a resource exists here, or may exist in an extension API server."""
        if self.registry.lookup(group, version, plural) is not None:
            return True
        return self.aggregator is not None and self.aggregator.is_registered(group, version)
