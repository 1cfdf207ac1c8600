"""Tracks what a custom actor cannot access: requests that RBAC denies, and resources that are not served.

Both are usually fixed from outside, by applying a binding or a CRD. Retrying with backoff would notice that late, and
polling would load the API server. The client therefore waits until the API server reports the change.
"""

import asyncio
import functools
import re
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

from kubus.actors.apiserver.messages import WaitForAccessRequest
from kubus.api.client.api_client import WATCH_OPEN_TIMEOUT_S, ApiClient, resource_of_path
from kubus.api.client.election import LeaderElector
from kubus.api.errors import ApiError, none_if_not_found
from kubus.bus import BusError, Client
from kubus.runtime.clock import Clock
from kubus.runtime.informer import INITIAL_BACKOFF_S, Informer
from kubus.runtime.lister_watcher import ListerWatcher
from kubus.runtime.objects import ObjectT

MAX_DENIALS = 16  # each has an open stream; further denials are reported once these are granted
MAX_REMEMBERED_WARNINGS = 256  # each is logged once, because a reconcile loop repeats its requests
MIN_RETRY_S = 0.25  # limits retries if a request was denied although the API server reports access
RECHECK_S = 2.0  # how long a denial is reported if the API server cannot report the grant

_DENIAL = re.compile(
    r'User "(?P<user>[^"]+)" cannot (?P<verb>\w+) resource "(?P<resource>[^"/]+)/?(?P<subresource>[^"]*)" '
    r'in API group "(?P<group>[^"]*)" (?:in the namespace "(?P<namespace>[^"]+)"|at the cluster scope)'
)
# A client that lacks one of these verbs would be denied the others next.
_INFORMER_VERBS = ("list", "watch")
_LEASE_VERBS = ("get", "watch", "create", "update")
_APPLY_VERBS = ("create", "patch")


def is_work(verb: str, path: str) -> bool:
    """Return whether a request is a write that shows progress. Even an idle or stuck actor writes Leases and Events."""
    return verb != "GET" and resource_of_path(path) not in ("leases", "events")


class Denial(NamedTuple):
    """A request that was not authorized. The namespace is empty for the cluster scope."""

    user: str
    verb: str
    group: str
    resource: str
    subresource: str
    namespace: str

    @classmethod
    def from_error(cls, error: BaseException | None) -> "Denial | None":
        """Return the denial that an error reports, or None for other errors, such as a rejection by admission."""
        if not isinstance(error, ApiError) or error.code != HTTPStatus.FORBIDDEN:
            return None
        match = _DENIAL.search(error.message)
        return cls(**match.groupdict("")) if match else None

    def access_request(self, name: str) -> WaitForAccessRequest:
        return WaitForAccessRequest(self.verb, self.group, self.resource, self.subresource, self.namespace, name)

    def explain(self, *, is_apply: bool = False) -> str:
        """Return one line that names the denied request and ends with the command that grants it."""
        resource = ".".join(filter(None, (self.resource, self.group))) + (self.subresource and f"/{self.subresource}")
        verbs: tuple[str, ...] = (self.verb,)
        if resource == "leases.coordination.k8s.io" and self.verb in _LEASE_VERBS:
            verbs = _LEASE_VERBS
        elif self.verb in _INFORMER_VERBS:
            verbs = _INFORMER_VERBS
        elif is_apply and not self.subresource:
            verbs = _APPLY_VERBS
        name = ":".join((self.user, "-".join(verbs), resource.replace("/", "-")))
        kind, option = ("role", f" -n {self.namespace}") if self.namespace else ("clusterrole", "")
        scope = f"in the namespace {self.namespace}" if self.namespace else "at the cluster scope"
        return (
            f"{self.user} cannot {self.verb} {resource} {scope}. To grant it, run: "
            f"kubectl create {kind} {name} --verb={','.join(verbs)} --resource={resource}{option} && "
            f"kubectl create {kind}binding {name} --{kind}={name} --user={self.user}{option}"
        )


class AccessTrackingClient(ApiClient):
    """An API client that logs each denial once, and lists it in `problems` until the permission is granted."""

    def __init__(
        self,
        client: Client,
        endpoints: Sequence[str],
        log: Any,
        spawn: Callable[[Coroutine[Any, Any, None], str], object],
    ) -> None:
        super().__init__(client, endpoints)
        self._log = log
        self._spawn = spawn
        self._denials: dict[Denial, str] = {}
        self.missing_resources: list[str] = []
        self.writes = 0  # the successful requests that are work
        self.on_grant: list[Callable[[], None]] = []
        self.on_warning = functools.lru_cache(MAX_REMEMBERED_WARNINGS)(
            lambda message: log.warning("warning from the API server", detail=message)
        )

    def problems(self) -> list[str]:
        """Return one line for each denial, and for each resource that an informer waits for."""
        missing = [
            f"the API server does not serve {resource}. Apply its CRD, or check the name PLURAL.GROUP/VERSION."
            for resource in dict.fromkeys(self.missing_resources)
        ]
        return [*self._denials.values(), *missing]

    async def call(self, verb: str, path: str, *arguments: Any, **options: Any) -> Any:
        try:
            response = await super().call(verb, path, *arguments, **options)
        except ApiError as error:
            self._record(error, is_apply="apply-patch" in options.get("content_type", ""))
            raise
        self.writes += is_work(verb, path)
        return response

    async def stream(self, *arguments: Any, **options: Any) -> AsyncGenerator[bytes]:
        try:
            async for chunk in super().stream(*arguments, **options):
                yield chunk
        except ApiError as error:
            self._record(error)
            raise

    async def wait_for_access(self, request: WaitForAccessRequest) -> bool | None:
        """Wait until a request is possible, and return whether that took a change in the cluster.

        Return None if the API server cannot report it, because it is unavailable or runs an earlier release.
        """
        try:
            async with self._servers.stream(request, WATCH_OPEN_TIMEOUT_S) as replies:
                async for reply in replies:
                    return bool(reply.waited)
        except BusError as error:
            self._log.debug("cannot wait for access", resource=request.resource, error=str(error))
        return None

    def _record(self, error: ApiError, *, is_apply: bool = False) -> None:
        denial = Denial.from_error(error)
        if denial is None or denial in self._denials or len(self._denials) >= MAX_DENIALS:
            return
        self._denials[denial] = denial.explain(is_apply=is_apply)
        self._log.warning("request denied", detail=self._denials[denial])
        self._spawn(self._forget_when_granted(denial, error.details.get("name", "")), f"access to {denial.resource}")

    async def _forget_when_granted(self, denial: Denial, name: str) -> None:
        waited = await self.wait_for_access(denial.access_request(name))
        if waited is not None:
            self._log.info("permission granted", verb=denial.verb, resource=denial.resource)
        if not waited:
            await asyncio.sleep(RECHECK_S if waited is None else MIN_RETRY_S)
        del self._denials[denial]
        for callback in list(self.on_grant):
            callback()


class AccessAwareInformer(Informer[ObjectT]):
    """An informer that continues as soon as its resource is served and it is authorized."""

    def __init__(self, api: AccessTrackingClient, source: ListerWatcher[ObjectT], *, name: str, log: Any, clock: Clock):
        """`name` is the name of the resource."""
        super().__init__(source, name=name, log=log, clock=clock)
        self._api = api
        group_resource, _, version = name.partition("/")
        self._plural, _, self._group = group_resource.partition(".")
        self._api_version = version or "v1"
        self._progress = (0, "")  # the number of lists and the resourceVersion at the last retry

    async def _wait_before_retry(self, failure: Exception | None, pause_s: float) -> float:
        before, self._progress = self._progress, (self.relists, self._version)
        error = failure.__cause__ if failure is not None else None
        waited = None
        if failure is None and self._version and self._progress != before:
            pause_s = INITIAL_BACKOFF_S  # the API server ends a healthy watch whenever the CRD changes
        elif isinstance(error, ApiError) and error.code == HTTPStatus.NOT_FOUND:
            self._version = ""
            await self._drop_objects_of_deleted_crd()
            waited = await self._wait_until_served()
        elif isinstance(error, ApiError) and (denial := Denial.from_error(error)):
            await self._drop_objects_of_deleted_crd()
            waited = await self._api.wait_for_access(denial.access_request(error.details.get("name", "")))
        return INITIAL_BACKOFF_S if waited else await super()._wait_before_retry(failure, pause_s)

    async def _drop_objects_of_deleted_crd(self) -> None:
        """Empty the cache if the CRD is gone. The objects still exist if only this version is no longer served."""
        if self.keys() and self._group and await self._is_crd_deleted():
            self._version = ""
            await self._apply_changes(dict.fromkeys(self.keys()))

    async def _is_crd_deleted(self) -> bool:
        """Check with discovery, which needs no permission for the resource."""
        try:
            group = await none_if_not_found(self._api.call("GET", f"/apis/{self._group}"))
            for version in group["versions"] if group else ():
                found = await none_if_not_found(self._api.call("GET", f"/apis/{version['groupVersion']}"))
                if found and any(each["name"] == self._plural for each in found["resources"]):
                    return False
        except (ApiError, BusError) as error:
            self._log.debug("discovery failed", informer=self.name, error=str(error))
            return False
        return True

    async def _wait_until_served(self) -> bool | None:
        missing = f"{self.name.partition('/')[0]}/{self._api_version}"
        self._log.info("waiting until the resource is served", resource=missing)
        self._api.missing_resources.append(missing)
        try:
            request = WaitForAccessRequest("", self._group, self._plural, version=self._api_version)
            return await self._api.wait_for_access(request)
        finally:
            self._api.missing_resources.remove(missing)


class AccessAwareElector(LeaderElector):
    """A leader elector that retries as soon as a permission is granted."""

    _api: AccessTrackingClient

    async def _wait_for_retry(self) -> None:
        granted = asyncio.Event()
        self._api.on_grant.append(granted.set)
        waits = [asyncio.ensure_future(super()._wait_for_retry()), asyncio.ensure_future(granted.wait())]
        try:
            done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            for wait in done:
                wait.result()
        finally:
            self._api.on_grant.remove(granted.set)
            for wait in waits:
                wait.cancel()
