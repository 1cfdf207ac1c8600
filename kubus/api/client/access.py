"""Tracks what a custom actor cannot access: requests that RBAC denies, and resources that are not served.

Both are usually fixed from outside, by applying a binding or a CRD. Retrying with backoff would notice that late, and
polling would load the API server. The client therefore waits until the API server reports the change.

As in `kubus.Cluster`, a resource without a version has v1 if that is served, and otherwise the preferred version.
"""

import asyncio
import builtins
import functools
import re
import shlex
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple, cast

from kubus.api.client.api_client import WATCH_OPEN_TIMEOUT_S, ApiClient, resource_of_path
from kubus.api.client.election import LeaderElector
from kubus.api.client.paths import InvalidPathError
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.messages import ApiReply, ApiRequest, WaitForAccessRequest
from kubus.backoff import ExponentialBackoff
from kubus.bus import BusError, Client
from kubus.runtime.clock import Clock
from kubus.runtime.informer import Informer
from kubus.runtime.lister_watcher import ListerWatcher
from kubus.runtime.objects import Object, ReadOnlyObject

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
_PERMANENT_NAMESPACES = ("default", "kube-system", "kube-public")
_ADVICE = "To grant it, run: "
_REVIEW_PATHS = ("/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/")


def is_work(request: ApiRequest) -> bool:
    """Return whether a request is a write that can show progress. Even a stuck actor writes Leases and Events."""
    is_stored = request.verb != "GET" and "dryRun=" not in request.query and not request.path.startswith(_REVIEW_PATHS)
    return is_stored and resource_of_path(request.path) not in ("leases", "events")


def _with_version_discovery[Method: Callable[..., Any]](method: Method) -> Method:
    """Make a method repeat its request in a served version, if the resource has no version and its path is unknown."""

    @functools.wraps(method)
    async def send(api: AccessTrackingClient, resource: object, *arguments: Any, **options: Any) -> Any:
        name = str(resource)
        tried = api.with_version(name)
        try:
            return await method(api, tried, *arguments, **options)
        except ApiError as error:
            is_unknown_path = error.code == HTTPStatus.NOT_FOUND and not error.details.get("name")
            if not is_unknown_path or tried == name or isinstance(error, InvalidPathError):
                raise
            await api.discover_version(name)
            if api.with_version(name) == tried:
                raise
        return await method(api, api.with_version(name), *arguments, **options)

    return cast(Method, send)


class Denial(NamedTuple):
    """A request that was not authorized. The namespace is empty for the cluster scope."""

    user: str
    verb: str
    group: str
    resource: str
    subresource: str
    namespace: str

    @classmethod
    def from_error(cls, error: BaseException | None) -> Denial | None:
        """Return the denial that an error reports, or None for other errors, such as a rejection by admission."""
        if not isinstance(error, ApiError) or error.code != HTTPStatus.FORBIDDEN:
            return None
        match = _DENIAL.search(error.message)
        return cls(**match.groupdict("")) if match else None

    def access_request(self, name: str) -> WaitForAccessRequest:
        return WaitForAccessRequest(self.verb, self.group, self.resource, self.subresource, self.namespace, name)

    def explain(self, *, is_apply: bool = False, is_served: bool = True) -> str:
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
        # A request for a Namespace counts as one inside it, but a Role cannot be created before its Namespace.
        namespace = "" if (self.group, self.resource) == ("", "namespaces") else self.namespace
        kind, option = ("role", f" -n {namespace}") if namespace else ("clusterrole", "")
        may_be_missing = namespace and namespace not in _PERMANENT_NAMESPACES
        creation = (
            f"kubectl get namespace {namespace} || kubectl create namespace {namespace} && " if may_be_missing else ""
        )
        role = f"kubectl create {kind} {name} --verb={','.join(verbs)} --resource={resource}"
        if not is_served:  # that command refuses a resource whose CRD is missing
            echoes = "; ".join(f"echo {shlex.quote(line)}" for line in self._role_manifest(name, verbs))
            role = f"({echoes}) | kubectl create -f -"
        scope = f"in the namespace {self.namespace}" if self.namespace else "at the cluster scope"
        return (
            f"{self.user} cannot {self.verb} {resource} {scope}. {_ADVICE}{creation}"
            f"{role}{option} && "
            f"kubectl create {kind}binding {name} --{kind}={name} --user={self.user}{option}"
        )

    def _role_manifest(self, name: str, verbs: Sequence[str]) -> list[str]:
        """Return lines of YAML. They have no double quotes, which a copy from the JSON log would have escaped."""
        resource = "/".join(filter(None, (self.resource, self.subresource)))
        return [
            "apiVersion: rbac.authorization.k8s.io/v1",
            f"kind: {'Role' if self.namespace else 'ClusterRole'}",
            f"metadata: {{name: {name}}}",
            f"rules: [{{apiGroups: [{self.group}], resources: [{resource}], verbs: [{', '.join(verbs)}]}}]",
        ]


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
        self.writes = 0  # the requests that are work, and have changed something
        self._on_success = self._count_write
        self._versions: dict[str, str] = {}  # the results of discovery, by PLURAL.GROUP
        self.on_grant: list[Callable[[], None]] = []
        self.on_warning = functools.lru_cache(MAX_REMEMBERED_WARNINGS)(
            lambda message: log.warning("warning from the API server", detail=message)
        )

    def problems(self) -> builtins.list[str]:
        """Return one line for each denial, and for each resource that an informer waits for."""
        missing = [
            f"the API server does not serve {resource}. Apply its CRD, or check the name PLURAL.GROUP/VERSION."
            for resource in dict.fromkeys(self.missing_resources)
        ]
        by_command: dict[str, str] = {}  # one command can end several denials, and would fail the second time
        for line in self._denials.values():
            by_command.setdefault(line.partition(_ADVICE)[2], line)
        return [*by_command.values(), *missing]

    async def call(self, verb: str, path: str, *arguments: Any, **options: Any) -> Any:
        try:
            return await super().call(verb, path, *arguments, **options)
        except ApiError as error:
            await self._record(error, is_apply="apply-patch" in options.get("content_type", ""))
            raise

    def _count_write(self, request: ApiRequest, reply: ApiReply) -> None:
        self.writes += is_work(request) and not reply.is_no_op

    def with_version(self, resource: str) -> str:
        """Add the version to PLURAL.GROUP. The core group has only one."""
        needs_version = "." in resource and "/" not in resource
        return f"{resource}/{self._versions.get(resource, 'v1')}" if needs_version else resource

    async def discover_version(self, resource: str) -> bool:
        """Select the version of PLURAL.GROUP, and return whether any is served. This needs no permission."""
        plural, _, name = resource.partition(".")
        if version := await self._served_version(plural, name):
            self._versions[resource] = version
        else:
            self._versions.pop(resource, None)
        return bool(version)

    async def _served_version(self, plural: str, name: str) -> str:
        group = await none_if_not_found(self.call("GET", f"/apis/{name}"))
        versions = [each["version"] for each in group["versions"]] if group else []
        for version in sorted(versions, key=lambda version: version != "v1"):
            found = await none_if_not_found(self.call("GET", f"/apis/{name}/{version}"))
            if found and any(each["name"] == plural for each in found["resources"]):
                return version
        return ""

    async def stream(self, *arguments: Any, **options: Any) -> AsyncGenerator[bytes]:
        try:
            async for chunk in super().stream(*arguments, **options):
                yield chunk
        except ApiError as error:
            await self._record(error)
            raise

    async def wait_for_access(self, request: WaitForAccessRequest) -> bool | None:
        """Wait until a request is possible, and return whether that took a change in the cluster.

        Return None if the API server cannot report it, because it is unavailable.
        """
        try:
            async with self._servers.stream(request, WATCH_OPEN_TIMEOUT_S) as replies:
                async for reply in replies:
                    return bool(reply.waited)
        except BusError as error:
            self._log.debug("cannot wait for access", resource=request.resource, error=str(error))
        return None

    async def _is_served(self, denial: Denial) -> bool:
        if "." not in denial.group:  # the group of a CRD has a dot
            return True
        try:
            return bool(await self._served_version(denial.resource, denial.group))
        except ApiError, BusError:  # the command for a missing resource works in either case
            return False

    async def _record(self, error: ApiError, *, is_apply: bool = False) -> None:
        denial = Denial.from_error(error)
        if denial is None or denial in self._denials or len(self._denials) >= MAX_DENIALS:
            return
        is_served = await self._is_served(denial)
        if denial in self._denials or len(self._denials) >= MAX_DENIALS:  # other requests were denied meanwhile
            return
        self._denials[denial] = denial.explain(is_apply=is_apply, is_served=is_served)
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

    get = _with_version_discovery(ApiClient.get)
    list = _with_version_discovery(ApiClient.list)
    create = _with_version_discovery(ApiClient.create)
    update = _with_version_discovery(ApiClient.update)
    patch = _with_version_discovery(ApiClient.patch)
    apply = _with_version_discovery(ApiClient.apply)
    delete = _with_version_discovery(ApiClient.delete)
    delete_collection = _with_version_discovery(ApiClient.delete_collection)


class AccessAwareInformer[ObjectT: ReadOnlyObject = Object](Informer[ObjectT]):
    """An informer that continues as soon as its resource is served and it is authorized."""

    def __init__(
        self,
        api: AccessTrackingClient,
        source_of: Callable[[str, str | None], ListerWatcher[Any]],
        resource: str,
        namespace: str | None,
        log: Any,
        clock: Clock,
    ) -> None:
        self._api, self._source_of, self.namespace = api, source_of, namespace
        self._group_resource = resource.partition("/")[0]
        self._plural, _, self._group = self._group_resource.partition(".")
        self._watched = api.with_version(resource)
        super().__init__(source_of(self._watched, namespace), name=resource, log=log, clock=clock)
        self._progress = (0, "")  # the number of lists and the resourceVersion at the last retry

    async def _wait_before_retry(self, failure: Exception | None, backoff: ExponentialBackoff) -> None:
        before, self._progress = self._progress, (self.relists, self._version)
        error = failure.__cause__ if failure is not None else None
        waited = None
        if failure is None and self._version and self._progress != before:
            backoff.reset()  # the API server ends a healthy watch whenever the CRD changes
        elif isinstance(error, ApiError) and error.code == HTTPStatus.NOT_FOUND:
            self._version = ""
            waited = await self._follow_discovery() or await self._wait_until_served()
        elif isinstance(error, ApiError) and (denial := Denial.from_error(error)):
            if self.keys():
                await self._follow_discovery()
            waited = await self._api.wait_for_access(denial.access_request(error.details.get("name", "")))
        if waited:
            backoff.reset()
        else:
            await super()._wait_before_retry(failure, backoff)

    @property
    def _may_change_version(self) -> bool:
        """Cached objects keep their version, because their reader may not understand another schema."""
        return self._watched != self.name and not self.keys()

    async def _follow_discovery(self) -> bool:
        """Empty the cache if the CRD is gone, and return whether the informer has changed to a served version."""
        try:
            is_served = bool(self._group) and await self._api.discover_version(self._group_resource)
        except (ApiError, BusError) as error:
            self._log.debug("discovery failed", informer=self.name, error=str(error))
            return False
        if self._group and not is_served:
            self._version = ""
            await self._apply_changes(dict.fromkeys(self.keys()))
        if not self._may_change_version or self._watched == self._api.with_version(self.name):
            return False
        self._watched = self._api.with_version(self.name)
        self._source = self._source_of(self._watched, self.namespace)
        return is_served

    async def _wait_until_served(self) -> bool | None:
        version = self._watched.partition("/")[2] or "v1"
        missing = f"{self._group_resource}/{version}"
        self._log.info("waiting until the resource is served", resource=missing)
        self._api.missing_resources.append(missing)
        try:
            request = WaitForAccessRequest(
                "", self._group, self._plural, version=version, or_any_version=self._may_change_version
            )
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
