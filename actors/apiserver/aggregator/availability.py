"""Creates APIServices for locally served versions, and checks the availability of extension API servers.

Every API server runs this controller without leader election, and writes only what differs from the current state. The
availability check is GET /apis/GROUP/VERSION. Failures are retried in the next round.
"""

import asyncio
import itertools
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

from kubus.actors.apiserver.admission.webhooks.addresses import (
    ENDPOINT_SLICES_PREFIX,
    NoEndpointError,
    ServiceNotFoundError,
    choose_endpoint_address,
)
from kubus.actors.apiserver.aggregator.aggregator import Aggregator, ApiServiceInfo
from kubus.actors.apiserver.aggregator.api_service import (
    AUTOMANAGED_LABEL,
    AVAILABLE,
    GROUP_VERSION,
    api_service_resource,
    is_available,
)
from kubus.actors.apiserver.aggregator.remote import read_body
from kubus.actors.apiserver.customresources.served import REPLACEABLE_GROUPS, ServedResources
from kubus.actors.apiserver.request.call import ApiResponse, StreamResponse
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.bootstrap.system_objects import APISERVER_USER
from kubus.actors.apiserver.resources.discovery.priorities import API_REGISTRATION_GROUP, default_priority
from kubus.actors.apiserver.resources.prepare import new_uid, prepare_for_create
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import Write
from kubus.api.errors import ApiError
from kubus.api.meta import Object, now_rfc3339, set_condition
from kubus.api.objects.resource_lists import Row, decode_resource_list
from kubus.backoff import backoff_delay_s
from kubus.bus import BusError
from kubus.bus.periodic import next_period

RECONCILE_INTERVAL_S = 1.0  # interval between checks for changed APIServices, local versions and endpoints
CHECK_INTERVAL_S = 30.0  # interval between availability checks of a healthy server
FIRST_RETRY_S = 0.25  # after a failed check; the delay doubles up to CHECK_INTERVAL_S
CONCURRENT_CREATIONS = 32  # of APIServices; enough for all built-in group versions
CHECK_TIMEOUT_S = 5.0  # the same as in Kubernetes

ON_START, WHILE_SERVED = "onstart", "true"  # values of the automanaged label


class AvailabilityController:
    def __init__(self, server: Server, served: ServedResources, aggregator: Aggregator) -> None:
        self._server = server
        self._served = served
        self._aggregator = aggregator
        self._resource = api_service_resource()
        self._seen: tuple[int, int] | None = None
        self.has_registered = False  # whether the local APIServices have been synced once
        self._slices = 0
        self.outages: Counter[tuple[str, str]] = Counter()  # by APIService name and reason

    async def run(self) -> None:
        """Reconcile the APIServices until cancelled."""
        await self._server.barrier.wait_until_fresh()
        # separate tasks, so that local APIServices never wait for a remote check
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._run_periodically(self._sync_local_api_services_if_changed))
            tasks.create_task(self._run_periodically(self._check_remote_servers))

    async def _run_periodically(self, step: Callable[[], Awaitable[None]]) -> None:
        while True:
            try:
                await step()
            except (ApiError, BusError) as error:
                self._server.log.info("APIService sync failed; retrying", why=str(error))
                self._seen = None
            await next_period(RECONCILE_INTERVAL_S)

    async def reconcile_once(self) -> None:
        """Sync the local APIServices and check the extension API servers once. Raises ApiError or BusError."""
        await self._sync_local_api_services_if_changed()
        await self._check_remote_servers()

    async def _sync_local_api_services_if_changed(self) -> None:
        cache = self._server.cache.for_resource(self._resource)
        seen = (self._served.generation, cache.changed_revision)
        if seen != self._seen:
            await self._sync_local_services()
            self._seen = (self._served.generation, cache.changed_revision)

    async def _check_remote_servers(self) -> None:
        """Run the availability checks that are due, concurrently so that a hung server does not delay the others."""
        slices = self._server.cache.for_prefix(ENDPOINT_SLICES_PREFIX).changed_revision
        moved, self._slices = slices != self._slices, slices
        now = self._server.clock.monotonic()
        due = [
            one
            for one in self._aggregator.remote_api_services()
            if now >= one.check_at or (moved and one.resources is None)
        ]
        for known in due:
            known.check_at = now + CHECK_INTERVAL_S
        for failure in await asyncio.gather(*map(self._check_availability, due), return_exceptions=True):
            if failure is not None:
                raise failure

    async def _sync_local_services(self) -> None:
        """Create APIServices for the locally served versions, and delete those of versions that are no longer served.

        APIServices of built-in versions are reconciled only at startup, and those of custom resources continuously. An
        APIService that references a Service is never changed. An extension API that Kubus implements itself, such as
        metrics, gets no APIService, so that users can still install the real extension.
        """
        there, is_start = self._aggregator.api_services(), not self.has_registered
        wanted: dict[str, Object] = {}
        for group, versions in self._served.groups().items():
            for version in sorted(versions) if group not in (API_REGISTRATION_GROUP, *REPLACEABLE_GROUPS) else ():
                result = self._local_api_service(group, version)
                wanted[result["metadata"]["name"]] = result
        # Readiness waits for these, and concurrent writes share one sync of the disk.
        missing = [result for name, result in wanted.items() if name not in there]
        for some in itertools.batched(missing, CONCURRENT_CREATIONS, strict=False):
            await asyncio.gather(*map(self._create_api_service, some))
        for name, result in wanted.items():
            if name in there and _is_automanaged(there[name], is_start) and there[name]["spec"] != result["spec"]:
                await self._update_spec(name, result["spec"])
        for name, obj in there.items():
            if name not in wanted and _is_automanaged(obj, is_start):
                await self._delete_api_service(name)
        self.has_registered = True

    def _local_api_service(self, group: str, version: str) -> Object:
        label = ON_START if self._served.is_builtin(group) else WHILE_SERVED
        priority = default_priority(group, version)
        spec: Object = {"version": version, "groupPriorityMinimum": priority.group}
        if group:
            spec["group"] = group
        spec["versionPriority"] = priority.version
        metadata = {"name": f"{version}.{group}", "labels": {AUTOMANAGED_LABEL: label}}
        return {"kind": "APIService", "apiVersion": GROUP_VERSION, "metadata": metadata, "spec": spec}

    async def _create_api_service(self, obj: Object) -> None:
        server = self._server
        prepare_for_create(self._resource, obj, new_uid(), now_rfc3339(server.clock))
        try:
            await server.store.create(self._resource, "", obj["metadata"]["name"], obj)
        except ApiError as error:
            if error.reason != "AlreadyExists":  # another API server was faster
                raise

    async def _update_spec(self, name: str, spec: Object) -> None:
        async def replace_spec(current: Object, entry: Entry) -> Write:
            return Write({**current, "spec": spec})

        await self._update_api_service(name, replace_spec)

    async def _delete_api_service(self, name: str) -> None:
        async def request_deletion(current: Object, entry: Entry) -> Write:
            return Write(None)

        await self._update_api_service(name, request_deletion)

    async def _check_availability(self, known: ApiServiceInfo) -> None:
        """Check an extension API server and update the Available condition of its APIService."""
        status, reason, message = await self._probe_extension_server(known)
        if status != "True":
            if is_available(known.api_service):
                self.outages[known.name, reason] += 1
            self._aggregator.cache_discovery(known, None)
            # A server behind an ExternalName Service starts without any change of an object.
            known.failed_checks += 1
            delay_s = backoff_delay_s(known.failed_checks, FIRST_RETRY_S, CHECK_INTERVAL_S)
            known.check_at = self._server.clock.monotonic() + delay_s
        else:
            known.failed_checks = 0
        now = now_rfc3339(self._server.clock)

        async def update_condition(current: Object, entry: Entry) -> Write:
            found = (current.get("status") or {}).get("conditions") or []
            result = set_condition(found, AVAILABLE, status, reason, message, now)
            return Write({**current, "status": {**(current.get("status") or {}), "conditions": result}})

        await self._update_api_service(known.name, update_condition)

    async def _probe_extension_server(self, known: ApiServiceInfo) -> tuple[str, str, str]:
        """Probe an extension API server, and return the status, reason and message of its Available condition."""
        server, remote = self._server, known.remote
        try:
            choose_endpoint_address(server.cache, remote.reference, server.random)
        except NoEndpointError as error:
            name, namespace = remote.reference.name, remote.reference.namespace
            if isinstance(error, ServiceNotFoundError):
                return "False", "ServiceNotFound", f'service/{name} in "{namespace}" is not present'
            return (
                "False",
                "MissingEndpoints",
                f'endpoints for service/{name} in "{namespace}" have no addresses: {error}',
            )
        path = f"/apis/{remote.group}/{remote.version}"
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                response = await remote.get(server, path, "application/json", APISERVER_USER)
        except (ApiError, TimeoutError) as error:
            where = f"https://{remote.reference.host}:{remote.reference.port}{path}"
            reason = str(error) or "timed out"
            return "False", "FailedDiscoveryCheck", f"failing or missing response from {where}: {reason}"
        self._aggregator.cache_discovery(known, await self._parse_discovery_response(known, response))
        return "True", "Passed", "all checks passed"

    async def _parse_discovery_response(
        self, known: ApiServiceInfo, response: ApiResponse | StreamResponse
    ) -> list[Row] | None:
        """Return the resources in an extension API server's discovery response, or None if the response is invalid."""
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                return decode_resource_list(await read_body(response))
        except (ApiError, TimeoutError, ValueError) as error:
            self._server.log.warning("invalid discovery response", of=known.name, why=str(error) or "timed out")
            return None

    async def _update_api_service(self, name: str, change: Any) -> None:
        try:
            await self._server.store.update(self._resource, "", name, change)
        except ApiError as error:
            if error.reason != "NotFound":
                raise


def _is_automanaged(obj: Object, is_start: bool) -> bool:
    """Return whether the API server may update or delete an APIService, according to its automanaged label."""
    label = (obj["metadata"].get("labels") or {}).get(AUTOMANAGED_LABEL)
    return not obj["spec"].get("service") and (label == WHILE_SERVED or (label == ON_START and is_start))
