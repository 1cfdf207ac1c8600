"""The health check endpoints of a running proxy, kept up to date with its Services and sync state."""

from collections.abc import Collection, Iterable
from typing import Any

from kubus.actors.proxy.endpoints import local_ready_addresses
from kubus.actors.proxy.healthcheck.health import ProxyHealth, health_check_port, service_health_response
from kubus.actors.proxy.healthcheck.health_server import HealthServers
from kubus.actors.proxy.nftables.family import IPV4, family_of
from kubus.api.config import ProxyConfig
from kubus.api.monitoring.targets import COMPONENT_BY_ROLE
from kubus.runtime.clock import Clock
from kubus.runtime.http_server import PathHandler, Response

ALL_INTERFACES_ADDRESS = "0.0.0.0"  # like Kubernetes, serve Service health checks on all addresses
PROXY_LISTENER_NAME, STATUS_LISTENER_NAME = "the proxy", "the proxy's status"
STATUS_ADDRESS = ("127.0.0.1", COMPONENT_BY_ROLE["proxy"].port)  # where scripts on a node expect kube-proxy


class HealthChecks:
    def __init__(self, config: ProxyConfig, clock: Clock, log: Any, metrics: PathHandler | None = None):
        """`metrics` serves the paths of the proxy's metrics port, unless that is closed."""
        self._clock = clock
        self.health = ProxyHealth()
        self._servers = HealthServers(log)
        self._listeners: dict[str, tuple[str, int, PathHandler]] = {}
        self._local_endpoints: dict[str, int] = {}
        if config.healthz_bind_address:
            host, _, port = config.healthz_bind_address.rpartition(":")
            self._listeners[PROXY_LISTENER_NAME] = (host.strip("[]"), int(port), self._proxy_response)
        if metrics and config.healthz_bind_address == ProxyConfig().healthz_bind_address:  # not a further cluster's
            self._listeners[STATUS_LISTENER_NAME] = (*STATUS_ADDRESS, _with_proxy_mode(metrics))

    @property
    def listener_errors(self) -> list[str]:
        return self._servers.bind_errors

    async def serve(self) -> None:
        """Serve the health check ports until cancelled."""
        self._servers.set_listeners(self._listeners)
        await self._servers.run()

    def record_pending_change(self) -> None:
        """Record that the kernel's rules are out of date."""
        self.health.record_pending_change(self._clock.monotonic())

    def record_sync(self) -> None:
        self.health.record_sync(self._clock.wall())

    def update_service(
        self, key: str, service: dict[str, Any] | None, slices: Iterable[dict[str, Any]], nodes: Collection[str]
    ) -> None:
        """Open, update or close the health check port of a Service."""
        port = health_check_port(service)
        had = self._listeners.get(key, ("", 0))[1]
        if port:
            family = family_of(service["spec"].get("clusterIP") or "") if service else IPV4
            self._local_endpoints[key] = len(local_ready_addresses(slices, nodes, family))
            self._listeners[key] = (ALL_INTERFACES_ADDRESS, port, self._service_handler(key))
        elif had:
            del self._listeners[key], self._local_endpoints[key]
        if port != had:
            self._servers.set_listeners(self._listeners)

    def _proxy_response(self, path: str) -> Response | None:
        now, wall_s = self._clock.monotonic(), self._clock.wall()
        if path == "/healthz":
            return self.health.healthz(now, wall_s)
        return self.health.livez(now, wall_s) if path == "/livez" else None

    def _service_handler(self, key: str) -> PathHandler:
        def handle_request(path: str) -> Response:
            """Return the Service's health for any URL path, because each load balancer chooses its own path."""
            healthy = self.health.is_healthy(self._clock.monotonic())
            return service_health_response(key, self._local_endpoints[key], healthy)

        return handle_request


def _with_proxy_mode(metrics: PathHandler) -> PathHandler:
    return lambda path: Response(200, b"nftables") if path == "/proxyMode" else metrics(path)
