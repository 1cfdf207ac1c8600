"""The API server actor of the `kube-apiserver` program, which applies the options that a cluster config lacks."""

import asyncio
import dataclasses
import os
from collections.abc import Awaitable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.actors.apiserver.actor import ApiServerActor
from kubus.actors.apiserver.aggregator import authentication_info
from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError, load_configuration
from kubus.actors.apiserver.monitoring.audit.policy import InvalidAuditPolicyError
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.resources.bootstrap import kubernetes_service
from kubus.api.config import ClusterConfig
from kubus.api.machine.own_address import routed_address
from kubus.api.meta import Object, has_true_condition
from kubus.envtest import components, process, report
from kubus.envtest.controllers import Child
from kubus.envtest.new_crds import CrdAwaitingHandler
from kubus.envtest.options import WORKER, WORKER_COUNT, Options
from kubus.envtest.unserved import UnservedApis
from kubus.runtime.actor import CannotServe, Setup

if TYPE_CHECKING:
    from kubus.envtest.control_api import ControlApi

CONTROL_PREFIX = "/kubus/v1/"
SIGNAL_DELAY_S = 0.1  # lets the event loop handle a pending signal
AGGREGATED_ROLES = ("admin", "edit", "view")
_CLUSTER_ROLES_PREFIX = b"/registry/rbac.authorization.k8s.io/clusterroles/"
_COLLECTION_PATHS = {
    "ConfigMap": "/api/v1/namespaces/kube-system/configmaps",
    "Endpoints": "/api/v1/namespaces/default/endpoints",
    "EndpointSlice": "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
}


class ControlledHandler(CrdAwaitingHandler):
    """A request handler that also serves the control API, whose code is loaded at its first use."""

    def __init__(self, actor: ApiServerActor, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._actor = actor
        self._control: ControlApi | None = None
        self._unserved = UnservedApis(self.server)

    def record_metrics(
        self, call: ApiCall, info: RequestInfo | None, response: ApiResponse | StreamResponse, began: float
    ) -> None:
        super().record_metrics(call, info, response, began)
        if info is not None and not call.over_bus:
            self._unserved.observe(info, response.status)

    def _dispatch_request(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        if call.raw_path.startswith(CONTROL_PREFIX):
            from kubus.envtest.control_api import ControlApi

            self._control = self._control or ControlApi(self._actor, self.server)
            # This request bypasses the limits, because a cluster with a counted request in progress never settles.
            return self._control.handle(call, call.raw_path.removeprefix(CONTROL_PREFIX))
        if self._control is None:
            return super()._dispatch_request(call, info)
        return self._control.apply_faults(call, info, super()._dispatch_request)


class EnvtestApiServer(ApiServerActor):
    def __init__(self, setup: Setup):
        super().__init__(setup)
        self._options: Options = setup.settings["options"]
        self._children: list[Child] = setup.settings["children"]
        self._awaits_controllers = bool(self._options.components)

    async def start(self) -> None:
        process.stop_when_orphaned(self.setup.settings["parent"])
        for child in self._children:
            asyncio.get_running_loop().add_reader(child.link, self._on_child_exit, child)
        try:
            await super().start()
        except (InvalidConfigurationError, InvalidAuditPolicyError, CannotServe) as error:
            report.append(report.FAILED, f"kube-apiserver: {error}")
            raise CannotServe(str(error)) from error
        for child in self._children:
            os.write(child.link, b"\n")
        settings = self.setup.settings
        report.append(report.STARTED, f"{settings['cluster']['kubernetes_version']} ({settings['version_source']})")

    def _runs(self, component: str) -> bool:
        return components.includes(self._options.components, component)

    def _create_handler(self, *arguments: Any) -> RequestHandler:
        return ControlledHandler(self, *arguments)

    def _serves_resource_metrics(self, config: ClusterConfig) -> bool:
        return self._runs(components.NODES)

    async def _start_serving(self, config: Any) -> None:
        server, options = self._server, self._options
        # Suites create an object, and at once a second one whose webhook looks up the first in an informer.
        server.store.notifies_watchers_first = True
        server.admission = dataclasses.replace(
            server.admission,
            disabled=frozenset(options.disabled_plugins),
            has_quota_controller=self._runs("resourcequota"),
        )
        server.tokens.issuer, server.tokens.audiences = options.issuer, tuple(options.audiences)
        server.tokens.default_audiences = options.audiences
        if not self._configures_anonymous_access():
            server.anonymous_paths = None if options.allows_anonymous else frozenset()
        self._extensions.auth_config_map = self._client_ca_config_map()  # so that it returns after a deletion
        for obj in (self._extensions.auth_config_map, *self._endpoint_objects()):
            path = _COLLECTION_PATHS[obj["kind"]]
            if await self._write_as_apiserver("POST", path, obj) == 409:
                await self._write_as_apiserver("PUT", f"{path}/{obj['metadata']['name']}", obj)
        if not self._runs("clusterrole-aggregation"):
            await self._empty_aggregated_roles()
        await super()._start_serving(config)

    async def _empty_aggregated_roles(self) -> None:
        """Remove the rules with which Kubus creates these roles, because in Kubernetes a controller adds them."""
        await self._server.barrier.wait_until_fresh()
        for name in AGGREGATED_ROLES:
            role = self.cache.get_content(_CLUSTER_ROLES_PREFIX, name)
            path = f"/apis/rbac.authorization.k8s.io/v1/clusterroles/{name}"
            await self._write_as_apiserver("PUT", path, role | {"rules": []})
        await self._server.barrier.wait_until_fresh()

    def _configures_anonymous_access(self) -> bool:
        source = self._config.authentication
        return source is not None and load_configuration(
            source, Path(), "authentication", lambda fields, name: "anonymous" in fields
        )

    def _client_ca_config_map(self) -> Object:
        return {
            "kind": "ConfigMap",
            "apiVersion": "v1",
            "metadata": {"name": authentication_info.NAME, "namespace": authentication_info.NAMESPACE},
            "data": {
                "client-ca-file": (self.setup.data_dir / "pki" / "ca.crt").read_text(),
                **self.setup.settings["request_headers"],
            },
        }

    def _endpoint_objects(self) -> list[Object]:
        """Return the endpoints of default/kubernetes, unless the listen address already provides them."""
        host, port = self._https.address
        if not self._options.has_endpoints or kubernetes_service.is_reachable_from_pods(host):
            return []
        address = self._options.advertised_address or routed_address()
        if not address or not kubernetes_service.is_reachable_from_pods(address):
            return []  # a loopback address is not a valid endpoint
        return kubernetes_service.build_endpoint_objects([address], port)

    def _readiness_checks(self) -> dict[str, str]:
        self._awaits_controllers = self._awaits_controllers and not self._can_run_pods()
        checks = super()._readiness_checks()
        return checks | {"controllers": "starting"} if self._awaits_controllers else checks

    def _can_run_pods(self) -> bool:
        """Return whether the controllers have prepared the default namespace, and all simulated Nodes are Ready."""
        if self._runs("serviceaccount") and self.cache.get(b"/registry/serviceaccounts/", "default/default") is None:
            return False
        nodes = [self.cache.get_content(b"/registry/nodes/", f"{WORKER}-{i}") for i in range(WORKER_COUNT)]
        return not self._runs(components.NODES) or all(map(_is_ready, nodes))

    def _on_child_exit(self, child: Child) -> None:
        """Stop the API server, so that a suite does not continue without a controller."""
        asyncio.get_running_loop().remove_reader(child.link)
        # If the whole process group got SIGTERM, the event loop may report the child's exit before the signal.
        asyncio.get_running_loop().call_later(SIGNAL_DELAY_S, self._fail_unless_stopping, child)

    def _fail_unless_stopping(self, child: Child) -> None:
        if not self._is_stop_requested:
            self.fail(CannotServe(f"{child.name} has exited"))


def _is_ready(node: Object) -> bool:
    taints = (node.get("spec") or {}).get("taints") or ()
    is_tainted = any(taint["key"] == "node.kubernetes.io/not-ready" for taint in taints)
    return not is_tainted and has_true_condition(node, "Ready")
